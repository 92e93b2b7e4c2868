package coordinator

import (
	"fmt"

	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// respond sends the answers of requests after the turn. Those without an answer are referred to the primary.
func (s *Server) respond(requests ...*waiter) {
	if len(requests) == 0 {
		return
	}
	for _, w := range requests {
		if w.response == nil {
			s.counts.refused++
		}
	}
	replicator, layout := s.run.Replicator(), s.mapOrLayout()
	s.run.Then(func() {
		for _, w := range requests {
			if w.response == nil {
				w.response = errorResponse(s.redirect(replicator, layout))
			}
			w.respond(w.response)
		}
	})
}

// redirect names the primary, if it is another replica.
func (s *Server) redirect(replicator replication.Replicator, layout *state.Map) *pb.Error {
	refusal := &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "no primary of the coordinator serves here yet"}
	if replicator == nil {
		return refusal
	}
	status := replicator.Status()
	refusal.View, refusal.Epoch = uint64(status.View), status.Epoch
	if status.Primary != 0 && status.Primary != status.Replica {
		refusal.Code, refusal.Message = pb.Code_CODE_NOT_PRIMARY, "not the coordinator's primary"
		refusal.PrimaryAddress = s.address(layout, status.Primary)
	}
	return refusal
}

// refusal answers a request that had no effect, for a cause that does not depend on the request.
func (s *Server) refusal(code pb.Code, message string) *pb.Response {
	s.counts.refused++
	return errorResponse(&pb.Error{Code: code, Message: message})
}

func (s *Server) overloaded() *pb.Response {
	return s.refusal(pb.Code_CODE_OVERLOADED, fmt.Sprintf("%d requests wait here already", s.options.WaitingMax))
}

func errorResponse(e *pb.Error) *pb.Response {
	return &pb.Response{Body: &pb.Response_Error{Error: e}}
}

func invalid(format string, arguments ...any) *pb.Response {
	return errorResponse(&pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: fmt.Sprintf(format, arguments...)})
}

func limitResponse(limit *txn.LimitError) *pb.Response {
	return errorResponse(&pb.Error{
		Code: pb.Code_CODE_LIMIT, Message: limit.Error(), LimitName: limit.Name, Limit: limit.Limit, Actual: limit.Actual,
	})
}
