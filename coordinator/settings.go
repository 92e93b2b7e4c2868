package coordinator

import (
	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// tellSettings answers from the primary's state. That may be outdated for a moment, which its readers tolerate, so it
// needs no round. It returns nil if this replica does not serve.
func (s *Server) tellSettings(group uint32) *pb.Response {
	if s.lead == nil || s.state.Map() == nil {
		return nil
	}
	return &pb.Response{Body: &pb.Response_Settings{Settings: &pb.SettingsResponse{
		Supported: s.state.Format() >= state.FormatSettings,
		Recorded:  settingsMessage(state.GroupSettings{Group: group, Settings: s.state.SettingsOf(group)}),
	}}}
}

// recordSettings replicates the settings of a group. There is one such operation at a time.
func (s *Server) recordSettings(w *waiter, request *pb.GroupSettings) {
	l, next := s.lead, parseSettings(request)
	switch err := s.state.CheckSettings(next); {
	case l == nil || s.state.Map() == nil:
	case err != nil: // in particular, members of an earlier format must not get the operation
		w.answer = invalid("%v", err)
	case l.recordingSettings:
		w.answer = s.refusal(pb.Code_CODE_OVERLOADED, "other settings are being recorded")
	default:
		l.recordingSettings = true
		s.propose(l, state.RecordSettings{GroupSettings: next}, func(took bool) {
			l.recordingSettings = false
			if w.answer = s.tellSettings(next.Group); !took || w.answer == nil {
				w.answer = errorResponse(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN, Message: "the coordinator has not confirmed the settings"})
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
