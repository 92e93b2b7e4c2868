package state

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/txn"
)

// primary is one replica: its own oracle with the shared state.
type primary struct {
	state  *State
	oracle *Oracle
	common *Common // see commonOf

	inherited txn.Timestamp // the high-water mark when it became the primary
}

// commonOf returns the timestamp for all shards of a transaction.
func (p *primary) commonOf(omitted omit.Set, sequence uint64, earlier txn.Timestamp, now uint64) (txn.Timestamp, error) {
	if p.common == nil {
		p.common = omit.In(omitted, NewCommon())
		p.common.Lead(p.inherited)
	}
	return p.common.Of(txn.TxnID{Sequence: sequence, Home: 1}, earlier, func() (txn.Timestamp, error) { return p.next(now, 1) })
}

func newPrimary(omitted omit.Set, state *State) *primary {
	p := &primary{state: state, oracle: omit.In(omitted, NewOracle()), inherited: state.Mark()}
	p.oracle.lead(state.Mark())
	return p
}

// raise replicates and applies the required high-water mark.
func (p *primary) raise(now uint64) {
	if mark, need := p.oracle.NeedMark(now); need && p.state.Apply(RaiseMark{Mark: mark}) == nil {
		p.oracle.Raised(mark)
	}
}

func (p *primary) next(now uint64, count uint32) (txn.Timestamp, error) {
	p.raise(now)
	return p.oracle.Allocate(now, count)
}

// changed is a new cluster's state after changes of its groups' members.
func changed(omitted omit.Set, groups ...Group) *State {
	s := omit.In(omitted, New())
	_ = s.Apply(Bootstrap{Map: layout(), Format: FormatRoster})
	for _, group := range groups {
		_ = s.Apply(ChangeGroup{Group: group})
	}
	return s
}

// epoch is a group with these replicas.
func epoch(id uint32, number uint64, replicas ...uint32) Group {
	group := Group{ID: id, Epoch: number}
	for _, replica := range replicas {
		group.Members = append(group.Members, Member{Replica: replica, Address: fmt.Sprintf("%c:1", 'a'+replica-1)})
	}
	return group
}

// scenarios has one scenario for each rule; it returns an error if the rule is broken.
var scenarios = map[omit.Rule]func(omit.Set) error{
	"state.RuleFirstLayout": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		first, second := layout(), layout()
		second.Slots[7] = 2
		if err := s.Apply(Bootstrap{Map: first, Format: FormatRoster}); err != nil {
			return err
		}
		if err := s.Apply(Bootstrap{Map: second, Format: FormatRoster}); err == nil || s.Map() != first {
			return errors.New("a second layout replaced the first: shards that own slots by the first lose them")
		}
		return nil
	},
	"state.RuleMarkRises": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		_ = s.Apply(RaiseMark{Mark: 100})
		if err := s.Apply(RaiseMark{Mark: 60}); err == nil || s.Mark() != 100 {
			return fmt.Errorf("an operation of an earlier primary lowered the high-water mark to %d", s.Mark())
		}
		return nil
	},
	"state.RuleBelowMark": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		p := newPrimary(omitted, s)
		p.raise(1000)
		first, err := p.oracle.Allocate(1001+headroomMillisDefault, 1) // the clock has advanced, and the high-water mark was not raised
		if err == nil && first > s.Mark() {
			return fmt.Errorf("%d was issued above the high-water mark %d", first, s.Mark())
		}
		if !errors.Is(err, ErrMark) {
			return errors.Join(errors.New("not rejected because of the high-water mark"), err)
		}
		return nil
	},
	"state.RuleOwnMark": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		old := newPrimary(omitted, s)
		old.raise(1000)
		next := newPrimary(omitted, s) // the old primary does not know about it
		handedOut, err := next.next(1000+2*headroomMillisDefault, 1)
		if err != nil {
			return err
		}
		old.oracle.Applied(s.Mark())
		if again, err := old.oracle.Allocate(1000+2*headroomMillisDefault, 1); !errors.Is(err, ErrMark) {
			return fmt.Errorf("its successor issued %d, the old primary %d (%w)", handedOut, again, err)
		}
		return nil
	},
	"state.RuleAboveInherited": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		before, err := newPrimary(omitted, s).next(500_000, 10)
		if err != nil {
			return err
		}
		after, err := newPrimary(omitted, s).next(1000, 1) // its clock is far behind
		if err != nil {
			return err
		}
		if after < before+10 {
			return fmt.Errorf("%d after %d: the next primary went back", after, before+9)
		}
		return nil
	},
	"state.RuleUnissuedAtMark": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		first := newPrimary(omitted, s)
		_, _ = first.next(1000, 1)
		first.oracle.StepDown()
		before, _ := newPrimary(omitted, s).next(5000, 1) // it crashes
		third := &primary{state: s, oracle: omit.In(omitted, NewOracle())}
		third.oracle.Resume(s.Mark(), first.oracle.Unissued())
		after, err := third.next(2000, 1)
		if err == nil && after <= before {
			return fmt.Errorf("%d after %d: the primary resumed an outdated term", after, before)
		}
		return err
	},
	"state.RuleIncreasing": func(omitted omit.Set) error {
		p := newPrimary(omitted, omit.In(omitted, New()))
		last := txn.Timestamp(0)
		for _, now := range []uint64{2000, 2000, 1999, 5, 2001, 2001} { // the clock stands still, and jumps back
			first, err := p.next(now, 3)
			if err != nil {
				return err
			}
			if first <= last {
				return fmt.Errorf("%d after %d at %d ms", first, last, now)
			}
			last = first + 2
		}
		return nil
	},
	"state.RuleOwnTerm": func(omitted omit.Set) error {
		p := newPrimary(omitted, omit.In(omitted, New()))
		p.raise(1000)
		p.oracle.StepDown()
		if _, err := p.oracle.Allocate(1000, 1); !errors.Is(err, errNotLeading) {
			return errors.Join(errors.New("a replica that is not the primary issued a timestamp"), err)
		}
		return nil
	},
	"state.RuleCount": func(omitted omit.Set) error {
		p := newPrimary(omitted, omit.In(omitted, New()))
		p.raise(1000)
		for _, count := range []uint32{0, txn.TimestampsMax + 1, math.MaxUint32} {
			if _, err := p.oracle.Allocate(1000, count); !errors.Is(err, errCount) {
				return errors.Join(fmt.Errorf("a request for %d timestamps was not rejected as invalid", count), err)
			}
		}
		for _, count := range []uint32{1, txn.TimestampsMax} {
			if _, err := p.oracle.Allocate(1000, count); err != nil {
				return err
			}
		}
		return nil
	},
	"state.RuleRange": func(omitted omit.Set) error {
		s, err := Restore(math.MaxUint64-5, nil)
		omitted.Apply(s)
		if err != nil {
			return err
		}
		p := newPrimary(omitted, s)
		if _, err := p.next(1000, 5); err != nil {
			return fmt.Errorf("the last five: %w", err)
		}
		if first, err := p.next(1000, 1); !errors.Is(err, errExhausted) {
			return errors.Join(fmt.Errorf("timestamps start again from %d", first), err)
		}
		return nil
	},
	"state.RuleLaterEpoch": func(omitted omit.Set) error {
		s := changed(omitted, epoch(1, 2, 2, 3, 4))
		_ = s.Apply(ChangeGroup{Group: epoch(1, 1, 1, 2, 3)}) // the report of an earlier epoch's primary was delayed
		if got := s.Map().Group(1); got.Epoch != 2 {
			return fmt.Errorf("members of epoch %d replaced those of epoch 2", got.Epoch)
		}
		return nil
	},
	"state.RuleChangeRaisesVersion": func(omitted omit.Set) error {
		before := changed(omitted).Map()
		after := changed(omitted, epoch(2, 1, 2, 3, 4)).Map()
		if after.Version <= before.Version {
			return fmt.Errorf("a client with map version %d treats version %d as already known", before.Version, after.Version)
		}
		return nil
	},
	"state.RuleReporterIsMember": func(omitted omit.Set) error {
		p, s := omit.In(omitted, NewPrimaries()), changed(omitted)
		named := epoch(1, 1, 2, 3)
		change, err := p.Check(s.Map(), Primary{Group: 1, Epoch: 1, View: 7, Replica: 9, Address: "nine:1"}, &named)
		if !errors.Is(err, errNotMember) || change != nil {
			return errors.Join(errors.New("a non-member changed the members of a group"), err)
		}
		return nil
	},
	"state.RuleCurrentEpoch": func(omitted omit.Set) error {
		p, s := omit.In(omitted, NewPrimaries()), changed(omitted)
		if _, err := p.Report(s.Map(), Primary{Group: 1, View: 7, Replica: 1, Address: "a:1"}); err != nil {
			return err
		}
		p.DropStale(changed(omitted, epoch(1, 1, 2, 3, 4)).Map())
		if known, found := p.Of(1); found {
			return fmt.Errorf("clerks are sent the primary of past epoch %d", known.Epoch)
		}
		return nil
	},
	"state.RuleUsersSeen": func(omitted omit.Set) error {
		s := changed(omitted)
		alice := grants.User{Name: "alice"}
		if err := s.Apply(ChangeUser{Change: grants.Change{User: alice}}); err != nil {
			return err
		}
		first, second := alice.Grant(grants.Grant{Right: grants.Read}), alice.Grant(grants.Grant{Right: grants.Write})
		if err := s.Apply(ChangeUser{Change: grants.Change{Seen: 1, User: first}}); err != nil {
			return err
		}
		if err := s.Apply(ChangeUser{Change: grants.Change{Seen: 1, User: second}}); !errors.Is(err, grants.ErrChanged) {
			return errors.Join(errors.New("an administrator has undone what another one did a moment before"), err)
		}
		return nil
	},
	"state.RuleFirstDecision":    decideTwice,
	"state.RuleRangesKeepOwners": shiftABoundary,
	"state.RuleAssignedInThisTerm": func(omitted omit.Set) error {
		s := omit.In(omitted, New())
		old := newPrimary(omitted, s)
		earlier, err := old.next(1000, 1)
		if err != nil {
			return err
		}
		first, err := old.commonOf(omitted, 1, earlier, 1000)
		if err != nil {
			return err
		}
		if second, err := newPrimary(omitted, s).commonOf(omitted, 1, earlier, 1000+headroomMillisDefault); second != 0 || err != nil {
			return errors.Join(fmt.Errorf("one shard of a transaction got %d, and another one %d", first, second), err)
		}
		return nil
	},
	"state.RuleRosterSeen":   staleChangeOfTheRoster,
	"state.RuleShardIDIsNew": lateAdditionOfAShard,
	"state.RuleAssignedRecently": func(omitted omit.Set) error {
		p, spanMillis := newPrimary(omitted, omit.In(omitted, New())), txn.AttemptSpan.Millis()
		earlier, err := p.next(1000, 1)
		if err != nil {
			return err
		}
		first, err := p.commonOf(omitted, 1, earlier, 1000)
		if err != nil {
			return err
		}
		recent, _ := p.next(1001+spanMillis, 1)
		if _, err := p.commonOf(omitted, 2, recent, 1001+spanMillis); err != nil {
			return err
		}
		if second, err := p.commonOf(omitted, 1, earlier, 1001+spanMillis); second != 0 || err != nil {
			return errors.Join(fmt.Errorf("one shard of a transaction got %d, and another one much later %d", first, second), err)
		}
		return nil
	},
}

func TestEachRuleIsNeeded(t *testing.T) {
	require.Len(t, scenarios, len(rulefile.Names(t, ".")))
	for _, rule := range rulefile.Names(t, ".") {
		t.Run(fmt.Sprint(rule), func(t *testing.T) {
			require.NoError(t, scenarios[rule](""))
			if omit.Enabled {
				require.Error(t, scenarios[rule](omit.Of(rule)), "the scenario passes without the rule")
			}
		})
	}
}
