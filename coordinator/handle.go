package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// Handle serves one request. It never blocks. It calls respond exactly once, from any goroutine, possibly before
// Handle returns; respond must not block. A zero deadline means that the caller waits without limit.
func (s *Server) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	s.run.Step(func() {
		s.counts.requests++
		w := &waiter{deadline: deadline, respond: respond}
		switch body := request.GetBody().(type) {
		case *pb.Request_Timestamps:
			s.timestamps(w, body.Timestamps.GetCount())
		case *pb.Request_CommonTimestamp:
			s.commonTimestamp(w, body.CommonTimestamp)
		case *pb.Request_Bound:
			s.enqueue(w)
		case *pb.Request_Users:
			w.users = body.Users
			s.enqueue(w)
		case *pb.Request_ChangeUser:
			s.changeUser(w, body.ChangeUser)
		case *pb.Request_Settings:
			w.response = s.settingsResponse(body.Settings.GetGroup())
			s.respond(w)
		case *pb.Request_RecordSettings:
			s.recordSettings(w, body.RecordSettings)
		case *pb.Request_Heartbeat:
			w.response = s.heartbeat(body.Heartbeat)
			s.respond(w)
		case *pb.Request_Nodes:
			w.response = s.nodesResponse(s.cluster())
			s.respond(w)
		case *pb.Request_ManageNodes:
			s.manageNodes(w, body.ManageNodes)
		case *pb.Request_Moves:
			w.response = s.movesResponse()
			s.respond(w)
		case *pb.Request_ChangeSlots:
			s.changeSlots(w, body.ChangeSlots)
		case *pb.Request_JoinTokens:
			s.joinTokens(w, body.JoinTokens)
		case *pb.Request_JoinKey:
			s.joinKey(w, body.JoinKey.GetId())
		case *pb.Request_WhoServes:
			w.response = s.whoServes(body.WhoServes.GetOids())
			s.respond(w)
		case *pb.Request_ReportPrimary:
			s.reportPrimary(w, body.ReportPrimary)
		default:
			w.response = invalid("the coordinator does not serve requests of this kind")
			s.respond(w)
		}
	})
}

func (s *Server) timestamps(w *waiter, count uint32) {
	switch {
	case count == 0:
		w.response = invalid("the request is for 0 timestamps")
	case count > txn.TimestampsMax:
		w.response = limitResponse(&txn.LimitError{Name: "most timestamps in a request", Limit: txn.TimestampsMax, Actual: uint64(count)})
	default:
		w.count = count
		s.enqueue(w)
		return
	}
	s.respond(w)
}

func (s *Server) commonTimestamp(w *waiter, request *pb.CommonTimestampRequest) {
	id, err := wire.ParseID(request.GetId())
	if err != nil {
		w.response = invalid("%v", err)
		s.respond(w)
		return
	}
	w.count, w.common, w.placeholder = 1, id, txn.Timestamp(request.GetEarlier())
	s.enqueue(w)
}

// whoServes looks up keys in this replica's map. Any copy of the map is only a hint, so no read barrier is needed. It
// returns nil if this replica is not the primary.
func (s *Server) whoServes(oids [][]byte) *pb.Response {
	if err := checkOIDs(oids); err != nil {
		return limitResponse(err)
	}
	current := s.state.Map()
	if s.term == nil || current == nil {
		return nil
	}
	answer := &pb.WhoServesResponse{MapVersion: current.Version, Shards: make([]uint32, len(oids))}
	var named []uint32
	for i, oid := range oids {
		answer.Shards[i] = current.Locate(string(oid))
		if at, found := slices.BinarySearch(named, answer.Shards[i]); !found {
			named = slices.Insert(named, at, answer.Shards[i])
		}
	}
	for _, shard := range named {
		answer.Groups = append(answer.Groups, groupMessage(current.Group(shard)))
		if primary, known := s.primaries.Of(shard); known {
			answer.Primaries = append(answer.Primaries, primaryMessage(primary))
		}
	}
	return &pb.Response{Body: &pb.Response_WhoServes{WhoServes: answer}}
}

func checkOIDs(oids [][]byte) *txn.LimitError {
	if len(oids) > txn.WhoServesOIDsMax {
		return &txn.LimitError{Name: "most oids in a question who serves them", Limit: txn.WhoServesOIDsMax, Actual: uint64(len(oids))}
	}
	for _, oid := range oids {
		var limit *txn.LimitError
		if errors.As(txn.CheckOID(string(oid)), &limit) {
			return limit
		}
	}
	return nil
}

// respond sends the responses after the current step. A request without a response is redirected to the primary.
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

// redirect returns the error of a replica that does not serve. It names the primary if that is another replica.
func (s *Server) redirect(replicator replication.Replicator, layout *state.Map) *pb.Error {
	refusal := &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: "the coordinator has no primary yet"}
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

// refusal counts and returns an error that is due to the server's condition. The request had no effect.
func (s *Server) refusal(code pb.Code, message string) *pb.Response {
	s.counts.refused++
	return errorResponse(&pb.Error{Code: code, Message: message})
}

func (s *Server) overloaded() *pb.Response {
	return s.refusal(pb.Code_CODE_OVERLOADED, fmt.Sprintf("too many waiting requests: the limit of %d is reached", s.options.waitingMax))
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
