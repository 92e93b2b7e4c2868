package core

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The numbers are those of docs/internals/PAPER.md, as literals. Replica 3 is the slower backup.
func TestLimitsOfEntriesDelayedForALazyBackup(t *testing.T) {
	for name, c := range map[string]struct{ entries, bytes int }{"512 entries": {512, 1}, "128 KiB": {2, 64 << 10}} {
		b := joined2(t)
		for op := range OpNumber(c.entries) {
			require.Equal(t, []ReplicaID{1}, b.receivers(strings.Repeat("a", c.bytes)), name)
			b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: op + 1})
		}
		require.Equal(t, []ReplicaID{1, 3}, b.receivers("a"), name)
	}
}
