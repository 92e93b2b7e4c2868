package coordinator

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// usersResponse returns the table of users, or only its version if the caller has it already. It follows a read
// barrier, so it includes every change that was acknowledged before the request arrived.
func (s *Server) usersResponse(t *term, request *pb.UsersRequest) *pb.Response {
	answer := &pb.UsersResponse{Version: s.state.Users().Version()}
	if request.Have == nil || request.GetHave() != answer.GetVersion() {
		answer = wire.Users(s.state.Users())
	}
	now := s.run.Now().Sub(t.began).Milliseconds()
	if request.Holder == nil { // For 1.5.0: its nodes confirm nothing.
		t.holders.Untracked(now)
	} else if request.GetHolder() != 0 {
		t.holders.Sent(request.GetHolder(), request.Have, answer.GetVersion(), now)
	}
	answer.InForce = t.holders.InForce(answer.GetVersion(), now)
	return &pb.Response{Body: &pb.Response_Users{Users: answer}}
}

// changeUser replicates a change of the users. Only one is in flight at a time.
func (s *Server) changeUser(w *waiter, request *pb.ChangeUserRequest) {
	t := s.term
	switch {
	case t == nil || !s.isMigrated():
	case t.changingUser:
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, "another user change is in flight; retry")
	default:
		change, refusal := s.checkUser(request)
		if refusal == nil {
			t.changingUser = true
			s.propose(t, state.ChangeUser{Change: change}, func(applied bool) {
				t.changingUser = false
				w.response = s.changeUserResponse(applied)
				s.respond(w)
			})
			return
		}
		w.response = errorResponse(refusal)
	}
	s.respond(w)
}

// checkUser returns the change that a request asks for, or why it is refused.
func (s *Server) checkUser(request *pb.ChangeUserRequest) (grants.Change, *pb.Error) {
	change, err := wire.ParseChangeUser(request)
	var changed *grants.Table
	if err == nil {
		changed, err = s.state.Users().Change(change)
	}
	switch {
	case errors.Is(err, grants.ErrChanged):
		return change, &pb.Error{Code: pb.Code_CODE_STALE, Message: err.Error()}
	case err != nil:
		return change, &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: err.Error()}
	case s.state.Users().Administered() && !changed.Administered() && !s.options.Administered:
		return change, &pb.Error{
			Code: pb.Code_CODE_INVALID_ARGUMENT, Message: fmt.Sprintf("%s is the last administrator: make another user an administrator first", change.User.Name),
		}
	}
	return change, nil
}

func (s *Server) changeUserResponse(applied bool) *pb.Response {
	if !applied {
		return errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the user change"})
	}
	return &pb.Response{Body: &pb.Response_ChangeUser{ChangeUser: &pb.ChangeUserResponse{Version: s.state.Users().Version()}}}
}
