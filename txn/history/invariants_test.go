package history

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// check checks all invariants of a state. It is slow, and only for tests.
func check(t testing.TB, s *State) {
	t.Helper()
	checkLine(t, s)
	checkVersions(t, s)
	checkDecisions(t, s)
	checkStamps(t, &s.readStamps)
	require.LessOrEqual(t, s.versions.horizon, s.threshold)
	require.LessOrEqual(t, s.decisions.horizon, s.threshold)
	require.LessOrEqual(t, s.line.len(), s.options.PreparedMax)
	require.LessOrEqual(t, s.decisions.len(), s.options.DecisionsMax)
	require.Equal(t, !s.owned, s.slots == nil)
	require.Empty(t, s.departed)
}

func checkLine(t testing.TB, s *State) {
	t.Helper()
	counted := newLine(newObjectTable())
	s.line.eachMember(func(m *member) {
		counted.count(m.txn, load.plus)
		require.True(t, s.IsPrepared(m.txn.Attempt), "%v is on the line and not remembered", m.txn.Attempt)
		require.Greater(t, m.txn.TS, s.versions.horizon, "folded over a prepared transaction")
	})
	require.Equal(t, counted.all, s.line.all)
	require.Equal(t, counted.needing, s.line.needing)
	checkUsers(t, &s.line)
}

// checkUsers checks that the lists of the objects have all members of a line, in order, and nothing else.
func checkUsers(t testing.TB, l *line) {
	t.Helper()
	type list struct {
		oid   string
		reads bool
	}
	want, got := map[list][]*member{}, map[list][]*member{}
	if l.listed {
		l.eachMember(func(m *member) {
			for _, w := range m.txn.Writes {
				want[list{oid: w.OID}] = append(want[list{oid: w.OID}], m)
			}
			for _, r := range m.txn.Reads {
				want[list{oid: r.OID, reads: true}] = append(want[list{oid: r.OID, reads: true}], m)
			}
		})
	}
	for number, u := range l.objects.users {
		if u == nil {
			continue
		}
		require.False(t, u.none(), "it has no users")
		require.Equal(t, uint32(number), u.number)
		oid := l.objects.pages.at(u.number).oid
		require.Equal(t, u.number, l.objects.find(oid))
		if of := u.on(l.inFlight); len(of.writers) > 0 {
			got[list{oid: oid}] = of.writers
		}
		if of := u.on(l.inFlight); len(of.readers) > 0 {
			got[list{oid: oid, reads: true}] = of.readers
		}
	}
	require.Equal(t, want, got)
}

func checkVersions(t testing.TB, s *State) {
	t.Helper()
	count, bytes, values, names := 0, int64(0), int64(0), int64(0)
	recent, expiries := map[recentVersion]bool{}, []timed(nil)
	for _, list := range s.versions.recent {
		for _, v := range list {
			require.Equal(t, list[0].quarter(), v.quarter())
			recent[v] = true
		}
	}
	s.objects.order.Scan(func(n named) bool {
		o := s.objects.pages.at(n.number)
		require.Equal(t, n.oid, o.oid)
		require.Same(t, o, s.objects.get(o.oid))
		require.True(t, len(o.newest) > 0 || o.readBy > 0 && len(o.older) == 0, "%q is empty", o.oid)
		names += int64(len(o.oid))
		old, last, below := 0, txn.Timestamp(0), content{}
		for i := range len(o.older) + 1 {
			require.LessOrEqual(t, len(o.block(i)), blockVersions)
			require.True(t, len(o.older) == 0 || len(o.block(i)) > 0)
			for _, v := range o.block(i) {
				require.Greater(t, v.ts, last)
				last = v.ts
				count++
				values += v.size()
				if v.expiry() != 0 {
					expiries = append(expiries, timed{ts: v.expiry(), number: n.number})
				}
				write := v.write()
				below.value = slices.Clip(below.value)
				below = over(below, &write, s.options.Omit)
				require.Equal(t, below.print, v.content().print)
				require.Equal(t, string(below.value), string(v.value), "%q @%d", o.oid, v.ts)
				if v.ts > s.versions.horizon {
					listed := recentVersion{ts: v.ts, number: n.number, bytes: uint32(versionBytes(o.oid, &v))}
					require.True(t, recent[listed], "version %d of %q would never be folded", v.ts, o.oid)
					delete(recent, listed)
					bytes += versionBytes(o.oid, &v)
				} else {
					require.True(t, s.versions.isFolded(&v), "a tombstone below the horizon")
					old++
				}
				require.LessOrEqual(t, v.installed, s.applied)
			}
		}
		require.LessOrEqual(t, old, 1, "two versions below the horizon")
		return true
	})
	require.Empty(t, recent)
	slices.SortFunc(expiries, timed.compare)
	require.Equal(t, expiries, slices.Concat(s.versions.expiries.blocks...))
	require.Equal(t, count, s.versions.count)
	require.Equal(t, bytes, s.versions.bytes)
	require.Equal(t, values, s.versions.values)
	require.Equal(t, names, s.objects.names)
	require.Equal(t, s.objects.order.Len(), len(s.objects.numbers))
}

func (l *timeline) has(t timed) (found bool) {
	l.ascend(t.ts, func(other timed) bool {
		found = other == t
		return other.ts == t.ts && !found
	})
	return found
}

func checkDecisions(t testing.TB, s *State) {
	t.Helper()
	byTS, unended, prepared := 0, 0, 0
	d := &s.decisions
	records := slices.Collect(inOrder(&d.records))
	require.Len(t, records, len(d.numbers))
	for _, m := range records {
		place := timed{ts: m.ts, number: d.numbers[m.id]}
		require.Equal(t, place.number, m.self)
		require.True(t, m.number != 0 || m.prepared != nil, "nothing is remembered of %v", m.id)
		require.False(t, m.committed() && m.prepared != nil)
		if m.prepared != nil {
			prepared++
			require.Equal(t, m.id, m.prepared.txn.ID)
			require.NotEqual(t, m.number, m.prepared.txn.Number)
			_, ok := s.line.byTS.Get(entry{ts: m.prepared.txn.TS, member: m.prepared})
			require.True(t, ok, "%v is prepared and not on the line", m.prepared.txn.Attempt)
		}
		if m.number == 0 {
			continue
		}
		require.Contains(t, []txn.Status{txn.StatusCommitted, txn.StatusAborted}, m.status)
		require.True(t, m.ts > d.horizon || m.outlivesHorizon(d.omit), "%v should be forgotten", m.id)
		ok := d.byTS.has(place)
		require.Equal(t, m.ts > d.horizon, ok)
		ok = d.unended.has(place)
		require.Equal(t, m.outlivesHorizon(d.omit), ok)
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
}

func checkStamps(t testing.TB, table *stampTable) {
	t.Helper()
	stamps := 0
	for _, number := range table.objects.numbers {
		if o := table.objects.pages.at(number); o.readBy != 0 {
			require.Greater(t, o.readBy, table.low)
			require.True(t, table.byTS.has(timed{ts: o.readBy, number: number}))
			stamps++
		}
	}
	require.Equal(t, stamps, table.byTS.len())
	require.LessOrEqual(t, stamps, table.max)
}

// checkFront checks the invariants of a front.
func checkFront(t testing.TB, f *Primary) {
	t.Helper()
	checkStamps(t, &f.snapStamps)
	checkUsers(t, &f.inFlight)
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
