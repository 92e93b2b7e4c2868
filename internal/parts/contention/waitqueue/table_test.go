package waitqueue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

const timeout = time.Second

func start() time.Time { return time.Unix(1000, 0) }

func newTable() *Table { return New(Limits{Bytes: 1 << 20, UserBytes: 1 << 19, Hold: time.Minute}) }

// ownerOf returns a transaction whose claim and priority are n.
func ownerOf(n int) Owner {
	return Owner{ID: ID{Claim: uint64(n)}, Priority: Priority{Start: txn.Timestamp(n)}}
}

// commitOf parses accesses such as "r:a w:b c:d s:a-c": a read, a write, a condition and a scan.
func commitOf(accesses string) *txn.Transaction {
	commit := &txn.Transaction{}
	for field := range strings.FieldsSeq(accesses) {
		switch kind, key, _ := strings.Cut(field, ":"); kind {
		case "r":
			commit.Reads = append(commit.Reads, txn.ReadEntry{OID: key})
		case "w":
			commit.Writes = append(commit.Writes, txn.WriteEntry{OID: key})
		case "c":
			commit.Conditions = append(commit.Conditions, txn.Condition{OID: key})
		default:
			from, to, _ := strings.Cut(key, "-")
			commit.Ranges = append(commit.Ranges, txn.RangeEntry{Range: txn.Range{From: from, To: to}})
		}
	}
	return commit
}

func declare(table *Table, owner Owner, accesses string) *Reservation {
	r := table.Open(owner, start(), timeout)
	table.Declare(r, commitOf(accesses))
	return r
}

func takeAll(table *Table) (ids []uint64) {
	for id, ok := table.TakeReleased(); ok; id, ok = table.TakeReleased() {
		ids = append(ids, id)
	}
	return ids
}

func TestConflicts(t *testing.T) {
	for _, c := range []struct {
		older, younger string
		// Whether the younger one is blocked before a retry, at its commit, and at its commit if the older one is overtaken.
		retry, commit, overtaken bool
	}{
		{"r:a", "r:a", false, false, false},
		{"w:a", "w:a", false, false, false},
		{"r:a w:a", "r:b w:b", false, false, false},
		{"r:a", "w:a", true, true, true},
		{"c:a", "w:a", true, true, true},
		{"s:a-c", "w:b", true, true, true},
		{"s:a-", "w:z", true, true, true},
		{"s:a-c", "w:c", false, false, false},
		{"s:a-c", "s:a-c r:b", false, false, false},
		{"w:a", "r:a", true, false, true},
		{"w:a", "c:a", true, false, true},
		{"w:b", "s:a-c", true, false, true},
		{"w:c", "s:a-c", false, false, false},
	} {
		t.Run(c.older+" before "+c.younger, func(t *testing.T) {
			table := newTable()
			younger, older := declare(table, ownerOf(2), c.younger), declare(table, ownerOf(1), c.older)
			require.False(t, table.TakeRetryTurn(older).Found() || table.CommitBlocker(ownerOf(1), commitOf(c.older)).Found())
			require.Equal(t, c.retry, table.TakeRetryTurn(younger).Reservation == older)
			require.Equal(t, c.commit, table.CommitBlocker(ownerOf(2), commitOf(c.younger)).Found())
			table.SetOvertaken(older, true)
			require.Equal(t, c.overtaken, table.CommitBlocker(ownerOf(2), commitOf(c.younger)).Found())
		})
	}
}

func TestHandoverResumesOnlyTheNextWaiter(t *testing.T) {
	table, keys := newTable(), []string{"a"}
	var all []*Reservation
	for n := 1; n <= 4; n++ {
		r := table.Open(ownerOf(n), start(), timeout)
		table.AddRead(r, "a")
		if all = append(all, r); n > 1 {
			table.Wait(uint64(n), r, table.TakeTurn(r, keys), start())
		}
	}
	attempt := txn.Attempt{Number: 2}
	table.Suspend(all[0], attempt)
	require.Equal(t, []uint64{2}, takeAll(table))
	require.False(t, table.TakeTurn(all[1], keys).Found())

	table.Decide(txn.Attempt{Number: 1}, false)
	require.False(t, table.TakeTurn(all[1], keys).Found(), "that was an earlier attempt")
	table.Decide(attempt, false)
	require.Equal(t, Blocker{all[0], "a"}, table.TakeTurn(all[1], keys))

	table.Suspend(all[0], attempt)
	table.Decide(attempt, true)
	require.Nil(t, table.Get(ownerOf(1).ID))
	table.DropWait(4)
	table.ReleaseAll()
	require.Equal(t, []uint64{3}, takeAll(table))
}

func TestWriteIntentIsIndependentOfThePrediction(t *testing.T) {
	table, keys := newTable(), []string{"a"}
	open := func(n int, add func(*Reservation, string)) *Reservation {
		r := table.Open(ownerOf(n), start(), timeout)
		add(r, "a")
		return r
	}
	writer, first, second := open(1, table.AddWriteIntent), open(2, table.AddRead), open(3, table.AddRead)
	last := open(4, table.AddWriteIntent)
	table.Observe(nil, commitOf("r:a"))
	require.Same(t, writer, table.TakeTurn(first, keys).Reservation)
	require.Same(t, writer, table.TakeTurn(second, keys).Reservation)

	table.Declare(writer, commitOf("r:a w:a"))
	table.Observe(writer, commitOf("r:a w:a"))
	table.Release(writer)
	require.False(t, table.TakeTurn(second, keys).Found(), "readers still share their turn")
	require.Same(t, second, table.TakeTurn(last, keys).Reservation)
}

func TestKnownAndPredictedWrites(t *testing.T) {
	accesses := map[string]func(*Table, *Reservation){
		"reads":     func(table *Table, r *Reservation) { table.AddExpected(r, "a", false) },
		"writes":    func(table *Table, r *Reservation) { table.AddExpected(r, "a", true) },
		"predicted": func(table *Table, r *Reservation) { table.AddRead(r, "a") },
	}
	for pair, blocked := range map[[2]string]bool{
		{"reads", "reads"}: false, {"reads", "predicted"}: false, {"reads", "writes"}: true,
		{"predicted", "reads"}: true, {"predicted", "predicted"}: true, {"writes", "reads"}: true,
	} {
		table := newTable()
		older, younger := table.Open(ownerOf(1), start(), timeout), table.Open(ownerOf(2), start(), timeout)
		accesses[pair[0]](table, older)
		accesses[pair[1]](table, younger)
		require.Equal(t, blocked, table.TakeTurn(younger, []string{"a"}).Found(), pair)
	}
}

func TestAnonymousTransactionsDoNotBlockEachOther(t *testing.T) {
	table, older, younger := newTable(), ownerOf(1), ownerOf(2)
	older.Kind = Anonymous
	declare(table, older, "r:a w:a")
	require.True(t, table.CommitBlocker(younger, commitOf("w:a")).Found())
	younger.Kind = Anonymous
	require.False(t, table.CommitBlocker(younger, commitOf("w:a")).Found())
}

func TestInferredPriorityOutlivesItsReservation(t *testing.T) {
	table, inferred := newTable(), ownerOf(1)
	inferred.Kind = Inferred
	declare(table, inferred, "r:a")
	declare(table, ownerOf(2), "r:a")
	table.Expire(start().Add(timeout - 1))
	require.True(t, table.HasQueue("a"))
	table.Expire(start().Add(timeout))
	require.Equal(t, Stats{Reservations: 1, Bytes: reservationBytes, Expired: 2}, table.Stats())
	require.Equal(t, inferred.Priority, table.Get(inferred.ID).Priority())
	table.Expire(start().Add(time.Minute))
	require.True(t, table.Empty())
}

func TestOnlyWaitingExtendsTheHoldLimit(t *testing.T) {
	table := newTable()
	holder, waiter := declare(table, ownerOf(1), "r:a"), declare(table, ownerOf(2), "w:a")
	late := start().Add(time.Minute - 1)
	table.Wait(1, waiter, Blocker{holder, "a"}, late)
	table.Renew(holder, late, timeout)
	table.Renew(waiter, late, timeout)
	table.Expire(late.Add(1))
	require.Equal(t, []*Reservation{nil, waiter}, []*Reservation{table.Get(ownerOf(1).ID), table.Get(ownerOf(2).ID)})
}

func TestLimits(t *testing.T) {
	table := newTable()
	fill := func(n int, user string) int {
		owner, before := ownerOf(n), table.Stats()
		owner.User = user
		r := table.Open(owner, start(), timeout)
		for i := 0; r != nil && table.Stats().Refused == before.Refused; i++ {
			table.AddRead(r, fmt.Sprint(n, "/", i))
		}
		return table.Stats().Bytes - before.Bytes
	}
	require.InDelta(t, 1<<19, fill(1, "alice"), 200)
	require.Zero(t, fill(2, "alice"))
	require.InDelta(t, 1<<19, fill(3, ""), 400)
	require.Zero(t, fill(4, "bob"), "the total is exhausted")
	table.Release(table.Get(ownerOf(1).ID))
	require.InDelta(t, 1<<19, fill(5, "bob"), 400)
}

// Under random operations the table stays consistent, blockers are older than those they block, and no waiter misses the
// change that unblocks it.
func TestRandomOperations(t *testing.T) {
	for seed := range uint64(testutil.Size(30, 600)) {
		random, table, now := rand.New(rand.NewPCG(seed, 1)), New(Limits{Bytes: 100 << 10, UserBytes: 40 << 10, Hold: 5 * timeout}), start()
		waits := map[uint64]*Reservation{}
		for id := range uint64(400) {
			now = now.Add(timeout / 30)
			mutate(random, table, now)
			for _, released := range takeAll(table) {
				require.Contains(t, waits, released)
				delete(waits, released)
			}
			for id, r := range waits {
				if r != table.Get(r.owner.ID) {
					table.DropWait(id)
					delete(waits, id)
					continue
				}
				blocker := table.waiting[id]
				require.True(t, blocker == table.Get(blocker.owner.ID) && !blocker.suspended, "seed %d", seed)
			}
			if !table.Empty() {
				r := table.byExpiry[random.IntN(len(table.byExpiry))]
				blocker := table.TakeRetryTurn(r)
				require.Equal(t, slices.ContainsFunc(table.byExpiry, func(other *Reservation) bool { return blocks(other, r) }), blocker.Found(), "seed %d", seed)
				if blocker.Found() {
					require.True(t, blocks(blocker.Reservation, r), "seed %d", seed)
					table.Wait(id, r, blocker, now)
					waits[id] = r
				}
			}
		}
		table.ReleaseAll()
		require.Len(t, takeAll(table), len(waits))
		require.Equal(t, Stats{Expired: table.expired, Refused: table.refused}, table.Stats(), "seed %d", seed)
		require.Zero(t, len(table.userBytes)+len(table.prepared)+len(table.scanners)+len(table.overtaken)+len(table.reservations), "seed %d", seed)
	}
}

func mutate(random *rand.Rand, table *Table, now time.Time) {
	key := func() string { return string(rune('a' + random.IntN(5))) }
	owner := ownerOf(1 + random.IntN(8))
	owner.ID.Stream, owner.Kind = random.Uint64N(2), Kind(random.IntN(2))
	owner.User = fmt.Sprint(owner.ID.Stream)
	owner.Priority.Start += txn.Timestamp(random.IntN(20) / 19)
	attempt := txn.Attempt{ID: txn.TxnID{Sequence: owner.ID.Claim}, Number: 1}
	commit := commitOf(fmt.Sprintf("%c:%s w:%s", "rcs"[random.IntN(3)], key(), key()))
	switch r := table.Open(owner, now, timeout); {
	case r == nil:
	case random.IntN(50) == 0:
		table.ReleaseStream(owner.ID.Stream)
	default:
		[]func(){
			func() { table.AddRead(r, key()) },
			func() { table.AddRange(r, txn.Range{From: key()}) },
			func() { table.Declare(r, commit) },
			func() { table.Observe(r, commit) },
			func() { table.AddWriteIntent(r, key()) },
			func() { table.SetOvertaken(r, random.IntN(2) == 0) },
			func() { table.Suspend(r, attempt) },
			func() {
				table.Decide(txn.Attempt{ID: txn.TxnID{Sequence: random.Uint64N(8)}, Number: 1}, random.IntN(2) == 0)
			},
			func() { table.Release(r) },
			func() { table.Expire(now) },
		}[random.IntN(9)]()
	}
}

// blocks is the definition of a blocker, without the indexes.
func blocks(a, b *Reservation) bool {
	readsWriteOf := func(reader, writer *Reservation) bool {
		return slices.ContainsFunc(writer.queues, func(q *queue) bool {
			return q.accessOf(*q.entryOf(writer))&writes != 0 && (slices.Contains(reader.queues, q) && q.entryOf(reader).access&reads != 0 ||
				slices.ContainsFunc(reader.ranges, func(r txn.Range) bool { return r.Contains(q.key) }))
		})
	}
	isAhead := func(r *Reservation) bool { return !r.suspended && r.owner.Priority.Compare(b.owner.Priority) < 0 }
	exceedsDoubt := slices.ContainsFunc(b.queues, func(q *queue) bool {
		var ahead []*Reservation
		for _, e := range q.entries {
			if e.access&guessed != 0 && isAhead(e.reservation) && (e.inUse || e.reservation.awaited == q) {
				ahead = append(ahead, e.reservation)
			}
		}
		own := q.entryOf(b).access
		doubt := int(*q.doubts.of(own))
		return own&guessed != 0 && doubt > 0 && doubt < min(len(ahead), doubtMax) && slices.Contains(ahead, a)
	})
	return isAhead(a) && (readsWriteOf(a, b) || readsWriteOf(b, a) || exceedsDoubt)
}

func TestMoveKeepsKeysAndRanges(t *testing.T) {
	table := newTable()
	before := declare(table, ownerOf(1), "r:a w:a s:m-p")
	bytes := table.Stats().Bytes
	later := ownerOf(1)
	later.Priority.Start = 5
	table.Move(before, later, start(), timeout)
	require.Equal(t, bytes, table.Stats().Bytes)

	moved := table.Get(later.ID)
	require.False(t, table.CommitBlocker(ownerOf(9), commitOf("w:a")).Found(), "it has not had its turn")
	require.False(t, table.TakeRetryTurn(moved).Found())
	for _, write := range []string{"w:a", "w:n"} {
		require.False(t, table.CommitBlocker(ownerOf(3), commitOf(write)).Found(), write)
		require.Same(t, moved, table.CommitBlocker(ownerOf(9), commitOf(write)).Reservation, write)
	}
}
