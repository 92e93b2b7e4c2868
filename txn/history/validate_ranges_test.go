package history

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// admitInSteps continues a validation until it ends, and calls between in each pause.
func (s *shard) admitInSteps(b *txnBuilder, between func(pause int)) (result string, pauses int) {
	for ; ; pauses++ {
		verdict, passed := s.admit(b)
		if passed {
			return "passed", pauses
		}
		resume := s.primary.TakePaused(b.Transaction)
		if resume == nil {
			return describe(verdict), pauses
		}
		between(pauses)
		resume()
	}
}

// writeMany replaces the writes with those of the first numbered keys.
func (b *txnBuilder) writeMany(count int, w txn.WriteEntry) *txnBuilder {
	b.Writes = make([]txn.WriteEntry, count)
	for i := range b.Writes {
		w.OID = numberedKey(i)
		b.Writes[i] = w
	}
	return b
}

func largeTxnRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleSizeOfFormat", name: "a large transaction before the upgrade", formats: []uint32{formatLineage},
		run: func(s *shard) string {
			large := s.txn(1, 5).writeMany(txn.KeysMax+1, txn.WriteEntry{Kind: txn.Put})
			return describe(s.apply(CommitOnePhase(s.entry(large.Transaction))).Verdict)
		},
		with: "refused: invariant", without: "committed",
	}, {
		rule: "history.RulePauseIsRead", name: "an insert behind a paused validation",
		run: func(s *shard) (insert string) {
			s.primary.walkStepsMax = 1
			s.commit(s.txn(1, 5).put("b", "").put("c", ""))
			reader, _ := s.admitInSteps(s.txn(2, 20).scan(txn.Range{}).put("b", "2"), func(int) {
				insert = describe(s.onePhase(s.txn(3, 19).put("a", "")))
			})
			return insert + ", " + reader
		},
		with: "refused: read by later, passed", without: "committed, passed",
	}, {
		rule: "history.RuleWalkRestarts", name: "a lost write behind a paused validation",
		run: func(s *shard) string {
			s.primary.walkStepsMax = 1
			s.commit(s.txn(1, 5).put("b", ""))
			lost := s.txn(2, 10).put("a", "")
			s.mustAdmit(lost)
			reader, _ := s.admitInSteps(s.txn(3, 20).scan(txn.Range{}), func(int) {
				s.primary.RemoveInFlight(s.Term(), lost.Attempt)
			})
			return reader
		},
		with: "refused: stale read", without: "passed",
	}}
}

// rangeModel has writers that commit, abort or get lost at random, below and above the timestamp of one reader.
type rangeModel struct {
	*shard
	random             *rand.Rand
	timestamps         []int
	inFlight, prepared []*txnBuilder
}

func (m *rangeModel) step() {
	switch choice := m.random.IntN(8); {
	case choice < 3 && len(m.timestamps) > 0:
		n := m.timestamps[0]
		m.timestamps = m.timestamps[1:]
		b := m.txn(n+2, txn.Timestamp(2*n+1), []txn.ShardID{1, 2}[:1+choice/2]...)
		b.put(max(randomRange(m.random).From, "a"), "").del(max(randomRange(m.random).From, "b"))
		if _, passed := m.admit(b); passed {
			m.inFlight = append(m.inFlight, b)
		}
	case choice < 7 && len(m.inFlight) > 0:
		m.land(m.random.IntN(5) == 0)
	default:
		m.decide()
	}
}

// land applies or loses the oldest operation in flight.
func (m *rangeModel) land(lost bool) {
	b := m.inFlight[0]
	m.inFlight = m.inFlight[1:]
	if !lost && m.applyProposal(b).Status == txn.StatusPrepared {
		m.prepared = append(m.prepared, b)
	}
	m.primary.RemoveInFlight(m.Term(), b.Attempt)
}

func (m *rangeModel) decide() {
	for _, b := range m.prepared {
		if m.random.IntN(2) == 0 {
			m.commitTxn(b)
		} else {
			m.abortTxn(b)
		}
	}
	m.prepared = nil
}

// rangeAt computes a range's fingerprint from a page.
func (s *shard) rangeAt(entry txn.RangeEntry, ts txn.Timestamp) txn.RangeEntry {
	entry.Print = 0
	for _, found := range s.primary.readPage(Scan{Range: entry.Range, At: ts, Bytes: 1 << 20}, true).Found {
		if entry.NamesOnly {
			found.Print = 0
		}
		entry.Print += txn.KeyFingerprint(found.OID, found.Print)
	}
	return entry
}

// Whatever happens in the pauses, an admitted reader has seen the final state of its ranges.
func TestPausedValidationsAgainstPages(t *testing.T) {
	const readAt = 150
	passedAfterPauses := 0
	for seed := range uint64(testutil.Size(300, 5000)) {
		random := rand.New(rand.NewPCG(seed, 1))
		m := rangeModel{shard: newShard(t), random: random, timestamps: random.Perm(100)}
		m.primary.walkStepsMax = 1 + random.IntN(4)
		for range 40 {
			m.step()
		}
		reader := m.txn(1, readAt)
		for range 1 + random.IntN(4) {
			entry := txn.RangeEntry{Range: randomRange(random), NamesOnly: random.IntN(2) == 0}
			reader.Ranges = append(reader.Ranges, m.rangeAt(entry, readAt))
		}
		result, pauses := m.admitInSteps(reader, func(int) { m.step() })
		isCurrent := func() bool {
			for _, read := range reader.Ranges {
				if m.rangeAt(read, readAt) != read {
					return false
				}
			}
			return true
		}
		switch result {
		case "refused: stale read":
			require.False(t, isCurrent(), "seed %d", seed)
		case "passed":
			for len(m.inFlight) > 0 {
				m.land(false)
			}
			m.decide()
			require.True(t, isCurrent(), "seed %d", seed)
			passedAfterPauses += min(pauses, 1)
		}
	}
	require.Greater(t, passedAfterPauses, 50)
}

// The pauses count the steps. Every second key is absent, so that no run of them can be skipped.
func TestValidationPassesEachKeyOnce(t *testing.T) {
	for name, absent := range map[string]txn.WriteEntry{
		"deleted": {Kind: txn.Delete}, "expired": {Kind: txn.Put, Lasts: 1},
	} {
		for _, keys := range []int{200, 2000} {
			s := newShard(t)
			s.primary.walkStepsMax = 50
			writer := s.txn(1, 5).writeMany(keys, absent)
			reader := s.txn(2, txn.TimestampAt(10))
			entry := txn.RangeEntry{NamesOnly: true}
			for i := 1; i < keys; i += 2 {
				writer.Writes[i] = txn.WriteEntry{OID: numberedKey(i), Kind: txn.Put}
				entry.To = numberedKey(i + 1)
				entry.Print += txn.KeyFingerprint(numberedKey(i), 0)
				reader.Ranges = append(reader.Ranges, entry) // it contains all earlier ones
			}
			s.commit(s.txn(3, 4).writeMany(keys, txn.WriteEntry{Kind: txn.Put}))
			s.commit(writer)
			result, pauses := s.admitInSteps(reader, func(int) {})
			require.Equal(t, "passed", result, name)
			require.Equal(t, keys/50-1, pauses, name)
		}
	}
}

// The reader has seen the write at a primary that had its CommitTxn, which a handover has then lost.
func TestUndecidedWriterDoesNotMakeAScanStale(t *testing.T) {
	for _, commits := range []bool{true, false} {
		s := newShard(t)
		writer := s.prepared(s.txn(1, 10, 1, 2).put("c", "new"))
		s.primary.AddPendingCommit(writer.Attempt)
		reader := s.txn(2, 20).scan(txn.Range{From: "b", To: "l"})
		s.primary.RemovePendingCommit(writer.Attempt)

		verdict, _ := s.primary.ValidateReadOnly(reader.Transaction, false)
		require.Equal(t, txn.ConflictWithPrepared, verdict.Reason)
		verdict, _ = s.primary.ValidateReadOnly(reader.Transaction, true)
		require.Equal(t, txn.NeedsNewerTimestamp, verdict.Reason)
		require.Equal(t, txn.ConflictWithPrepared, s.onePhase(reader.put("z", "")).Reason)
		if commits {
			s.commitTxn(writer)
			require.Equal(t, txn.StatusCommitted, s.onePhase(reader).Status)
		} else {
			s.abortTxn(writer)
			require.Equal(t, txn.StaleRead, s.onePhase(reader).Reason)
		}
	}
}
