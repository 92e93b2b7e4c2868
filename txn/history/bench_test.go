package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// benchmarkShard is a shard with some keys, whose load resembles 5,000 transactions a second of 64 clerks.
type benchmarkShard struct {
	*shard
	oids   []string
	random *rand.Rand
	count  int
}

// perSecond is the number of transactions per second of timestamps.
const perSecond = 5_000

// forSizes reports CPU time, which unlike wall time does not depend on the machine's load.
func forSizes(b *testing.B, format uint32, run func(s *benchmarkShard, n int)) {
	for _, objects := range []int{100_000, 1_000_000} {
		s := &benchmarkShard{shard: newShardIn(b, format), random: rand.New(rand.NewPCG(1, 2))}
		for i := range objects {
			s.oids = append(s.oids, fmt.Sprintf("customers/account/%08d", i*7919%objects))
		}
		for i := 0; i < objects; i += 100 {
			t := s.next()
			for _, oid := range s.oids[i : i+100] {
				t.put(oid, "value")
			}
			s.commit(t)
			s.advanceAndSnapshot()
		}
		b.Run(fmt.Sprint(objects), func(b *testing.B) {
			b.ReportAllocs()
			b.ResetTimer()
			before := cpuTime(b)
			run(s, b.N)
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
}

func cpuTime(b *testing.B) int64 {
	var used syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return used.Utime.Nano() + used.Stime.Nano()
}

func (s *benchmarkShard) ts() txn.Timestamp {
	return txn.TimestampAt(1<<40) + txn.TimestampAt(1000)/perSecond*txn.Timestamp(s.count)
}

// next begins a transaction.
func (s *benchmarkShard) next() *txnBuilder {
	s.count++
	t := s.txn(1, s.ts())
	t.ID = txn.TxnID{Clerk: txn.ClerkID{byte(s.count * 37 % 64)}, Sequence: uint64(s.count / 64), Home: 1}
	return t
}

// update reads and writes two keys.
func (s *benchmarkShard) update() *txn.Transaction {
	t, value := s.next().Transaction, make([]byte, 64)
	first := s.random.IntN(len(s.oids))
	oids := []string{s.oids[first], s.oids[(first+1+s.random.IntN(len(s.oids)-1))%len(s.oids)]}
	slices.Sort(oids)
	t.Reads, t.Writes = make([]txn.ReadEntry, 2), make([]txn.WriteEntry, 2)
	for i, oid := range oids {
		read := s.Read(oid)
		t.Reads[i] = txn.ReadEntry{OID: oid, Version: read.Version, At: s.Applied(), Shard: 1, Print: read.Print, Printed: true}
		t.Writes[i] = txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value}
	}
	return t
}

// advanceAndSnapshot raises the horizons once a second, and captures the state as often as a replica does.
func (s *benchmarkShard) advanceAndSnapshot() {
	if s.count%perSecond == 0 && s.count > 4*perSecond {
		horizon := s.ts() - txn.TimestampAt(4_000)
		s.apply(Advance{Lead: s.Term(), Threshold: horizon, VersionHorizon: horizon, RecordHorizon: horizon})
	}
	if s.count%(1<<16) == 0 {
		s.Snapshot()
	}
	s.log = nil
}

func BenchmarkApplyOnePhase(b *testing.B) {
	forSizes(b, FormatNewest, func(s *benchmarkShard, n int) {
		for range n {
			s.apply(CommitOnePhase(s.entry(s.update())))
			s.advanceAndSnapshot()
		}
	})
}

func BenchmarkApplyTwoPhase(b *testing.B) {
	forSizes(b, FormatNewest, func(s *benchmarkShard, n int) {
		for range n {
			t := s.update()
			t.Participants = []txn.ShardID{1, 2}
			s.apply(s.entry(t))
			s.apply(CommitTxn{t.Attempt})
			s.apply(EndTxn{IDs: []txn.TxnID{t.ID}})
			s.advanceAndSnapshot()
		}
	})
}

// BenchmarkTwoShards measures one replica's work for transactions on two shards, with 32 prepared at a time and 256 in
// each EndTxn.
func BenchmarkTwoShards(b *testing.B) {
	b.Run("primary", func(b *testing.B) { forSizes(b, FormatNewest, (*benchmarkShard).twoShards) })
	b.Run("backup", func(b *testing.B) {
		forSizes(b, FormatNewest, func(s *benchmarkShard, n int) {
			s.State.primary = nil
			s.line.dropIndex()
			s.twoShards(n)
		})
	})
}

func (s *benchmarkShard) twoShards(n int) {
	var undecided []*txn.Transaction
	var ended []txn.TxnID
	for range n {
		t := s.update()
		t.Participants = []txn.ShardID{1, 2}
		s.prepareDecided(t)
		if undecided = append(undecided, t); len(undecided) == 32 {
			s.commitDecided(undecided[0].Attempt)
			ended, undecided = append(ended, undecided[0].ID), undecided[1:]
		}
		if len(ended) == 256 {
			s.apply(EndTxn{IDs: ended})
			ended = nil
		}
		s.advanceAndSnapshot()
	}
	for _, t := range undecided {
		s.commitDecided(t.Attempt)
	}
}

// prepareDecided admits and applies a PrepareTxn. The primary refuses the few that conflict.
func (s *benchmarkShard) prepareDecided(t *txn.Transaction) {
	if s.State.primary == nil {
		s.apply(s.entry(t))
		return
	}
	if _, admitted := s.primary.Admit(t, false); admitted {
		s.apply(s.primary.Operation())
		s.primary.RemoveInFlight(s.Term(), t.Attempt)
	}
}

func (s *benchmarkShard) commitDecided(attempt txn.Attempt) {
	if s.State.primary != nil {
		s.primary.AddPendingCommit(attempt)
	}
	s.apply(CommitTxn{attempt})
}

// BenchmarkPrimary keeps 64 transactions in flight.
func BenchmarkPrimary(b *testing.B) {
	forSizes(b, FormatNewest, func(s *benchmarkShard, n int) {
		var inFlight []Operation
		for range n {
			if _, admitted := s.primary.Admit(s.update(), true); admitted {
				inFlight = append(inFlight, s.primary.Operation())
			}
			if len(inFlight) == 64 {
				s.applyInFlight(inFlight[0])
				inFlight = inFlight[1:]
			}
			s.advanceAndSnapshot()
		}
		for _, o := range inFlight { // the commits of the next run depend on them
			s.applyInFlight(o)
		}
	})
}

func (s *benchmarkShard) applyInFlight(o Operation) {
	verdict := s.apply(o).Verdict
	if verdict.Status != txn.StatusCommitted {
		s.t.Fatal(describe(verdict))
	}
	s.primary.RemoveInFlight(1, verdict.Attempt)
}

func BenchmarkRead(b *testing.B) {
	forSizes(b, FormatNewest, func(s *benchmarkShard, n int) {
		for range n {
			s.Read(s.oids[s.random.IntN(len(s.oids))])
		}
	})
}
