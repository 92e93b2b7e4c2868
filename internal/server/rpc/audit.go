package rpc

import (
	"context"
	"fmt"
	"log/slog"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/viewline/viewline/internal/access"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// denialsPerMinute limits the records of denied changes in a minute, and deniedBytes what each says about one thing that was asked for. An
	// audit log keeps only the newest records, so otherwise whoever reaches the port could replace all that is in it.
	denialsPerMinute    = 20
	denialValueBytesMax = 200
)

// truncateValues returns names and values without the ends of long values.
func truncateValues(attributes []any) []any {
	for i := 1; i < len(attributes); i += 2 {
		if value := fmt.Sprint(attributes[i]); len(value) > denialValueBytesMax {
			attributes[i] = validUTF8(value[:denialValueBytesMax]) + "..."
		}
	}
	return attributes
}

// audit writes a record of a change that somebody asked for to the log, and to the node's audit log if there is one.
func (n *Sessions) audit(ctx context.Context, who *caller, what string, refusal *pb.Error, attributes ...any) {
	if code := refusal.GetCode(); code == pb.Code_CODE_DENIED || code == pb.Code_CODE_UNAVAILABLE {
		suppressed, ok := n.denials.Allow(n.options.Env.Now(), denialsPerMinute)
		if !ok {
			return
		}
		if attributes = truncateValues(attributes); suppressed > 0 {
			attributes = append(attributes, "left_out", suppressed)
		}
	}
	result, address := "done", ""
	if refusal != nil {
		result = refusal.GetCode().String() + ": " + refusal.GetMessage()
	}
	if from, ok := peer.FromContext(ctx); ok && from.Addr != nil {
		address = from.Addr.String()
	}
	n.writeAudit(ctx, append([]any{"audit", what, "who", who.String(), "from", address, "result", result}, attributes...))
}

// AuditPrimary records that a replica of this node has become its group's primary, also after a failure.
func (n *Sessions) AuditPrimary(group, replica uint32, view uint64) {
	n.writeAudit(context.Background(), []any{"audit", "primary", "group", group, "replica", replica, "view", view})
}

func (n *Sessions) writeAudit(ctx context.Context, attributes []any) {
	for _, logger := range []*slog.Logger{n.options.Logger, n.options.Audit} {
		if logger != nil {
			logger.InfoContext(ctx, "audit", attributes...)
		}
	}
}

// auditCall records a method that changes something.
func (n *Sessions) auditCall(ctx context.Context, who *caller, request, response any, err error) {
	var refusal *pb.Error
	answer, answered := response.(interface{ GetError() *pb.Error })
	switch {
	case err != nil:
		refusal = &pb.Error{Code: pb.Code_CODE_INTERNAL, Message: err.Error()}
		if denied := denialFromStatus(err); denied != nil {
			refusal = denied
		}
	case answered:
		refusal = answer.GetError()
	}
	switch asked := request.(type) {
	case *pb.TransferPrimaryRequest:
		n.audit(ctx, who, "transfer-primary", refusal, "group", asked.GetGroup(), "to", asked.GetTo())
	case *pb.ReconfigureRequest:
		if !asked.GetDryRun() || refusal.GetCode() == pb.Code_CODE_DENIED { // commands try a change first, and get no further
			var members []string
			for _, member := range asked.GetMembers() {
				members = append(members, validUTF8(member.GetAddress()))
			}
			n.audit(ctx, who, "members", refusal, "group", asked.GetGroup(), "members", members)
		}
	case *pb.RaiseFormatRequest:
		n.audit(ctx, who, "format", refusal, "group", asked.GetGroup(), "format", asked.GetFormat())
	}
}

// guardUnary lets callers in by their identity, and records what they change.
func (n *Sessions) guardUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	who := n.options.Guard.callerOf(ctx)
	if err := who.authorizeCall(info.FullMethod, request); err != nil {
		err = deniedStatus(err)
		n.auditCall(ctx, who, request, nil, err)
		return nil, err
	}
	response, err := handle(ctx, request)
	n.auditCall(ctx, who, request, response, err)
	return response, err
}

// wrapRespond returns respond, or for some requests a function that does more: a change of the users is recorded, and what reads, which may
// wait for long, is answered only if the caller may still see it.
func (s *session) wrapRespond(request *pb.Request, respond func(*pb.Response)) func(*pb.Response) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch:
		if s.caller == nil || s.caller.identity.Kind == access.Node {
			return respond
		}
		return func(response *pb.Response) {
			if refusal := s.caller.authorizeRequest(request); refusal != nil {
				response = &pb.Response{Body: &pb.Response_Error{Error: refusal}}
			}
			respond(response)
		}
	case *pb.Request_ChangeUser:
		return func(response *pb.Response) {
			s.auditUser(body.ChangeUser, response.GetError())
			respond(response)
		}
	default:
		return respond
	}
}

// auditDenial records that the caller may not change the users, and also that it may not see them: commands that change one look at it
// first, and get no further.
func (s *session) auditDenial(request *pb.Request, refusal *pb.Error) {
	switch body := request.GetBody().(type) {
	case *pb.Request_ChangeUser:
		s.auditUser(body.ChangeUser, refusal)
	case *pb.Request_Users:
		s.node.audit(s.stream.Context(), s.caller, "see-users", refusal)
	}
}

func (s *session) auditUser(asked *pb.ChangeUserRequest, refusal *pb.Error) {
	if refusal.GetCode() == pb.Code_CODE_NOT_PRIMARY {
		return // the primary records it
	}
	user, _ := wire.ParseUser(asked.GetUser())
	what := "user"
	if asked.GetRemove() {
		what = "remove-user"
	}
	s.node.audit(s.stream.Context(), s.caller, what, refusal, "user", validUTF8(user.Name), "grants", grantTexts(user.Grants), "tokens", len(user.Tokens))
}

func grantTexts(all []grants.Grant) []string {
	texts := make([]string, len(all))
	for i, grant := range all {
		texts[i] = validUTF8(grant.String())
	}
	return texts
}
