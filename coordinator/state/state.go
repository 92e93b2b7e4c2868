package state

import (
	"fmt"
	"math"

	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/txn"
)

// The formats of the log. Those before FormatUsers differ only in the map.
const (
	// FormatUsers adds users.
	FormatUsers = 5
	// FormatSettings adds the settings of groups.
	FormatSettings = 6
	// FormatRoster adds nodes and their assignments.
	FormatRoster = 7
	// FormatMoves adds moves of slots. An operator must enable it separately, after the shards' format of that name.
	FormatMoves = 8
	// FormatNewest is the newest format that this release supports.
	FormatNewest = FormatMoves
)

// Operation is a log entry of the coordinator's group: Bootstrap, RaiseMark, ChangeGroup, RaiseFormat, ChangeUser,
// RecordSettings, ChangeRoster, or one that changes Moves.
type Operation interface{ operation() }

// Bootstrap sets the cluster's layout, once. Format is the new log's format: FormatUsers or later, or 0.
type Bootstrap struct {
	Map    *Map
	Format uint32
}

// RaiseMark raises the high-water mark. Once it is applied, timestamps up to Mark may be issued.
type RaiseMark struct{ Mark txn.Timestamp }

// ChangeGroup replaces a group's members by those of a later epoch.
type ChangeGroup struct{ Group Group }

// RaiseFormat raises the log's format; 0 means FormatUsers. Every member must have confirmed that it can read the
// format.
type RaiseFormat struct{ Format uint32 }

// ChangeUser changes the table of users.
type ChangeUser struct{ Change grants.Change }

func (Bootstrap) operation()   {}
func (RaiseMark) operation()   {}
func (ChangeGroup) operation() {}
func (RaiseFormat) operation() {}
func (ChangeUser) operation()  {}

// State is the replicated state.
type State struct {
	current *Map
	mark    txn.Timestamp
	format  uint32 // FormatUsers or later, or 0 for an earlier one
	users   *grants.Table
	// settings ascend by group, or are nil. The pointer keeps State comparable.
	settings *[]GroupSettings
	roster   *roster.Roster // nil until a node has registered
	moves    *Moves         // nil before the first change of the slots
}

// New returns the empty state.
func New() *State { return &State{} }

// Restore returns the state from a checkpoint; current may be nil. The error is an ErrLayout.
func Restore(mark txn.Timestamp, current *Map) (*State, error) {
	if current != nil {
		if err := current.Validate(); err != nil {
			return nil, err
		}
	}
	return &State{current: current, mark: mark}, nil
}

// RestoreUsers is Restore for a checkpoint of FormatUsers.
func RestoreUsers(mark txn.Timestamp, current *Map, users *grants.Table) (*State, error) {
	s, err := Restore(mark, current)
	if err != nil {
		return nil, err
	}
	s.format, s.users = FormatUsers, users
	return s, nil
}

// Format returns the log's format, or 0 for one before FormatUsers. It never decreases.
func (s *State) Format() uint32 { return s.format }

// Users returns the users of the cluster.
func (s *State) Users() *grants.Table { return s.users }

// Map returns the layout, or nil before there is one.
func (s *State) Map() *Map { return s.current }

// Mark returns the high-water mark. No timestamp above it was ever issued.
func (s *State) Mark() txn.Timestamp { return s.mark }

// Apply executes an operation. It returns the reason if the operation had no effect, and nil otherwise. It is
// deterministic and accepts every operation.
func (s *State) Apply(operation Operation) error {
	switch o := operation.(type) {
	case Bootstrap:
		return s.bootstrap(o)
	case RaiseMark:
		return s.raiseMark(o.Mark)
	case ChangeGroup:
		return s.changeGroup(o.Group)
	case RaiseFormat:
		s.format = max(s.format, o.Format, FormatUsers)
		return nil
	case RecordSettings:
		return s.recordSettings(o.GroupSettings)
	case ChangeRoster:
		return s.changeRoster(o.Change)
	case ChangeUser:
		return s.changeUser(o.Change)
	case moveOperation:
		return s.applyMoves(o)
	default:
		return fmt.Errorf("coordinator/state: unknown operation %T", operation)
	}
}

// bootstrap sets the layout. Several primaries may propose one before any is applied; the first one in the log
// wins.
func (s *State) bootstrap(first Bootstrap) error {
	layout := first.Map
	if s.current != nil { // rule: FirstLayout
		return fmt.Errorf("coordinator/state: there is a layout already")
	}
	if layout == nil {
		return malformed("the map is missing")
	}
	if err := layout.Validate(); err != nil {
		return err
	}
	s.current, s.format = layout, first.Format
	return nil
}

// changeUser applies a change of the users, unless another change came first.
func (s *State) changeUser(change grants.Change) error {
	if s.format < FormatUsers {
		return fmt.Errorf("coordinator/state: the log has no users yet")
	}
	changed, err := s.users.Change(change) // rule: UsersSeen
	if err != nil {
		return err
	}
	s.users = changed
	return nil
}

// raiseMark sets the high-water mark unless it is higher already, which happens when an earlier primary's operation is
// applied late.
func (s *State) raiseMark(mark txn.Timestamp) error {
	if mark <= s.mark { // rule: MarkRises
		return fmt.Errorf("coordinator/state: the high-water mark is already %d", s.mark)
	}
	s.mark = mark
	return nil
}

// changeGroup sets the members of a group's later epoch. Reports of several primaries may arrive in any order; the
// epoch decides.
func (s *State) changeGroup(group Group) error {
	if s.current == nil {
		return fmt.Errorf("coordinator/state: there is no layout yet")
	}
	known := s.current.Group(group.ID)
	if known == nil {
		return malformed("there is no group %d", group.ID)
	}
	if err := group.Validate(); err != nil {
		return err
	}
	if group.Epoch <= known.Epoch { // rule: LaterEpoch
		return fmt.Errorf("coordinator/state: group %d is in epoch %d already", group.ID, known.Epoch)
	}
	if s.current.Version == math.MaxUint64 {
		return malformed("the map version would overflow")
	}
	s.current = s.current.withGroup(group) // rule: ChangeRaisesVersion
	return nil
}
