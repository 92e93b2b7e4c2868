package history

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestRecordTableAgainstAMap changes a table at random, also with equal timestamps. Earlier copies are unaffected.
func TestRecordTableAgainstAMap(t *testing.T) {
	for seed := range testutil.Size[uint64](3, 12) {
		random := rand.New(rand.NewPCG(seed, 1))
		table, model := newRecordTable([]int{2, 3, 17, 100, 1000}[seed%5]), map[txn.TxnID]txnRecord{}
		copied, then := table.snapshot(), []txn.TxnID{}
		for step := range 3000 {
			id := txn.TxnID{Clerk: txn.ClerkID{byte(random.IntN(5))}, Sequence: uint64(random.IntN(30)), Home: 1 + txn.ShardID(random.IntN(2))}
			next := txnRecord{number: 1, ts: txn.Timestamp(step/20 + random.IntN(10)), status: txn.StatusCommitted, ended: random.IntN(2) == 0}
			if random.IntN(2) == 0 {
				next.participants = []txn.ShardID{1, 2}
			}
			table.set(id, table.get(id), next)
			table.seal()
			model[id] = next
			if step%100 == 99 {
				table.raiseHorizon(txn.Timestamp(step/20 - 3))
			}
			for id, m := range model {
				if m.ts <= table.horizon && !m.awaitsEnd() {
					delete(model, id)
				}
			}
			if step%100 == 50 {
				require.Equal(t, then, idsInOrder(copied))
				copied, then = table.snapshot(), idsInOrder(table.view())
			}
			if step%40 != 0 {
				continue
			}
			checkAgainst(t, &table, model, txn.Attempt{ID: id, Number: 1, TS: next.ts - min(next.ts, txn.Timestamp(random.IntN(8)))})
		}
	}
}

func idsInOrder(records recordSnapshot) []txn.TxnID {
	ids := []txn.TxnID{}
	for m := range records.byID(allRecords) {
		ids = append(ids, m.id)
	}
	return ids
}

// checkAgainst compares a table with a map, especially near an attempt.
func checkAgainst(t *testing.T, table *recordTable, model map[txn.TxnID]txnRecord, near txn.Attempt) {
	t.Helper()
	require.Equal(t, len(model), table.len())
	checkSealed(t, table)
	var all, unended []txn.Attempt
	at, oldest := txn.Attempt{}, txn.Timestamp(0)
	for id, m := range model {
		attempt := m.attempt(id)
		all = append(all, attempt)
		if m.awaitsEnd() && compareAttempts(attempt, near) > 0 {
			unended = append(unended, attempt)
		}
		if m.ts > table.horizon && (oldest == 0 || m.ts < oldest) {
			oldest = m.ts
		}
		if m.ts == near.TS && m.ts > table.horizon && (at.Number == 0 || id.Compare(at.ID) < 0) {
			at = attempt
		}
	}
	slices.SortFunc(all, func(a, b txn.Attempt) int { return a.ID.Compare(b.ID) })
	var remembered []txn.Attempt
	for _, id := range idsInOrder(table.view()) {
		remembered = append(remembered, table.get(id).attempt(id))
	}
	require.Equal(t, all, remembered)
	found, _ := table.committedAt(near.TS)
	require.Equal(t, at, found)
	ts, _ := table.oldest()
	require.Equal(t, oldest, ts)
	slices.SortFunc(unended, compareAttempts)
	for _, limit := range []int{0, 1, 3, len(model)} {
		var some []txn.Attempt
		for _, m := range table.unendedAfter(near.TS, near.ID, limit) {
			some = append(some, m.attempt(m.id))
		}
		require.Equal(t, unended[:min(limit, len(unended))], append(unended[:0:0], some...))
	}
}

// TestRecordTableShrinks: the memory of a burst of transactions is freed. The remaining records and earlier copies
// are unaffected.
func TestRecordTableShrinks(t *testing.T) {
	const many = 2 * shrinkMin
	table, model := newRecordTable(2), map[txn.TxnID]txnRecord{}
	for i := range many {
		id := txn.TxnID{Clerk: txn.ClerkID{byte(i)}, Sequence: uint64(i), Home: 1}
		next := txnRecord{number: 1, ts: txn.Timestamp(i + 1), status: txn.StatusCommitted}
		if i%(many/10) == 5 {
			next.participants = []txn.ShardID{1, 2}
		}
		if table.set(id, nil, next); next.participants != nil || i >= many-100 {
			model[id] = next
		}
	}
	copied := table.snapshot()
	table.raiseHorizon(many - 100)
	checkAgainst(t, &table, model, txn.Attempt{Number: 1, TS: many - 50})
	require.LessOrEqual(t, len(table.entries.all), 8)
	require.Empty(t, table.free)
	require.Len(t, idsInOrder(copied), many)
}
