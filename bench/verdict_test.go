package bench

import (
	"math"
	"math/rand/v2"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/txn"
)

// TestAnUnknownOutcomeProvesNothing: a transaction whose caller got no answer may have committed, so that others read writes that were
// not recorded. Every other contradiction counts.
func TestAnUnknownOutcomeProvesNothing(t *testing.T) {
	written := check.Transaction{TS: 10, Start: 1, End: 2, Writes: []check.Write{{OID: "a"}}}
	for name, c := range map[string]struct {
		failures uint64
		version  txn.Timestamp
		want     error
	}{
		"an unrecorded write": {1, 20, ErrVoid},
		"and nothing failed":  {0, 20, ErrNotSerializable},
		"a write is missed":   {1, 0, ErrNotSerializable},
		"the future":          {1, 40, ErrNotSerializable},
	} {
		t.Run(name, func(t *testing.T) {
			r := &run{recorder: NewRecorder(10), workload: &customWorkload{}, failure: clerk.ErrOutcomeUnknown}
			r.verifier = newVerifier(r.recorder.history, 1)
			read := check.Read{OID: "a", Present: true, Version: c.version}
			r.recorder.history.Add(written)
			r.recorder.history.Add(check.Transaction{TS: 30, Snapshot: true, Reads: []check.Read{read}})
			result := &Result{Commits: 1, Failures: c.failures}
			require.ErrorIs(t, r.verify(result), c.want)
			require.NotEqual(t, Serializable, result.Verdict)
		})
	}
}

func TestAnUnrecordedDeleteExplainsAnEmptyScan(t *testing.T) {
	require.True(t, readUnrecorded(check.Serializable([]check.Transaction{
		{TS: 10, Writes: []check.Write{{OID: "a"}}}, {TS: 30, Ranges: []txn.Range{{From: "a"}}},
	})))
}

// An operation in flight holds back the verifier, however long it takes: others may already have read what it wrote.
func TestVerifierWaitsForAnOperationInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		history := NewRecorder(100).history
		v := newVerifier(history, 2)
		tick := func() uint64 {
			time.Sleep(time.Second)
			return history.Clock(time.Now())
		}
		history.Add(check.Transaction{TS: 5, Start: tick(), End: tick()})
		tick()
		v.enter(0, time.Now())
		slow := check.Transaction{TS: 10, Start: tick(), Writes: []check.Write{{OID: "a"}}}
		history.Add(check.Transaction{TS: 20, Start: tick(), End: tick(), Reads: []check.Read{{OID: "a", Present: true, Version: 10}}})
		slow.End = tick()
		require.NoError(t, v.step())
		require.Equal(t, 1, v.stream.Pending())
		history.Add(slow)
		v.leave(0)
		tick()
		require.NoError(t, v.step())
		require.Zero(t, v.stream.Pending())

		history.Add(check.Transaction{TS: 30, Start: tick(), End: tick(), Reads: []check.Read{{OID: "a"}}})
		require.Equal(t, "the check of the history failed", v.watch(t.Context()))
		require.ErrorContains(t, v.finish(), "it missed a write")
	})
}

// TestFaultsWithoutAnEffect: a replica that is dead can be killed, and links that were not cut can be healed. A cluster whose links have no
// proxies refuses to cut them.
func TestFaultsWithoutAnEffect(t *testing.T) {
	o := &Cluster{killed: []process.Node{{Group: 1, Replica: 2}}}
	_, err := o.inject(t.Context(), Fault{Action: kill, Replica: 2, Group: 1})
	require.NoError(t, err)
	require.Len(t, o.killed, 1)
	_, err = o.inject(t.Context(), Fault{Action: heal, Group: 1})
	require.NoError(t, err)
	_, err = o.inject(t.Context(), Fault{Action: cut, Replica: 1, Group: 1})
	require.ErrorIs(t, err, ErrOptions)
}

// BenchmarkVerifier records and checks transactions that read and write two of 100,000 keys. The heap must not depend
// on -benchtime; try 10000000x.
func BenchmarkVerifier(b *testing.B) {
	oids := NewKeyspace("k", 100_000, func(string) txn.ShardID { return 1 }).OIDs()
	versions, value, random := make([]txn.Timestamp, len(oids)), make([]byte, 128), rand.New(rand.NewPCG(1, 1))
	history := NewRecorder(math.MaxInt32).history
	v := newVerifier(history, 64)
	for ts := txn.Timestamp(1); b.Loop(); ts++ {
		c := clerk.Committed{Attempt: txn.Attempt{TS: ts}, Began: time.Now()}
		first := random.IntN(len(oids) - 1)
		for key := first; key < first+2; key++ {
			c.Reads = append(c.Reads, clerk.Read{OID: oids[key], Version: versions[key], Value: clerk.Value{Bytes: value, Present: versions[key] > 0}})
			c.Writes, versions[key] = append(c.Writes, txn.WriteEntry{OID: oids[key], Kind: txn.Put, Value: value}), ts
		}
		c.Answered = c.Began
		if history.Committed(c); ts%2000 == 0 {
			require.NoError(b, v.step())
		}
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapSys>>20), "heap-MiB")
	require.NoError(b, v.finish())
}
