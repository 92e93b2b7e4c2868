package state

import (
	"errors"
	"slices"
)

// Errors for a report that is rejected.
var (
	// errNotMember means that the reporter's number and address match no member of the group that can be primary.
	errNotMember = errors.New("coordinator/state: not a member of that group")
	// ErrEpoch means that the reporter's epoch differs from the map's.
	ErrEpoch = errors.New("coordinator/state: not the group's current epoch")
)

// Primary is a primary's report about itself.
type Primary struct {
	Group   uint32
	Epoch   uint64
	View    uint64
	Replica uint32
	Address string
}

// newer reports whether p has a later (epoch, view).
func (p Primary) newer(other Primary) bool {
	if p.Epoch != other.Epoch {
		return p.Epoch > other.Epoch
	}
	return p.View > other.View
}

// Primaries holds the reported primaries, at most one for each group. They are only routing hints, so they are kept in
// memory and never logged. The zero value is ready to use.
type Primaries struct {
	known []Primary // ascending by group
}

// NewPrimaries returns an empty Primaries.
func NewPrimaries() Primaries { return Primaries{} }

// Check validates a primary's report about itself and, unless members is nil, about its group's members. If the map
// must change before Report can accept the report, Check returns that change. Errors are errNotMember, ErrEpoch and
// ErrLayout.
func (p *Primaries) Check(current *Map, primary Primary, members *Group) (*ChangeGroup, error) {
	if current == nil {
		return nil, errNotMember
	}
	known := current.Group(primary.Group)
	switch {
	case known == nil:
		return nil, errNotMember
	case primary.Epoch < known.Epoch:
		return nil, ErrEpoch
	case primary.Epoch == known.Epoch:
		return nil, p.checkReporter(known, primary)
	case members == nil:
		return nil, ErrEpoch // a later epoch cannot be verified without its members
	}
	if members.ID != primary.Group || members.Epoch != primary.Epoch {
		return nil, malformed("the primary of group %d in epoch %d names the members of group %d in epoch %d",
			primary.Group, primary.Epoch, members.ID, members.Epoch)
	}
	if err := members.Validate(); err != nil {
		return nil, err
	}
	if err := p.checkReporter(members, primary); err != nil {
		return nil, err
	}
	return &ChangeGroup{Group: *members}, nil
}

// checkReporter returns an error if the reporter is not a member of the group that may be primary.
func (p *Primaries) checkReporter(group *Group, primary Primary) error {
	member, found := group.Member(primary.Replica)
	if !found || member.Address != primary.Address || member.Witness { // rule: ReporterIsMember
		return errNotMember
	}
	return nil
}

// Report stores a report and returns whether it is new. The highest (epoch, view) wins, and a view has only one
// primary. Only a primary of the map's epoch is accepted; see Check.
func (p *Primaries) Report(current *Map, primary Primary) (isNew bool, err error) {
	if _, err := p.Check(current, primary, nil); err != nil {
		return false, err
	}
	at, found := slices.BinarySearchFunc(p.known, primary.Group, func(k Primary, group uint32) int { return compare(k.Group, group) })
	if !found {
		p.known = slices.Insert(p.known, at, primary)
		return true, nil
	}
	if !primary.newer(p.known[at]) {
		return false, nil
	}
	p.known[at] = primary
	return true, nil
}

// DropStale removes the primaries whose epoch is no longer that of the map.
func (p *Primaries) DropStale(current *Map) {
	if current == nil {
		return
	}
	// rule: CurrentEpoch
	p.known = slices.DeleteFunc(p.known, func(k Primary) bool {
		group := current.Group(k.Group)
		return group == nil || group.Epoch != k.Epoch
	})
}

// All returns a copy of the known primaries, ascending by group.
func (p *Primaries) All() []Primary { return slices.Clone(p.known) }

// Of returns the primary of a group.
func (p *Primaries) Of(group uint32) (Primary, bool) {
	at, found := slices.BinarySearchFunc(p.known, group, func(k Primary, group uint32) int { return compare(k.Group, group) })
	if !found {
		return Primary{}, false
	}
	return p.known[at], true
}

// Forget drops all reports.
func (p *Primaries) Forget() { p.known = nil }
