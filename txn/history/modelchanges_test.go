package history

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/spec"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/txn"
)

// atomicOpsModel is a newestWorld whose transactions write in all ways, let objects expire, and have conditions in place of some
// reads.
func atomicOpsModel(t testing.TB, seed uint64, omitted ...omit.Rule) *model {
	w := newModel(t, seed, omitted...)
	w.newest, w.atomicOps = true, true
	for _, id := range []txn.ShardID{1, 2} {
		w.shards[id].upgraded(w.now())
	}
	for _, actor := range w.actors {
		if t, ok := actor.(*modelTxn); ok {
			for _, oid := range t.writes {
				t.writeKinds[oid] = w.someWrite(t, oid)
			}
		}
	}
	return w
}

func (w *model) someWrite(t *modelTxn, oid string) txn.WriteEntry {
	write := txn.WriteEntry{OID: oid, Kind: txn.Put + txn.WriteKind(w.random.IntN(7)), Value: fmt.Append(nil, t.attempt.ID.Sequence)}
	switch write.Kind {
	case txn.Delete:
		write.Value = nil
	case txn.Put, txn.SetIfAbsent:
		write.Lasts = uint64(w.random.IntN(12)) // 0: it does not expire
	default:
	}
	return write
}

// readOrAddCondition reads an object, or notes what it has to be, which the primary compares when it decides.
func (t *modelTxn) readOrAddCondition(w *model, oid string) bool {
	s := w.shards[shardOf(oid)]
	value := s.Read(oid)
	if s.primary.Serving() {
		if len(s.primary.Undecided([]string{oid})) > 0 {
			return false
		}
		value = s.primary.Read(oid)
	}
	t.values[oid], t.seen[oid] = value, txn.ReadEntry{OID: oid, Print: value.Print, Printed: true}
	if w.chance(20) {
		t.seen[oid] = txn.ReadEntry{}
	}
	return false
}

// checkValues is judge for what the objects are, and not for the timestamps of their writes.
func (w *model) checkValues() string {
	type object struct {
		text    string
		expires txn.Timestamp
	}
	objects := map[string]object{}
	at := func(oid string, ts txn.Timestamp) string {
		if o, ok := objects[oid]; ok && (o.expires == 0 || ts < o.expires) {
			return o.text
		}
		return "-"
	}
	views := slices.Clone(w.views)
	slices.SortFunc(views, func(a, b *modelView) int { return int(a.at) - int(b.at) })
	look := func(before txn.Timestamp) string {
		for ; len(views) > 0 && views[0].at < before; views = views[1:] {
			for _, oid := range views[0].oids {
				if v := views[0]; !v.failed && v.values[oid] != at(oid, v.at) {
					return fmt.Sprintf("a view at %d saw that %s is %s, it is %s", v.at, oid, v.values[oid], at(oid, v.at))
				}
			}
		}
		return ""
	}
	for _, t := range w.done {
		ts := t.attempt.TS
		if wrong := look(ts); wrong != "" {
			return wrong
		}
		for _, oid := range t.reads {
			if text(t.values[oid]) != at(oid, ts) {
				return fmt.Sprintf("%v saw that %s is %s, it is %s", t.attempt, oid, text(t.values[oid]), at(oid, ts))
			}
		}
		for _, oid := range t.writes {
			write, before := t.writeKinds[oid], at(oid, ts)
			o := objects[oid]
			var below []byte
			if before != "-" {
				below = []byte(before)
			}
			value, fits := spec.Apply(below, &write)
			if !fits {
				return fmt.Sprintf("%v committed %v of %s, which is %s", t.attempt, write.Kind, oid, before)
			}
			if write.Kind == txn.Put || before == "-" {
				o.expires = spec.Expiry(ts, write.Lasts)
			}
			if o.text = string(value); value != nil {
				objects[oid] = o
			} else {
				delete(objects, oid)
			}
		}
	}
	return look(latest)
}

func TestRandomHistoriesWithChanges(t *testing.T) {
	commits := 0
	seeds := testutil.Size(600, 6_000)
	for seed := range uint64(seeds) {
		w := atomicOpsModel(t, seed)
		require.Empty(t, w.run(), "seed %d", seed)
		require.Zero(t, w.broken, "seed %d", seed)
		for _, id := range []txn.ShardID{1, 2} {
			check(t, w.shards[id].State)
			checkPrimary(t, w.shards[id].primary)
			restored := restore(t, w.shards[id].State)
			check(t, restored)
			require.Equal(t, w.shards[id].Hash(), restored.Hash())
		}
		commits += len(w.done)
	}
	t.Logf("%d commits", commits)
	require.Greater(t, commits, seeds)
}

func TestRandomHistoriesWithChangesMissTheRules(t *testing.T) {
	for name, omitted := range map[string]omit.Rule{
		"prints": RulePrint, "of all writes": RulePrintOfAll, "expiry": RuleExpiryOfReader, "conditions": RuleConditionIsRead,
		"3c": RuleConflictWithPrepared, "raised at admission": RuleStampsRaisedAtAdmission, "after": RuleAfter,
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(30_000) {
				if wrong := atomicOpsModel(t, seed, omitted).run(); wrong != "" {
					t.Logf("seed %d: %s", seed, wrong)
					return
				}
			}
			require.Fail(t, "nothing wrong found")
		})
	}
}
