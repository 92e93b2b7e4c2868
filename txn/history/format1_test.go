package history

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// newFormat1Shard returns a shard in log format 1 with one key for each source of conflicts, all at timestamps from 20
// to 24.
func newFormat1Shard(t *testing.T) *shard {
	s := newShardIn(t, formatFirst)
	s.advance(5, 0, 0)
	s.commit(s.txn(1, 20).put("committed write", "1"))
	s.commit(s.txn(2, 21).read("committed read"))
	s.prepared(s.txn(3, 22, 1, 2).put("prepared write", "1"))
	s.prepared(s.txn(4, 23, 1, 2).read("prepared read"))
	s.prepared(s.txn(5, 24, 1, 2).put("committing write", "1"))
	return s
}

// format1Result describes the verdict of Apply for a transaction, and the resulting state. It requires that a replica
// that starts from a checkpoint gets the same result.
func format1Result(t *testing.T, b *txnBuilder) string {
	summary := func(v txn.Verdict) string { return fmt.Sprintf("%s %q @%d", describe(v), v.OIDs, v.Other.TS) }
	s, backup := b.shard, restore(t, b.shard.State)
	verdict := s.onePhase(b)
	require.Equal(t, verdict, backup.Apply(s.Applied(), s.log[len(s.log)-1]).Verdict)
	require.Equal(t, s.Hash(), backup.Hash())
	return fmt.Sprintf("%s | %.8x", summary(verdict), s.Hash())
}

// Replicas of different releases validate the same log in format 1, so the recorded results of Apply must never change.
// TestSameStatesAsTheRelease covers long random logs.
func TestFormat1Golden(t *testing.T) {
	var got strings.Builder
	at := func(ts txn.Timestamp) *txnBuilder { return newFormat1Shard(t).txn(9, ts) }
	record := func(name string, b *txnBuilder) { fmt.Fprintf(&got, "%s @%d: %s\n", name, b.TS, format1Result(t, b)) }
	for _, ts := range []txn.Timestamp{5, 7, 20, 22, 25, 27} {
		record("write at a used timestamp", at(ts).put("snapshot read", "2"))
	}
	for _, ts := range []txn.Timestamp{10, 30} {
		all := at(ts)
		for _, key := range []string{"committed write", "prepared write", "committing write", "proposed write"} {
			record("miss a "+key, at(ts).readAs(key, 0, 2))
			all.readAs(key, 0, 2)
		}
		for _, key := range []string{"committed read", "prepared read", "proposed read", "snapshot read"} {
			record("overwrite a "+key, at(ts).put(key, "2"))
			all.put(key, "2")
		}
		record("all of these", all)
		record("read a committed write", at(ts).read("committed write"))
		record("read a committing write", at(ts).readAs("committing write", 24, 8))
		record("read a proposed write", at(ts).readAs("proposed write", 25, 8))
		record("read before the installation", at(ts).readAs("committed write", 20, 2))
		record("read a missing version", at(ts).readAs("other", 8, 2))
		record("read beyond the log", at(ts).readAs("other", 0, 99))
		record("read at another shard", at(ts).readElsewhere("other", 0, 2, 2))
	}
	want, err := os.ReadFile("testdata/format1.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}
