package state

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// SettingsBytesMax limits the keys and values of one group's settings together. It is part of the format.
const SettingsBytesMax = 16 << 10

// Setting is a key of the nodes' configuration, and its value. The coordinator interprets neither.
type Setting struct{ Key, Value string }

// GroupSettings are the settings on which the members of a group last agreed, ascending by key. New replicas of the
// group get them. They are immutable.
type GroupSettings struct {
	Group    uint32
	Settings []Setting
}

// RecordSettings replaces the settings of a group.
type RecordSettings struct{ GroupSettings }

func (RecordSettings) operation() {}

// Validate returns an error unless the keys ascend, none is empty, and the size is within SettingsBytesMax.
func (g GroupSettings) Validate() error {
	bytes, previous := 0, ""
	for _, setting := range g.Settings {
		if setting.Key <= previous {
			return fmt.Errorf("coordinator/state: setting %.64q is empty, repeated or out of order", setting.Key)
		}
		bytes, previous = bytes+len(setting.Key)+len(setting.Value), setting.Key
	}
	if bytes > SettingsBytesMax {
		return fmt.Errorf("coordinator/state: the settings of group %d have %d bytes, the limit is %d", g.Group, bytes, SettingsBytesMax)
	}
	return nil
}

// Settings returns the recorded settings, ascending by group. The slice must not be modified.
func (s *State) Settings() []GroupSettings {
	if s.settings == nil {
		return nil
	}
	return *s.settings
}

// SettingsOf returns the settings of a group, or none.
func (s *State) SettingsOf(group uint32) []Setting {
	if at, found := s.findSettings(group); found {
		return s.Settings()[at].Settings
	}
	return nil
}

func (s *State) findSettings(group uint32) (int, bool) {
	return slices.BinarySearchFunc(s.Settings(), group, func(g GroupSettings, id uint32) int { return cmp.Compare(g.Group, id) })
}

// CheckSettings returns why a RecordSettings would have no effect, or nil.
func (s *State) CheckSettings(next GroupSettings) error {
	switch {
	case s.format < FormatSettings:
		return fmt.Errorf("coordinator/state: the log has no settings yet")
	case s.current == nil || s.current.Group(next.Group) == nil:
		return malformed("there is no group %d", next.Group)
	}
	return next.Validate()
}

func (s *State) recordSettings(next GroupSettings) error {
	if err := s.CheckSettings(next); err != nil {
		return err
	}
	groups := slices.Clone(s.Settings())
	if at, found := s.findSettings(next.Group); found {
		groups[at] = next
	} else {
		groups = slices.Insert(groups, at, next)
	}
	s.settings = &groups
	return nil
}

// appendSettings writes the settings in a canonical form, for Hash.
func (s *State) appendSettings(bytes []byte) []byte {
	for _, group := range s.Settings() {
		bytes = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(bytes, group.Group), uint32(len(group.Settings)))
		for _, setting := range group.Settings {
			bytes = append(binary.BigEndian.AppendUint32(bytes, uint32(len(setting.Key))), setting.Key...)
			bytes = append(binary.BigEndian.AppendUint32(bytes, uint32(len(setting.Value))), setting.Value...)
		}
	}
	return bytes
}
