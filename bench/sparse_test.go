package bench

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

func TestSparseReplayAgreesWithTheFullCheck(t *testing.T) {
	one, violations := func(string) txn.ShardID { return 1 }, 0
	keyspaces := []*Keyspace{newKeyspace("p1", 20, 30, false, one), keyspaceOf(Options{Keys: 30, HashTags: true}, one)}
	for seed := range uint64(400) {
		w := builtInWorkload{&mixed{options: Options{ValueBytes: 8}}, keyspaces[seed%2]}
		history := randomHistory(rand.New(rand.NewPCG(seed, 0)), w)
		sparse, v := newSparseReplay(w), newVerifier(NewRecorder(0).history, 1)
		v.replayWith(sparse.apply)
		v.stream.Add(history...)
		want, got := check.Serializable(history), v.finish()
		require.Equal(t, want == nil, got == nil, "seed %d: want %v, got %v", seed, want, got)
		if want != nil {
			violations++
		} else {
			require.LessOrEqual(t, len(sparse.seeded), 10, "only written keys need memory")
		}
	}
	require.InDelta(t, 200, violations, 150)
}

// randomHistory returns a load and ten updates, each with one write. A few of their reads are wrong.
func randomHistory(random *rand.Rand, w builtInWorkload) (history []check.Transaction) {
	current, previous := map[string]check.Read{}, map[string]check.Read{}
	commit := func(reads []check.Read, writes ...check.Write) {
		ts := txn.Timestamp(len(history) + 1)
		history = append(history, check.Transaction{TS: ts, Reads: reads, Writes: writes})
		for _, write := range writes {
			previous[write.OID] = current[write.OID]
			current[write.OID] = check.Read{Version: ts, Present: !write.Delete, Value: write.Value}
		}
	}
	var load []check.Write
	for rank := range w.keys.inKeyOrder {
		load = append(load, check.Write{OID: w.keys.key(rank), Value: check.Hash(w.initial(rank))})
	}
	for batch := range slices.Chunk(load, 7) {
		commit(nil, batch...)
	}
	anyKey := func() string { return w.keys.key(random.IntN(w.keys.names)) }
	for range 10 {
		key := anyKey()
		read := current[key]
		switch random.IntN(50) {
		case 0:
			read.Version--
		case 1:
			read.Value++
		case 2:
			read.Present = !read.Present
		case 3, 4:
			read = previous[key]
		}
		read.OID = key
		commit([]check.Read{read}, check.Write{OID: anyKey(), Value: random.Uint64(), Delete: random.IntN(4) == 0})
	}
	return history
}
