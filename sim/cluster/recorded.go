package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/internal/spec"
	"github.com/viewline/viewline/txn"
)

// reads converts observations to reads. With atomic operations only the value identifies what was read, not its last
// writer.
func (r *checker) reads(seen []observation) []check.Read {
	reads := make([]check.Read, len(seen))
	for i := range seen {
		s := &seen[i]
		reads[i] = check.Read{OID: s.oid, Present: s.present, AnyVersion: true}
		if s.present && !s.keyOnly {
			reads[i].Bytes = new(s.bytes())
			if r.cluster.params.Changes == 0 {
				reads[i].Version, reads[i].AnyVersion = r.version(s.writer()), false
			}
		}
	}
	return reads
}

// history returns the committed transactions from the logs, with the reads that the callers observed and that the hooks
// reported.
func (r *checker) history() (recorded []check.Transaction) {
	c := r.cluster
	for _, a := range r.attempts {
		if a.committed == 0 || a.run == nil {
			continue
		}
		t := check.Transaction{
			Name: fmt.Sprintf("run %d", a.run.number), TS: a.TS, Start: a.run.start, End: a.run.end, Reads: r.reads(a.run.seen), Writes: a.writes,
		}
		r.addScans(&t, a.run.scans, false)
		r.addDeletedRanges(&t, a)
		hook, known := c.hookCommitted[a.Attempt]
		addHookReads(&t, hook.Reads, hook.Ranges)
		if known && !a.wrote(hook.Writes) {
			c.problem("a hook wrongly reported that %v wrote %v", a, hook.Writes)
		}
		for _, condition := range hook.Conditions {
			t.Reads = append(t.Reads, r.reads([]observation{{oid: condition.OID, present: condition.Present, value: string(condition.Value)}})...)
		}
		recorded = append(recorded, t)
		// A transaction's reads of its own writes must equal a snapshot right after it.
		after := check.Transaction{Name: fmt.Sprintf("after run %d", a.run.number), TS: a.TS, Snapshot: true, Reads: r.reads(a.run.after)}
		if r.addScans(&after, a.run.scans, true); len(after.Reads)+len(after.Ranges) > 0 {
			recorded = append(recorded, after)
		}
	}
	for i := range c.views {
		v := &c.views[i]
		t := check.Transaction{TS: v.timestamp, Snapshot: true, Start: v.start, End: v.end, Reads: r.reads(v.seen)}
		r.addScans(&t, v.scans, false)
		hook := c.hookViewed[v.timestamp]
		addHookReads(&t, hook.Reads, hook.Ranges)
		recorded = append(recorded, t)
	}
	return recorded
}

// wrote reports whether these are the attempt's writes, in key order.
func (a *attempt) wrote(writes []txn.WriteEntry) bool {
	slices.SortFunc(a.writes, func(a, b check.Write) int { return strings.Compare(a.OID, b.OID) })
	return slices.EqualFunc(a.writes, writes, func(logged check.Write, reported txn.WriteEntry) bool {
		return logged.OID == reported.OID && logged.Entry.Kind == reported.Kind && logged.Entry.Lasts == reported.Lasts && string(logged.Entry.Value) == string(reported.Value)
	})
}

// addDeletedRanges adds the ranges that a run deleted as reads: the run must have deleted exactly the keys that were
// present.
func (r *checker) addDeletedRanges(t *check.Transaction, a *attempt) {
	for _, within := range a.run.deletedRanges {
		var others []string
		for _, w := range a.writes {
			switch {
			case slices.Contains(a.run.own, w.OID):
				others = append(others, w.OID)
			case within.Contains(w.OID):
				t.Reads = append(t.Reads, check.Read{OID: w.OID, Present: true, AnyVersion: true})
			}
		}
		t.Ranges = append(t.Ranges, subtractKeys(within, others)...)
	}
}

// keyVersion is the state of a key from a timestamp on.
type keyVersion struct {
	from, expires txn.Timestamp // expires is forever without a TTL
	present       bool
	value         string
	writer        *check.Transaction // nil for the initial state
}

const forever = ^txn.Timestamp(0)

// versionsByKey returns the versions of each key in timestamp order.
func versionsByKey(recorded []check.Transaction) map[string][]keyVersion {
	var writers []*check.Transaction
	for i := range recorded {
		if len(recorded[i].Writes) > 0 {
			writers = append(writers, &recorded[i])
		}
	}
	slices.SortFunc(writers, func(a, b *check.Transaction) int { return cmp.Compare(a.TS, b.TS) })
	all := map[string][]keyVersion{}
	for _, t := range writers {
		for _, w := range t.Writes {
			if len(all[w.OID]) == 0 {
				all[w.OID] = []keyVersion{{expires: forever}}
			}
			before := all[w.OID][len(all[w.OID])-1]
			if before.expires <= t.TS {
				before.present, before.value = false, ""
			}
			below := observation{present: before.present, value: before.value}
			next := keyVersion{from: t.TS, expires: before.expires, writer: t}
			if !before.present || w.Entry.Kind == txn.Put {
				next.expires = cmp.Or(spec.Expiry(t.TS, w.Entry.Lasts), forever)
			}
			value, _ := spec.Apply(below.bytes(), w.Entry) // check.Strict reports one that does not fit
			if next.value, next.present = string(value), value != nil; !next.present {
				next.expires = forever
			}
			all[w.OID] = append(all[w.OID], next)
		}
	}
	return all
}

// checkLatestReads checks that each GetLatest returned a state that the key had during the call, and that is no older
// than any transaction acknowledged before the call.
func (r *checker) checkLatestReads(recorded []check.Transaction) {
	if len(r.cluster.latestReads) == 0 {
		return
	}
	all := versionsByKey(recorded)
	for i := range r.cluster.latestReads {
		l, low := &r.cluster.latestReads[i], txn.Timestamp(0)
		var last *check.Transaction
		for k := range recorded {
			if t := &recorded[k]; t.End != 0 && t.End < l.start && t.TS >= low && concerns(t, l.seen.oid) {
				low, last = t.TS, t
			}
		}
		versions := all[l.seen.oid]
		if len(versions) == 0 {
			versions = []keyVersion{{expires: forever}}
		}
		if earliest, latest := r.cluster.timestampsBetween(l.start, l.end); !l.fits(versions, low, earliest, latest) {
			r.cluster.problem("GetLatest of %s returned %v, which the key did not hold after %v", l.seen.oid, l.seen, last)
		}
	}
}

func concerns(t *check.Transaction, oid string) bool {
	return slices.ContainsFunc(t.Writes, func(w check.Write) bool { return w.OID == oid }) ||
		slices.ContainsFunc(t.Reads, func(r check.Read) bool { return r.OID == oid })
}

// fits reports whether the key had the observed state at some timestamp from low on, given the writes that had begun
// when the read ended. The read happened between the timestamps earliest and latest: a key that expires before earliest
// must be absent, and one that expires after latest must not have expired.
func (l *latestRead) fits(versions []keyVersion, low, earliest, latest txn.Timestamp) bool {
	for i, b := range versions {
		until := forever
		if i+1 < len(versions) {
			until = versions[i+1].from
		}
		switch {
		case b.writer != nil && b.writer.Start > l.end:
		case b.present && l.seen.present && b.value == l.seen.value && min(until, b.expires) > low && b.expires > earliest,
			!l.seen.present && (!b.present || b.expires < until && b.expires <= latest) && until > low:
			return true
		}
	}
	return false
}

// timestampsBetween returns the range of the timestamps that may be issued between two moments. They follow real time only if all
// clocks are correct, and to the millisecond.
func (c *cluster) timestampsBetween(start, end uint64) (earliest, latest txn.Timestamp) {
	if c.params.ClockOffset != 0 || c.params.ClockPPM != 0 {
		return 0, forever
	}
	at := func(moment uint64, slack time.Duration) txn.Timestamp {
		return txn.TimestampAt(uint64(c.operator.Now().Add(time.Duration(moment) - c.world.Now() + slack).UnixMilli()))
	}
	return at(start, -2*time.Millisecond), at(end, time.Millisecond)
}

// checkTime checks that the timestamp of each acknowledged update lies within its call, so that no key expires early or late.
func (c *cluster) checkTime() {
	for _, r := range c.runs {
		if r.ts == 0 || r.end == 0 {
			continue
		}
		if earliest, latest := c.timestampsBetween(r.call.runs[0].start, r.end); r.ts < earliest || r.ts > latest {
			c.problem("run %d has timestamp %d ms, but its call lasted from %d to %d", r.number, r.ts.Millis(), earliest.Millis(), latest.Millis())
		}
	}
}
