package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// denialsPerMinute limits the audit records of denied changes, and denialValueBytesMax the size of each of their values.
	// The audit log is rotated, so without these limits anyone who can connect could push out all genuine records.
	denialsPerMinute    = 20
	denialValueBytesMax = 200
)

// The names of unary calls in the audit log.
const (
	auditTransfer = "transfer-primary"
	auditMembers  = "members"
	auditFormat   = "format"
)

// truncateValues shortens the long values in a list of log attributes, in place.
func truncateValues(attributes []any) []any {
	for i := 1; i < len(attributes); i += 2 {
		if value := fmt.Sprint(attributes[i]); len(value) > denialValueBytesMax {
			attributes[i] = validUTF8(value[:denialValueBytesMax]) + "..."
		}
	}
	return attributes
}

// CheckAudit returns an error if a request must be refused because its record could not be queued.
func (srv *StreamServer) CheckAudit() *pb.Error {
	if srv.options.AuditQueue == nil || !srv.options.AuditQueue.Full() {
		return nil
	}
	return &pb.Error{
		Code: pb.Code_CODE_UNAVAILABLE,
		Message: "this node refuses administrative requests while its audit log is blocked: " +
			"check the log's disk or reader",
	}
}

// refuseUnauditedCall returns the response to a unary call that changes the cluster if CheckAudit fails, or nil.
func (srv *StreamServer) refuseUnauditedCall(request any) (response any) {
	rejection := srv.CheckAudit()
	if rejection == nil {
		return nil
	}
	switch body := request.(type) {
	case *pb.TransferPrimaryRequest:
		return &pb.TransferPrimaryResponse{Error: rejection}
	case *pb.RaiseFormatRequest:
		return &pb.RaiseFormatResponse{Error: rejection}
	case *pb.ReconfigureRequest:
		if !body.GetDryRun() {
			return &pb.ReconfigureResponse{Error: rejection}
		}
	}
	return nil
}

// needsAudit reports whether a request of a stream is recorded when it succeeds.
func needsAudit(request *pb.Request) bool {
	switch body := request.GetBody().(type) {
	case *pb.Request_ChangeUser:
		return true
	case *pb.Request_JoinTokens:
		return body.JoinTokens != nil && (body.JoinTokens.Add != nil || body.JoinTokens.Revoke != nil)
	case *pb.Request_ManageNodes:
		return !body.ManageNodes.GetDryRun()
	default:
		return false
	}
}

// audit records a requested change and its result in the node's log and, if there is one, in the audit log. Only the
// records of refusals may be dropped, so any other request must have passed CheckAudit.
func (srv *StreamServer) audit(ctx context.Context, who *caller, what string, rejection *pb.Error, attributes ...any) {
	refused := rejection.GetCode() == pb.Code_CODE_DENIED || rejection.GetCode() == pb.Code_CODE_UNAVAILABLE
	if refused {
		suppressed, ok := srv.denials.Allow(srv.options.Env.Now(), denialsPerMinute)
		if !ok {
			return
		}
		attributes = truncateValues(attributes)
		if suppressed > 0 {
			attributes = append(attributes, "left_out", suppressed)
		}
	}
	result, address := "done", ""
	if rejection != nil {
		result = rejection.GetCode().String() + ": " + rejection.GetMessage()
	}
	if from, ok := peer.FromContext(ctx); ok && from.Addr != nil {
		address = from.Addr.String()
	}
	common := []any{"audit", what, "who", who.String(), "from", address, "result", result}
	srv.writeAudit(ctx, !refused, append(common, attributes...))
}

// AuditPrimary records that a replica of this node has become its group's primary, also after a failure. An election
// cannot be refused, so the record may be dropped.
func (srv *StreamServer) AuditPrimary(group, replica uint32, view uint64) {
	attributes := []any{"audit", "primary", "group", group, "replica", replica, "view", view}
	srv.writeAudit(context.Background(), false, attributes)
}

func (srv *StreamServer) writeAudit(ctx context.Context, keep bool, attributes []any) {
	logger := srv.options.Logger
	if srv.options.Audit != nil {
		logger.InfoContext(ctx, "audit", attributes...)
		logger = srv.options.Audit
	}
	if keep {
		ctx = logqueue.Keep(ctx)
	}
	logger.InfoContext(ctx, "audit", attributes...)
}

// refusable is a response that can carry an error.
type refusable interface{ GetError() *pb.Error }

// auditCall records a call of an admin method that changes the cluster.
func (srv *StreamServer) auditCall(ctx context.Context, who *caller, request, response any, err error) {
	var rejection *pb.Error
	answer, responded := response.(refusable)
	switch {
	case err != nil:
		rejection = &pb.Error{Code: pb.Code_CODE_INTERNAL, Message: err.Error()}
		if denied := denialFromStatus(err); denied != nil {
			rejection = denied
		}
	case responded:
		rejection = answer.GetError()
	}
	switch body := request.(type) {
	case *pb.TransferPrimaryRequest:
		srv.audit(ctx, who, auditTransfer, rejection, "group", body.GetGroup(), "to", body.GetTo())
	case *pb.ReconfigureRequest:
		if !body.GetDryRun() || rejection.GetCode() == pb.Code_CODE_DENIED { // commands start with a dry run, so a denial shows only there
			var members []string
			for _, member := range body.GetMembers() {
				members = append(members, validUTF8(member.GetAddress()))
			}
			srv.audit(ctx, who, auditMembers, rejection, "group", body.GetGroup(), "members", members)
		}
	case *pb.RaiseFormatRequest:
		srv.audit(ctx, who, auditFormat, rejection, "group", body.GetGroup(), "format", body.GetFormat())
	}
}

// authenticateUnary rejects a caller that has neither a valid certificate nor a valid token. The request has not been read, so the
// audit record has no details.
func (srv *StreamServer) authenticateUnary(ctx context.Context, method string) error {
	if access.Of(ctx).Kind != access.Stranger {
		return nil
	}
	who := srv.options.Guard.callerOf(ctx)
	err := who.authorizeCall(method, nil)
	if !errors.Is(err, errUnauthenticated) && !errors.Is(err, errUsersStale) {
		return nil
	}
	switch method {
	case pb.AdminService_TransferPrimary_FullMethodName:
		srv.audit(ctx, who, auditTransfer, deniedError(err))
	case pb.AdminService_Reconfigure_FullMethodName:
		srv.audit(ctx, who, auditMembers, deniedError(err))
	case pb.AdminService_RaiseFormat_FullMethodName:
		srv.audit(ctx, who, auditFormat, deniedError(err))
	}
	return deniedStatus(err)
}

// guardUnary is the interceptor that authorizes and audits unary calls.
func (srv *StreamServer) guardUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	who := srv.options.Guard.callerOf(ctx)
	if err := who.authorizeCall(info.FullMethod, request); err != nil {
		err = deniedStatus(err)
		srv.auditCall(ctx, who, request, nil, err)
		return nil, err
	}
	if refusal := srv.refuseUnauditedCall(request); refusal != nil {
		srv.auditCall(ctx, who, request, refusal, nil)
		return refusal, nil
	}
	response, err := handle(ctx, request)
	srv.auditCall(ctx, who, request, response, err)
	return response, err
}

// wrapRespond adds the checks that run when a response is ready. A change of a user is audited. A read, which may have waited
// for a long time, is authorized again.
func (s *clientStream) wrapRespond(request *pb.Request, respond func(*pb.Response)) func(*pb.Response) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch, *pb.Request_Lock:
		if s.caller == nil || s.caller.identity.Kind == access.Node {
			return respond
		}
		return func(response *pb.Response) {
			if rejection := s.caller.authorizeRequest(request); rejection != nil {
				response = &pb.Response{Body: &pb.Response_Error{Error: rejection}}
			}
			respond(response)
		}
	case *pb.Request_ChangeUser:
		return func(response *pb.Response) {
			s.auditUser(body.ChangeUser, response.GetError())
			respond(response)
		}
	case *pb.Request_JoinTokens:
		return func(response *pb.Response) {
			s.auditJoinTokens(body.JoinTokens, response.GetError())
			respond(response)
		}
	case *pb.Request_ManageNodes:
		return func(response *pb.Response) {
			if command := body.ManageNodes; !command.GetDryRun() && response.GetError().GetCode() != pb.Code_CODE_NOT_PRIMARY {
				s.node.audit(s.stream.Context(), s.caller, "nodes", response.GetError(), truncateValues([]any{"command", command.String()})...)
			}
			respond(response)
		}
	default:
		return respond
	}
}

// auditDenial records a denied request to change or list users. Listing is included because commands read a user before they
// change it, and stop at the first denial.
func (s *clientStream) auditDenial(request *pb.Request, rejection *pb.Error) {
	switch body := request.GetBody().(type) {
	case *pb.Request_ChangeUser:
		s.auditUser(body.ChangeUser, rejection)
	case *pb.Request_JoinTokens:
		s.auditJoinTokens(body.JoinTokens, rejection)
	case *pb.Request_Users:
		s.node.audit(s.stream.Context(), s.caller, "see-users", rejection)
	}
}

func (s *clientStream) auditUser(request *pb.ChangeUserRequest, rejection *pb.Error) {
	if rejection.GetCode() == pb.Code_CODE_NOT_PRIMARY {
		return // the primary records it
	}
	user, _ := wire.ParseUser(request.GetUser())
	what := "user"
	if request.GetRemove() {
		what = "remove-user"
	}
	s.node.audit(s.stream.Context(), s.caller, what, rejection, "user", validUTF8(user.Name), "grants", grantTexts(user.Grants), "tokens", len(user.Tokens))
}

func grantTexts(all []grants.Grant) []string {
	texts := make([]string, len(all))
	for i, grant := range all {
		texts[i] = validUTF8(grant.String())
	}
	return texts
}
