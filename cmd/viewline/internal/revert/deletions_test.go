package revert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// The tests of the command are in cmd/viewline.
func TestMain(m *testing.M) { testutil.Main(m) }

func TestDeletionsBeyondTheirMemoryAreAGap(t *testing.T) {
	d := newDeletions(Selection{Skip: []clerk.Range{clerk.Prefix("s")}}, 2*deletionBytes)
	for _, key := range []string{"a", "c", "a", "skipped", ""} {
		d.take(clerk.Event{OID: key, Timestamp: 5, Mark: 5})
	}
	d.take(clerk.Event{OID: "put", Value: clerk.Value{Present: true}, Timestamp: 6, Mark: 6})
	d.pass("b")
	d.take(clerk.Event{OID: "b", Timestamp: 7, Mark: 7})
	d.take(clerk.Event{OID: "d", Timestamp: 8, Mark: 8})
	_, covered := d.drain()
	require.Equal(t, coverage{mark: 8}, covered)
	require.EqualValues(t, 5, d.last("c"))
	require.EqualValues(t, 8, d.last("d"))

	d.take(clerk.Event{OID: "e", Timestamp: 9, Mark: 9})
	lines, covered := d.drain()
	require.Empty(t, lines)
	require.Equal(t, coverage{mark: 9, gap: true}, covered)
}
