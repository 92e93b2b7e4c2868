package check

import (
	"maps"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/txn"
)

// transferAt moves 10 between two accounts, of which it has read these balances.
func transferAt(ts txn.Timestamp, from string, had int, to string, has int) Change {
	return Change{TS: ts, Earliest: ts, Latest: ts, Apply: func(s State, _ txn.Timestamp) bool {
		hasRead := s[from].Value == strconv.Itoa(had) && s[to].Value == strconv.Itoa(has)
		s[from], s[to] = Cell{Value: strconv.Itoa(had - 10)}, Cell{Value: strconv.Itoa(has + 10)}
		return hasRead
	}}
}

func balances(a, b, c int) State {
	return State{"a": {Value: strconv.Itoa(a)}, "b": {Value: strconv.Itoa(b)}, "c": {Value: strconv.Itoa(c)}}
}

func TestSearchAcceptsOnlySerialStates(t *testing.T) {
	type changes = []Change
	ab, bc := transferAt(10, "a", 100, "b", 100), transferAt(20, "b", 110, "c", 100)
	bcAfterLoss := transferAt(20, "b", 100, "c", 100)
	late, deposed := transferAt(30, "a", 100, "b", 100), transferAt(30, "a", 100, "b", 100)
	deposed.Earliest = 15
	undated := func(c Change) Change { return Change{Latest: 50, Apply: c.Apply} }
	for name, test := range map[string]struct {
		committed, lost changes
		seen            State
		isValid         bool
	}{
		"the initial state":          {changes{ab, bc}, nil, balances(100, 100, 100), true},
		"a stale state":              {changes{ab, bc}, nil, balances(90, 110, 100), true},
		"the last state":             {changes{ab, bc}, nil, balances(90, 100, 110), true},
		"half of a commit":           {changes{ab, bc}, nil, balances(100, 110, 100), false},
		"an aborted transfer":        {nil, nil, balances(90, 110, 100), false},
		"a lost transfer":            {nil, changes{ab}, balances(90, 110, 100), true},
		"half of a lost transfer":    {nil, changes{ab}, balances(90, 100, 100), false},
		"a lost chain":               {nil, changes{ab, bc}, balances(90, 100, 110), true},
		"a chain without its head":   {nil, changes{ab, bc}, balances(100, 100, 110), false},
		"a commit after the loss":    {changes{bcAfterLoss}, changes{ab}, balances(100, 90, 110), true},
		"both sides of the loss":     {changes{bcAfterLoss}, changes{ab}, balances(90, 90, 110), false},
		"a commit is missing":        {changes{bcAfterLoss}, changes{late}, balances(90, 110, 100), false},
		"a deposed primary":          {changes{bcAfterLoss}, changes{deposed}, balances(90, 110, 100), true},
		"a chain in unknown order":   {nil, changes{undated(bc), undated(ab)}, balances(90, 100, 110), true},
		"an unknown, later position": {changes{ab}, changes{undated(bc)}, balances(90, 100, 110), true},
	} {
		search := Search{Initial: balances(100, 100, 100), Committed: test.committed, Lost: test.lost, BranchesMax: 8}
		assert.Equal(t, test.isValid, search.Finds(func(s State) bool { return maps.Equal(s, test.seen) }), name)
	}
}

func TestSearchFollowsExpiriesAndScans(t *testing.T) {
	put := func(millis uint64, key string, ttl uint64) Change {
		return Change{TS: txn.TimestampAt(millis), Apply: func(s State, ts txn.Timestamp) bool {
			s.Write(&txn.WriteEntry{OID: key, Kind: txn.Put, Lasts: ttl}, ts)
			return true
		}}
	}
	search := Search{Committed: []Change{put(10, "a", 15), put(20, "b", 0), put(30, "c", 0)}}
	for keys, isValid := range map[string]bool{
		"": true, "a": true, "ab": true, "b": true, "bc": true, "abc": false, "c": false, "ac": false,
	} {
		var reads []Read
		for _, key := range keys {
			reads = append(reads, Read{OID: string(key), Present: true})
		}
		assert.Equal(t, isValid, search.Finds(func(s State) bool { return s.Matches(reads, []txn.Range{{}}) }), keys)
	}
}
