package rpc

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc/peer"

	"github.com/viewline/viewline/internal/parts/access"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// LimitListener closes new connections while a listener has limit open ones.
func LimitListener(listener net.Listener, limit int) net.Listener {
	return newLimitListener(listener, limit)
}

// AuditJoin records an attempt to join with a token. address is the joiner's, or "" if its token was refused. refusal is "" if
// the joiner was admitted.
func (srv *StreamServer) AuditJoin(from net.Addr, token uint64, address, refusal string) {
	var rejection *pb.Error
	if refusal != "" {
		rejection = &pb.Error{Code: pb.Code_CODE_DENIED, Message: refusal}
	}
	outsider := &caller{identity: access.Identity{Kind: access.Stranger}}
	srv.audit(peer.NewContext(context.Background(), &peer.Peer{Addr: from}), outsider, "join", rejection, "token", tokenID(token), "address", address)
}

// auditJoinTokens records a change of the join tokens. The request has a key, so only the id is logged.
func (s *clientStream) auditJoinTokens(request *pb.JoinTokensRequest, rejection *pb.Error) {
	switch code := rejection.GetCode(); {
	case code == pb.Code_CODE_NOT_PRIMARY, code == pb.Code_CODE_OVERLOADED: // the retry is recorded
	case request.GetAdd() != nil:
		s.node.audit(s.stream.Context(), s.caller, "add-join-token", rejection,
			"token", tokenID(request.GetAdd().GetId()), "lifetime_millis", request.GetLifetimeMillis())
	case request.Revoke != nil:
		s.node.audit(s.stream.Context(), s.caller, "revoke-join-token", rejection, "token", tokenID(request.GetRevoke()))
	}
}

func tokenID(id uint64) string { return fmt.Sprintf("%016x", id) }
