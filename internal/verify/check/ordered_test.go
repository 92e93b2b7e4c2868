package check

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestReplayStartsFromItsSeeds(t *testing.T) {
	for name, c := range map[string]struct {
		reader Transaction
		valid  bool
	}{
		"the seed":        {Transaction{TS: 10, Reads: []Read{{OID: "a", Present: true, Version: 5, Value: 7}}}, true},
		"another version": {Transaction{TS: 10, Reads: []Read{{OID: "a", Present: true, Version: 4, Value: 7}}}, false},
		"another value":   {Transaction{TS: 10, Reads: []Read{{OID: "a", Present: true, Version: 5, Value: 8}}}, false},
		"an empty scan":   {Transaction{TS: 10, Ranges: []txn.Range{{From: "a"}}}, false},
		"after its TTL":   {Transaction{TS: 20, Ranges: []txn.Range{{From: "a"}}}, true},
	} {
		var r Replay
		r.Seed(Write{OID: "a", Value: 7}, 5, 20)
		require.Equal(t, c.valid, r.Apply(c.reader) == nil, name)
	}
}

func TestForwardSortsAndChecksOnlyRealTime(t *testing.T) {
	var order []txn.Timestamp
	s := Stream{Forward: func(t Transaction) { order = append(order, t.TS) }}
	foreign := []Read{{OID: "a", Present: true, Version: 5}}
	s.Add(Transaction{TS: 20, Start: 1, End: 3, Reads: foreign}, Transaction{TS: 10, Start: 2, End: 4})
	require.NoError(t, s.Advance(5))
	require.Equal(t, []txn.Timestamp{10, 20}, order)
	s.Add(Transaction{TS: 15, Start: 6, End: 7})
	require.ErrorAs(t, s.Finish(), new(*Counterexample))
}

func TestReplayForgetsAbsentKeys(t *testing.T) {
	var r Replay
	for i := range pruneMin + 10 {
		require.NoError(t, r.Apply(Transaction{TS: txn.Timestamp(i + 1), Reads: []Read{{OID: strconv.Itoa(i)}}}))
	}
	require.Less(t, len(r.state.keys), pruneMin)
}
