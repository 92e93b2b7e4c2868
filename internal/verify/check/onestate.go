package check

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"math/bits"
	"slices"

	"github.com/viewline/viewline/internal/verify/spec"
	"github.com/viewline/viewline/txn"
)

// LostMax limits Search.Lost.
const LostMax = 64

// orderPassesMax limits the passes over the lost transactions at one point. Each permits more orders among them.
const orderPassesMax = 3

// Cell is the value of a key, and its expiry or 0.
type Cell struct {
	Value   string
	Expires txn.Timestamp
}

// State has the present keys among those that a run has read.
type State map[string]Cell

// at returns a copy without the keys that have expired at a timestamp.
func (s State) at(ts txn.Timestamp) State {
	next := State{}
	for key, c := range s { // any order: it fills a map
		if c.Expires == 0 || c.Expires > ts {
			next[key] = c
		}
	}
	return next
}

// Write applies a write with a timestamp.
func (s State) Write(e *txn.WriteEntry, ts txn.Timestamp) {
	var before []byte
	c, present := s[e.OID]
	if present {
		before = []byte(c.Value)
	}
	if !present || e.Kind == txn.Put {
		c.Expires = spec.Expiry(ts, e.Lasts)
	}
	after, _ := spec.Apply(before, e)
	if after == nil {
		delete(s, e.OID)
	} else {
		s[e.OID] = Cell{string(after), c.Expires}
	}
}

// Matches reports whether reads and scans have these results in the state. It ignores versions.
func (s State) Matches(reads []Read, ranges []txn.Range) bool {
	for _, read := range reads {
		c, present := s[read.OID]
		if present != read.Present || present && read.Bytes != nil && string(*read.Bytes) != c.Value {
			return false
		}
	}
	for key := range s { // any order: each key must pass
		isScanned := slices.ContainsFunc(ranges, func(within txn.Range) bool { return within.Contains(key) })
		if isScanned && !slices.ContainsFunc(reads, func(read Read) bool { return read.OID == key }) {
			return false
		}
	}
	return true
}

func (s State) hash() uint64 {
	keys := make([]string, 0, len(s))
	for key := range s { // any order: they are sorted
		keys = append(keys, key)
	}
	slices.Sort(keys)
	sum := fnv.New64a()
	for _, key := range keys {
		_, _ = fmt.Fprintln(sum, len(key), key, len(s[key].Value), s[key].Value, s[key].Expires)
	}
	return sum.Sum64()
}

// Change is a transaction that writes a key of a State.
type Change struct {
	// TS is its timestamp. That of a lost transaction may be 0, if it is unknown.
	TS txn.Timestamp
	// Earliest and Latest bound the position of a lost transaction. It can precede TS, because a deposed primary lacks
	// the commits of its successor.
	Earliest, Latest txn.Timestamp
	// Apply writes to a state. It reports false if the transaction has read something else than that state has.
	Apply func(s State, ts txn.Timestamp) bool
}

// Search looks for one state in which all reads of a run hold together. It needs no timestamp from the run.
//
// The candidates are the states after each prefix of the committed transactions, and after each expiry. Any lost
// transactions may be added, each with all of its writes. The reads of every transaction must still hold, so the state
// is that of a serial history, and has the invariants that the transactions preserve.
type Search struct {
	Initial State
	// Committed and Lost are in timestamp order. A lost transaction has passed validation, but has not committed.
	Committed, Lost []Change
	// NotBefore excludes the states before this timestamp.
	NotBefore txn.Timestamp
	// BranchesMax limits the combinations of lost transactions that are followed at a time. The search keeps those with
	// the fewest and the most.
	BranchesMax int
}

// branch is the state after the committed transactions so far, and some lost ones.
type branch struct {
	state State
	hash  uint64 // of the state, once prune has needed it
	lost  uint64 // has a bit for each of them
}

// Finds reports whether holds is true for one of the candidates.
func (s *Search) Finds(holds func(State) bool) bool {
	branches, from := []branch{{state: s.Initial}}, txn.Timestamp(0)
	for i := 0; ; i++ {
		until := txn.Timestamp(math.MaxUint64)
		if i < len(s.Committed) {
			until = s.Committed[i].TS
		}
		fits := func(b branch) bool {
			if from < s.NotBefore {
				b.state = b.state.at(s.NotBefore)
			}
			return until > s.NotBefore && b.holdsBefore(until, holds)
		}
		if slices.ContainsFunc(branches, fits) {
			return true
		}
		var isFound bool
		if branches, isFound = s.addLost(branches, from, until, fits); isFound || i == len(s.Committed) {
			return isFound
		}
		branches, from = applyTo(branches, &s.Committed[i], until), until
	}
}

// holdsBefore tests the state, and what remains of it after each expiry before a timestamp.
func (b branch) holdsBefore(until txn.Timestamp, holds func(State) bool) bool {
	for _, c := range b.state { // any order: one match is enough
		if c.Expires != 0 && (c.Expires < until || b.lost != 0) && holds(b.state.at(c.Expires)) {
			return true
		}
	}
	return holds(b.state)
}

// applyTo returns the branches that a transaction can follow, with its writes.
func applyTo(branches []branch, c *Change, ts txn.Timestamp) (next []branch) {
	for _, b := range branches {
		if state := b.state.at(ts); c.Apply(state, ts) {
			next = append(next, branch{state: state, lost: b.lost})
		}
	}
	return next
}

// addLost adds the branches with lost transactions between two committed ones, until one of them fits.
func (s *Search) addLost(
	branches []branch, from, until txn.Timestamp, fits func(branch) bool,
) (_ []branch, isFound bool) {
	var open uint64
	passes := 1
	for i, c := range s.Lost {
		if c.Earliest < until && c.Latest >= from {
			open |= 1 << i
			if c.TS == 0 {
				passes = min(passes+1, orderPassesMax)
			}
		}
	}
	for range passes {
		for i := range s.Lost {
			bit := uint64(1) << i
			if open&bit == 0 {
				continue
			}
			without := slices.DeleteFunc(slices.Clone(branches), func(b branch) bool { return b.lost&bit != 0 })
			for _, b := range applyTo(without, &s.Lost[i], cmp.Or(s.Lost[i].TS, from)) {
				b.lost |= bit
				if fits(b) {
					return nil, true
				}
				branches = append(branches, b)
			}
			branches = s.prune(branches, open)
		}
	}
	return branches, false
}

// prune merges the branches that have equal states and can add the same lost transactions, and enforces BranchesMax.
func (s *Search) prune(branches []branch, open uint64) []branch {
	slices.SortStableFunc(branches, func(a, b branch) int { return bits.OnesCount64(a.lost) - bits.OnesCount64(b.lost) })
	for i := range branches {
		if branches[i].hash == 0 {
			branches[i].hash = branches[i].state.hash()
		}
	}
	known := map[[2]uint64]bool{}
	branches = slices.DeleteFunc(branches, func(b branch) bool {
		id := [2]uint64{b.hash, b.lost & open}
		isKnown := known[id]
		known[id] = true
		return isKnown
	})
	if len(branches) > s.BranchesMax {
		return slices.Delete(branches, s.BranchesMax/2, len(branches)-s.BranchesMax/2)
	}
	return branches
}
