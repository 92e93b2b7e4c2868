package history

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// spillRule returns the test of a rule whose schedule begins with spilledWithKey.
func spillRule(rule omit.Rule, name, with, without string, run func(*spiller) string) ruleTest {
	return ruleTest{
		rule: rule, name: name, with: with, without: without,
		run: func(options *shard) string { return run(spilledWithKey(options)) },
	}
}

// reopen writes a checkpoint, restarts from it, and describes the restored state.
func (s *spiller) reopen(keep bool) string {
	s.checkpointNow()
	want := s.Hash()
	s.log = make([]Operation, s.Applied())
	if err := s.restart(keep); err != nil {
		return "an error"
	}
	if s.Hash() != want {
		return "different"
	}
	return "equal"
}

// overwriteX leaves a pending row with the value "new".
func (s *spiller) overwriteX() {
	s.logged(s.txn(2, 30).put("x", "new"))
	s.advance(40, 40, 0)
}

// importM imports a version of the key m.
func (s *spiller) importM(move uint64, ts txn.Timestamp) {
	object := Object{OID: "m", Versions: []Version{{TS: ts, Kind: txn.Put, Value: []byte("moved")}}}
	s.apply(Import{Move: move, To: CopyPosition{UpTo: latest, AllKeys: true}, Objects: []Object{object}})
}

// keepDeltaFile writes a version that no horizon passes, so that restores replay the delta file that has it.
func (s *spiller) keepDeltaFile() {
	s.logged(s.txn(99, txn.TimestampAt(1000)).put("z", strings.Repeat("v", 1000)))
}

func spilledReadRules() []ruleTest {
	return []ruleTest{
		spillRule("history.RuleReadBase", "a read of a spilled key", "old", "-", func(s *spiller) string { return s.value("x") }),
		spillRule("history.RuleScanBase", "a scan of a spilled key", "x", "", func(s *spiller) string { return s.scanned(20) }),
		spillRule("history.RuleReadFrozenRows", "reads during a fold", "new xy", "old x", func(s *spiller) string {
			s.logged(s.txn(3, 25).put("y", "1"))
			s.overwriteX()
			s.Freeze()
			return s.value("x") + " " + s.scanned(40)
		}),
		spillRule("history.RuleLoadForAtomicOp", "an append to a spilled key", "older", "er", func(s *spiller) string {
			s.logged(s.txn(2, 30).atomicOp(txn.Append, "x", "er"))
			return s.value("x")
		}),
		spillRule("history.RuleRowOfDelete", "a delete of a spilled key", "-", "old", func(s *spiller) string {
			s.logged(s.txn(2, 30).del("x"))
			s.fold(40)
			return s.value("x")
		}),
		spillRule("history.RuleRowOfDrop", "a drop of a spilled key", "1 stored", "2 stored", func(s *spiller) string {
			s.importM(1, 5)
			s.fold(30)
			for range 2 { // dropAll would not end without the rule
				s.apply(s.NextDrop(1, 100))
			}
			s.fold(40)
			return fmt.Sprint(len(s.storedKeys()), " stored")
		}),
		spillRule("history.RuleRowOfImport", "an import below the horizon", "equal", "different", func(s *spiller) string {
			s.importM(1, 5)
			s.fold(30)
			return s.reopen(true)
		}),
		spillRule("history.RuleSnapshotHoldsView", "a hash during a fold", "true", "false", func(s *spiller) string {
			want := s.Hash()
			snap := s.Snapshot()
			s.overwriteX()
			s.fold(40)
			return fmt.Sprint(snap.Hash() == want)
		}),
	}
}

func foldRules() []ruleTest {
	return []ruleTest{
		spillRule("history.RuleFirstFoldWritesAll", "a first fold", "old", "-", func(s *spiller) string { return s.value("x") }),
		spillRule("history.RuleThawOnlyFolded", "a freeze during a checkpoint", "new", "old", func(s *spiller) string {
			snap := s.Snapshot()
			s.overwriteX()
			s.Freeze()
			_, err := s.writeSnapshot(snap)
			require.NoError(s.t, err)
			s.Checkpointed(snap)
			return s.value("x")
		}),
		spillRule("history.RulePointOfFold", "a compaction after a freeze", "equal", "different", func(s *spiller) string {
			s.advance(25, 25, 0)
			s.Freeze()
			s.overwriteX()
			return s.reopen(true)
		}),
		spillRule("history.RuleRewritePendingRows", "lost delta files", "equal", "different", func(s *spiller) string {
			s.overwriteX()
			s.checkpointNow()
			s.checkpointNow() // the journal reaches back two checkpoints
			s.files = nil
			return s.reopen(true)
		}),
		spillRule("history.RuleUnspillRewrites", "a return to memory", "equal", "an error", func(s *spiller) string {
			s.keepDeltaFile()
			require.Equal(s.t, "equal", s.reopen(false))
			return s.reopen(false)
		}),
		spillRule("history.RuleDropOnlyOlderRow", "a key that has moved twice", "equal", "different", func(s *spiller) string {
			s.importM(1, 100)
			s.dropAll(1)
			s.importM(2, 5)
			s.fold(30)
			return s.reopen(true)
		}),
		{
			rule: "history.RuleEvictAfterFirstFold", name: "a compaction before the first fold", with: "new", without: "-",
			run: func(options *shard) string {
				s := newSpiller(options.t, omit.From(&options.options), FormatSpill)
				s.spill()
				s.overwriteX()
				return s.value("x")
			},
		},
	}
}

func spilledExpiryRules() []ruleTest {
	// The store gets a version of x that expires at 20 ms.
	expiring := func(s *spiller) {
		s.logged(s.txn(2, txn.TimestampAt(10)).putWithTTL("x", "brief", 10))
		s.fold(txn.TimestampAt(10))
	}
	renew := func(s *spiller) { s.logged(s.txn(3, txn.TimestampAt(12)).put("x", "lasting")) }
	expiries := func(s *spiller) string {
		s.advance(txn.TimestampAt(30), txn.TimestampAt(15), 0)
		changes, _ := s.watched(txn.TimestampAt(15), 1<<20)
		return fmt.Sprint(len(strings.Fields(changes)))
	}
	return []ruleTest{
		spillRule("history.RuleLazyExpiry", "an expired row", "equal", "different", func(s *spiller) string {
			expiring(s)
			s.advance(txn.TimestampAt(30), txn.TimestampAt(30), 0)
			return s.reopen(false)
		}),
		spillRule("history.RuleExpiryIndex", "a watch of a spilled key", "1", "0", func(s *spiller) string {
			expiring(s)
			return expiries(s)
		}),
		spillRule("history.RuleCheckExpiryEntry", "a watch of a renewed key", "0", "1", func(s *spiller) string {
			expiring(s)
			renew(s)
			return expiries(s)
		}),
		spillRule("history.RuleReapOnlyExpired", "a fold after a renewal", "lasting", "-", func(s *spiller) string {
			expiring(s)
			renew(s)
			s.fold(txn.TimestampAt(15))
			s.fold(txn.TimestampAt(30))
			return s.value("x")
		}),
	}
}

func spillFormatRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleUpgradeRewrites", name: "a compaction before an upgrade", with: "equal", without: "different",
		run: func(options *shard) string {
			s := newSpiller(options.t, omit.From(&options.options), FormatMoves)
			s.checkpointNow()
			s.logged(s.txn(1, 20).put("x", "newer"))
			s.logged(s.txn(2, 10).put("x", "older"))
			s.advance(30, 30, 0)
			s.keepDeltaFile()
			s.apply(BeginTerm{Number: 3, Format: FormatSpill})
			return s.reopen(true)
		},
	}, spillRule("history.RulePutHidesInstalled", "a put above a later commit", "equal", "different", func(s *spiller) string {
		s.logged(s.txn(2, 50).put("x", "newer"))
		s.logged(s.txn(3, 30).put("x", "older"))
		s.fold(40)
		s.advance(60, 60, 0)
		return s.reopen(true)
	})}
}
