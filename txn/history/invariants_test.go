package history

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// withoutHelper ignores Helper, which every assertion calls, and which takes longer than most. A failure still shows
// its stack.
type withoutHelper struct{ testing.TB }

func (withoutHelper) Helper() {}

// check checks all invariants of a state. It is slow, and only for tests.
func check(t testing.TB, s *State) {
	t = withoutHelper{t}
	checkLine(t, s)
	checkVersions(t, s)
	checkDecisions(t, s)
	checkReadTimestamps(t, &s.keyReads)
	require.LessOrEqual(t, s.versions.horizon, s.threshold)
	require.LessOrEqual(t, s.records.horizon, s.threshold)
	require.LessOrEqual(t, s.line.len(), s.options.PreparedMax)
	require.LessOrEqual(t, s.records.len(), s.DecisionsMax())
	require.True(t, s.hasSlots || s.slots == nil)
	require.Empty(t, s.leftLine)
}

func checkLine(t testing.TB, s *State) {
	t.Helper()
	var total usage
	byParticipant := map[txn.ShardID]usage{}
	s.line.each(func(pending *pendingTxn) {
		total = total.plus(usageOf(pending.txn))
		for _, shard := range pending.txn.Participants {
			byParticipant[shard] = byParticipant[shard].plus(usageOf(pending.txn))
		}
		require.True(t, s.IsPrepared(pending.txn.Attempt),
			"%v is on the history line but has no record", pending.txn.Attempt)
		require.Greater(t, pending.txn.TS, s.versions.horizon, "compacted over a prepared transaction")
	})
	require.Equal(t, total, s.line.total)
	require.Len(t, s.line.byParticipant, len(byParticipant))
	for shard, used := range byParticipant {
		require.Equal(t, used, s.line.byParticipant.of(shard), "shard %d", shard)
	}
	checkAccessLists(t, &s.line)
}

// checkAccessLists checks that the index by key has exactly the transactions of a line, in order.
func checkAccessLists(t testing.TB, l *line) {
	t.Helper()
	type list struct {
		oid   string
		reads bool
	}
	want, got := map[list][]*pendingTxn{}, map[list][]*pendingTxn{}
	if l.indexed {
		l.each(func(pending *pendingTxn) {
			for _, w := range pending.txn.Writes {
				want[list{oid: w.OID}] = append(want[list{oid: w.OID}], pending)
			}
			for _, r := range pending.txn.Reads {
				want[list{oid: r.OID, reads: true}] = append(want[list{oid: r.OID, reads: true}], pending)
			}
		})
	}
	for number, a := range l.objects.access {
		if a == nil {
			continue
		}
		require.False(t, a.isEmpty(), "it has no users")
		require.Equal(t, uint32(number), a.number)
		oid := l.objects.at(a.number).oid
		require.Equal(t, a.number, l.objects.find(oid))
		if of := a.listsOf(l.inFlight); len(of.writers) > 0 {
			got[list{oid: oid}] = of.writers
		}
		if of := a.listsOf(l.inFlight); len(of.readers) > 0 {
			got[list{oid: oid, reads: true}] = of.readers
		}
	}
	require.Equal(t, want, got)
}

// numbersOf returns the number of each key of a table.
func numbersOf(table *objectTable) map[string]uint32 {
	numbers := map[string]uint32{}
	for number := range uint32(len(table.all) * pageItems) {
		if oid := table.at(number).oid; oid != "" {
			numbers[oid] = table.find(oid)
		}
	}
	return numbers
}

func checkVersions(t testing.TB, s *State) {
	t.Helper()
	count, bytes, values, names, compacted := 0, int64(0), int64(0), int64(0), int64(0)
	recent, expiries := map[recentVersion]bool{}, []timeEntry(nil)
	for _, list := range s.versions.recent {
		for _, v := range list {
			require.Equal(t, list[0].bucket(), v.bucket())
			recent[v] = true
		}
	}
	ordered, previous := 0, ""
	checkLeaves(t, s.objects)
	keyWalk{objects: s.objects}.each(func(o *object) bool {
		number := s.objects.find(o.oid)
		require.Less(t, previous, o.oid)
		ordered, previous = ordered+1, o.oid
		require.Same(t, o, s.objects.get(o.oid))
		require.True(t, o.hasVersions() || o.readTS > 0 && len(o.old.newest) == 0, "%q is empty", o.oid)
		names += int64(len(o.oid))
		old, last, below := 0, txn.Timestamp(0), keyState{}
		for v := range s.versions.ascend(o, 0, latest) {
			require.Greater(t, v.ts, last)
			last = v.ts
			count++
			values += v.size()
			if v.expiry() != 0 {
				expiries = append(expiries, timeEntry{ts: v.expiry(), number: number})
			}
			write := v.write()
			below.value = slices.Clip(below.value)
			below = applyWrite(below, &write)
			require.Equal(t, below.fingerprint, v.state().fingerprint)
			require.Equal(t, string(below.value), string(v.value), "%q @%d", o.oid, v.ts)
			if v.ts > s.versions.horizon {
				listed := recentVersion{ts: v.ts, number: number, bytes: uint32(versionBytes(o.oid, &v))}
				require.True(t, recent[listed], "version %d of %q would never be compacted", v.ts, o.oid)
				delete(recent, listed)
				bytes += versionBytes(o.oid, &v)
			} else {
				require.True(t, s.versions.isCompacted(&v), "a tombstone below the horizon")
				old++
				compacted += fileBytes(o.oid, &v)
			}
			require.LessOrEqual(t, v.installed, s.applied)
		}
		require.LessOrEqual(t, old, 1, "two versions below the horizon")
		return true
	})
	require.Empty(t, recent)
	checkArchive(t, s)
	var live, liveKeys, logicalBytes int64
	for _, number := range numbersOf(s.objects) {
		live += s.versions.liveBytesOf(s.objects.at(number))
		liveKeys += min(s.versions.liveBytesOf(s.objects.at(number)), 1)
		if o := s.objects.at(number); s.versions.liveBytesOf(o) > 0 {
			logicalBytes += int64(len(o.oid) + len(o.current.value))
		}
	}
	require.Equal(t, live, s.DataBytes())
	require.Equal(t, logicalBytes, s.versions.logicalBytes)
	slices.SortFunc(expiries, timeEntry.compare)
	require.Equal(t, expiries, slices.Concat(s.versions.expiries.blocks...))
	require.Equal(t, count, s.versions.count)
	require.Equal(t, bytes, s.versions.recentBytes)
	require.Equal(t, values, s.versions.valueBytes)
	require.Equal(t, compacted, s.versions.compactedBytes)
	require.Equal(t, liveKeys, s.versions.liveKeys)
	require.Equal(t, names, s.objects.keyBytes)
	require.Equal(t, ordered, s.objects.numbers.Len())
}

func checkArchive(t testing.TB, s *State) {
	t.Helper()
	archived := 0
	keyWalk{objects: s.objects}.each(func(o *object) bool {
		for i := range len(o.old.older()) + 1 {
			require.LessOrEqual(t, len(o.old.block(i)), blockVersions)
			require.True(t, len(o.old.older()) == 0 || len(o.old.block(i)) > 0)
			archived += len(o.old.block(i))
		}
		return true
	})
	for _, page := range s.versions.chunks.all {
		for _, chunk := range page.items {
			archived -= chunk.live
		}
	}
	require.Equal(t, archived, s.versions.boxes.used, "the archive has exactly the overwritten versions")
}

func (index *timeIndex) has(t timeEntry) (found bool) {
	index.ascend(t.ts, func(other timeEntry) bool {
		found = other == t
		return other.ts == t.ts && !found
	})
	return found
}

func checkDecisions(t testing.TB, s *State) {
	t.Helper()
	byTS, unended, prepared := 0, 0, 0
	d := &s.records
	records := slices.Collect(recordsByID(&d.entries))
	require.Len(t, records, d.numbers.Len())
	for _, m := range records {
		place := timeEntry{ts: m.ts, number: d.find(m.id)}
		require.Equal(t, place.number, m.index)
		require.True(t, m.number != 0 || m.prepared != nil, "%v has no record", m.id)
		require.False(t, m.committed() && m.prepared != nil)
		if m.prepared != nil {
			prepared++
			require.Equal(t, m.id, m.prepared.txn.ID)
			require.NotEqual(t, m.number, m.prepared.txn.Number)
			_, ok := opaque.Unwrap(s.line.byTS).Get(lineEntry{ts: m.prepared.txn.TS, pending: m.prepared})
			require.True(t, ok, "%v is prepared and not on the history line", m.prepared.txn.Attempt)
		}
		if m.number == 0 {
			continue
		}
		require.Contains(t, []txn.Status{txn.StatusCommitted, txn.StatusAborted}, m.status)
		require.True(t, m.ts > d.horizon || m.awaitsEnd(), "%v should be forgotten", m.id)
		ok := d.byTS.has(place)
		require.Equal(t, m.ts > d.horizon, ok)
		ok = d.unended.has(place)
		require.Equal(t, m.awaitsEnd(), ok)
		if m.ts > d.horizon {
			byTS++
		}
		if ok {
			unended++
		}
	}
	require.Equal(t, prepared, s.line.len())
	require.Equal(t, byTS, d.byTS.len())
	require.Equal(t, unended, d.unended.len())
	checkSealed(t, d)
}

func checkReadTimestamps(t testing.TB, table *keyReadTimestamps) {
	t.Helper()
	timestamps := 0
	for _, number := range numbersOf(table.objects) {
		if o := table.objects.at(number); o.readTS != 0 {
			require.Greater(t, o.readTS, table.lowWater)
			require.True(t, table.byTS.has(timeEntry{ts: o.readTS, number: number}))
			timestamps++
		}
	}
	require.Equal(t, timestamps, table.byTS.len())
	require.LessOrEqual(t, timestamps, table.max)
}

// checkPrimary checks the invariants of a primary.
func checkPrimary(t testing.TB, f *Primary) {
	t = withoutHelper{t}
	checkReadTimestamps(t, &f.keyReads)
	checkAccessLists(t, &f.inFlight)
	copies, listed := 0, 0
	for attempt, members := range f.copies {
		require.NotEmpty(t, members, "%v", attempt)
		copies += len(members)
	}
	require.Equal(t, copies, f.inFlight.len())
	require.LessOrEqual(t, copies, f.options.InFlightMax)
	for blocker, waiters := range f.waits.byBlocker {
		require.True(t, f.IsUndecided(blocker), "%v is decided, and %d wait for it", blocker, len(waiters))
		require.NotEmpty(t, waiters)
		for id, w := range waiters {
			listed++
			require.Same(t, w, f.waits.byID[id])
			require.False(t, w.released)
		}
	}
	require.Len(t, f.waits.byID, listed+len(f.waits.released))
	require.LessOrEqual(t, len(f.waits.byID), f.options.WaitsMax)
}
