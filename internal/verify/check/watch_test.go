package check

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestWatches: a watcher must receive each write and expiry in its ranges once, in order, and with its value.
func TestWatches(t *testing.T) {
	history := historyOf(
		at(5*second).deletes("b"), at(second).does(txn.Put, "a", "1", 0).does(txn.Put, "b", "2", 0).does(txn.Put, "other", "", 0),
		at(2*second).does(txn.Add, "a", "4", 0), at(3*second).does(txn.Put, "c", "x", 1000), at(6*second).does(txn.Put, "d", "", 1000),
		at(7*second).does(txn.Put, "d", "y", 0), at(8*second).does(txn.Put, "d", "z", 9000), at(9*second).does(txn.Append, "d", "z", 0),
	)
	right := []Event{
		{OID: "a", TS: second, Present: true, Bytes: []byte("1")},
		{OID: "b", TS: second, Present: true, Bytes: []byte("2")},
		{OID: "a", TS: 2 * second, Present: true, Bytes: []byte("5")},
		{OID: "c", TS: 3 * second, Present: true, Bytes: []byte("x")},
		{OID: "c", TS: 4 * second, Expired: true},
		{OID: "b", TS: 5 * second},
		{OID: "d", TS: 6 * second, Present: true, Bytes: []byte{}},
		{OID: "d", TS: 7 * second, Present: true},
		{OID: "d", TS: 8 * second, Present: true},
		{OID: "d", TS: 9 * second, Present: true, Bytes: []byte("zz")},
		{OID: "d", TS: 17 * second, Expired: true},
	}
	for _, test := range []struct {
		name   string
		change func([]Event) []Event
		why    string // the expected error; empty for none
	}{
		{"all", func(e []Event) []Event { return e }, ""},
		{"one is missing", func(e []Event) []Event { return slices.Delete(e, 1, 2) }, `it missed "b" @262144000 = "2", and received "a" @524288000 = "5" next`},
		{"the last is missing", func(e []Event) []Event { return e[:len(e)-1] }, `it missed "d" @4456448000 expired`},
		{"an expiry is missing", func(e []Event) []Event { return slices.Delete(e, 4, 5) }, `it missed "c" @1048576000 expired`},
		{"twice", func(e []Event) []Event { return slices.Insert(e, 3, e[2]) }, `it received "a" @524288000 = "5" twice`},
		{"twice, later", func(e []Event) []Event { return append(e, e[2]) }, `it received "a" @524288000 = "5" twice`},
		{"an expiry twice", func(e []Event) []Event { return slices.Insert(e, 5, e[4]) }, `it received "c" @1048576000 expired twice`},
		{"out of order", func(e []Event) []Event { e[2], e[3] = e[3], e[2]; return e }, `it received "c" @786432000 = "x" before "a" @524288000 = "5"`},
		{"out of order in a transaction", func(e []Event) []Event { e[0], e[1] = e[1], e[0]; return e }, `before "a" @262144000 = "1"`},
		{"a change that did not happen", func(e []Event) []Event { return slices.Insert(e, 2, Event{OID: "a", TS: second + 1}) }, "which is not in the history"},
		{"another's change", func(e []Event) []Event { return append(e, Event{OID: "other", TS: second}) }, "which is outside the watch"},
		{"another value", func(e []Event) []Event { e[2].Bytes = []byte("4"); return e }, `it received "a" @524288000 = "4", but the history has "a" @524288000 = "5"`},
		{"a delete as an expiry", func(e []Event) []Event { e[5].Expired = true; return e }, `"b" @1310720000 expired, but the history has "b" @1310720000 deleted`},
		{"the watch extends beyond the required range", func(e []Event) []Event { return append(e, Event{OID: "a", TS: 21 * second}) }, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			err := Watches(history, Watch{
				Name: "w", Ranges: []txn.Range{txn.Prefix("a"), {From: "b", To: "e"}}, UpTo: 20 * second, Events: test.change(slices.Clone(right)),
			})
			if test.why == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrWatch)
			require.ErrorContains(t, err, test.why)
		})
	}
	require.NoError(t, Watches(history, Watch{Ranges: []txn.Range{{}}, After: 5 * second, UpTo: 7 * second, Events: right[6:8]}), "a subrange of the history")
}
