package coordinator

import (
	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// settingsResponse reads the primary's state without a read barrier, because its callers tolerate briefly stale
// settings. It returns nil if this replica is not the primary.
func (s *Server) settingsResponse(group uint32) *pb.Response {
	if s.term == nil || !s.isMigrated() {
		return nil
	}
	return &pb.Response{Body: &pb.Response_Settings{Settings: &pb.SettingsResponse{
		Recorded: settingsMessage(state.GroupSettings{Group: group, Settings: s.state.SettingsOf(group)}),
	}}}
}

// recordSettings replicates a group's settings. Only one such operation is in flight at a time.
func (s *Server) recordSettings(w *waiter, request *pb.GroupSettings) {
	t, next := s.term, parseSettings(request)
	switch err := s.state.CheckSettings(next); {
	case t == nil || !s.isMigrated():
	case err != nil:
		w.response = invalid("%v", err)
	case t.recordingSettings:
		w.response = s.refusal(pb.Code_CODE_OVERLOADED, "other settings are being recorded")
	default:
		t.recordingSettings = true
		s.propose(t, state.RecordSettings{GroupSettings: next}, func(applied bool) {
			t.recordingSettings = false
			if w.response = s.settingsResponse(next.Group); !applied || w.response == nil {
				w.response = errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the settings"})
			}
			s.respond(w)
		})
		return
	}
	s.respond(w)
}

func parseSettings(message *pb.GroupSettings) state.GroupSettings {
	parsed := state.GroupSettings{Group: message.GetGroup()}
	for _, setting := range message.GetSettings() {
		parsed.Settings = append(parsed.Settings, state.Setting{Key: setting.GetKey(), Value: setting.GetValue()})
	}
	return parsed
}

func settingsMessage(group state.GroupSettings) *pb.GroupSettings {
	message := &pb.GroupSettings{Group: group.Group}
	for _, setting := range group.Settings {
		message.Settings = append(message.Settings, &pb.Setting{Key: setting.Key, Value: setting.Value})
	}
	return message
}
