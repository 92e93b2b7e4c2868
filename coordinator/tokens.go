package coordinator

import (
	"errors"

	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// tokenLifetimeMillisMax is 365 days.
const tokenLifetimeMillisMax = 365 * 24 * 3600 * 1000

// joinKey returns one token with its key. The read barrier keeps a deposed primary from vouching for a revoked token.
func (s *Server) joinKey(w *waiter, id uint64) {
	w.read = func() *pb.Response {
		var found []*pb.JoinToken
		if r := s.state.Roster(); r.FindToken(id) >= 0 {
			found = append(found, wire.JoinToken(r.Tokens[r.FindToken(id)]))
		}
		return s.tokensResponse(found)
	}
	s.enqueue(w)
}

// joinTokens makes the requested change, if any, and lists the tokens without their keys.
func (s *Server) joinTokens(w *waiter, request *pb.JoinTokensRequest) {
	p := s.planning()
	if p == nil {
		s.respond(w)
		return
	}
	switch change, err := s.tokenChange(request); {
	case err != nil:
		w.response = invalid("%v", err)
	case change.Empty():
		w.read = s.listTokens
		s.enqueue(w)
		return
	case p.changing:
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, "another change of the nodes is in flight; retry")
	default:
		s.changeRoster(p, change, func(applied bool) {
			w.response = s.listTokens()
			if !applied {
				w.response = errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the change"})
			}
			s.respond(w)
		})
		return
	}
	s.respond(w)
}

func (s *Server) tokenChange(request *pb.JoinTokensRequest) (roster.Change, error) {
	add, lifetime := request.GetAdd(), request.GetLifetimeMillis()
	switch {
	case add != nil && request.Revoke != nil:
		return roster.Change{}, errors.New("a request cannot both add and revoke a join token")
	case request.Revoke != nil:
		return s.state.Roster().RevokeToken(request.GetRevoke())
	case add == nil:
		return roster.Change{}, nil
	case lifetime > tokenLifetimeMillisMax:
		return roster.Change{}, errors.New("a join token can last at most 365 days (8760h)")
	}
	token := roster.Token{ID: add.GetId(), Key: string(add.GetKey())}
	if lifetime > 0 {
		token.ExpiresMillis = s.nowMillis() + lifetime
	}
	return s.state.Roster().AddToken(token, s.nowMillis())
}

func (s *Server) listTokens() *pb.Response {
	return s.tokensResponse(wire.Each(s.state.Roster().Tokens, func(token roster.Token) *pb.JoinToken {
		token.Key = ""
		return wire.JoinToken(token)
	}))
}

func (s *Server) tokensResponse(tokens []*pb.JoinToken) *pb.Response {
	response := &pb.JoinTokensResponse{Tokens: tokens, NowMillis: s.nowMillis(), Founded: s.state.Roster().HasFoundingToken()}
	return &pb.Response{Body: &pb.Response_JoinTokens{JoinTokens: response}}
}
