package cluster

import (
	"bytes"
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/spec"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// settled reports whether no transaction is in doubt, and the replicas of each group are equal.
func (c *cluster) settled() bool {
	if len(c.hosts) > 0 && !c.fleetSettled() {
		return false
	}
	for _, g := range c.groups[1:] {
		applied := uint64(0)
		for i, n := range g.nodes {
			if n.shard == nil {
				return false
			}
			status := n.describe(false)
			shard := counters.OfShard(status.GetCounters())
			if shard.Prepared+shard.Unended > 0 || i > 0 && status.GetApplied() != applied {
				return false
			}
			applied = status.GetApplied()
		}
	}
	for _, g := range c.groups[1:] {
		if len(g.nodes) == 0 {
			continue
		}
		first := g.nodes[0].describe(true)
		for _, n := range g.nodes {
			if status := n.replica.Status(); status.Applied != status.Op {
				return false
			}
			status := n.describe(true)
			if !bytes.Equal(status.GetStateHash(), first.GetStateHash()) {
				c.problem("the replicas of shard %d differ", g.id)
				return true
			}
		}
	}
	return true
}

func (n *node) describe(stateHash bool) *pb.ReplicaStatus {
	status := &pb.ReplicaStatus{Counters: n.counters}
	n.shard.Describe(status, stateHash)
	n.counters = status.Counters
	return status
}

// attempt is the state of one attempt according to the logs. The masks have a bit for each shard.
type attempt struct {
	txn.Attempt
	run          *run
	participants uint8
	prepared     uint8
	committed    uint8
	aborted      uint8
	installed    uint8 // by an operation that had an effect
	logged       uint8 // its validation had an effect
	hasStalled   bool  // it was aborted while it waited for a dependency
	readOnly     bool  // at one of several shards
	writes       []check.Write
}

// checker reconstructs the history from the logs of all shards, and compares it with what the clients observed.
type checker struct {
	cluster  *cluster
	attempts []*attempt
	known    map[txn.Attempt]*attempt
	// committed maps each committed run to its attempt.
	committed map[*run]*attempt
}

// checkHistory runs all final checks and records the problems that they find.
func (c *cluster) checkHistory() {
	r := &checker{cluster: c, known: map[txn.Attempt]*attempt{}, committed: map[*run]*attempt{}}
	for _, g := range c.groups[1:] {
		r.replay(g)
	}
	r.checkAttempts()
	r.addReadOnlyRuns()
	r.checkCalls()
	r.checkInquiries()
	c.checkTime()
	recorded := r.history()
	if err := check.Strict(recorded); err != nil {
		c.problem("%v", err)
	}
	if c.random.Below(8) == 0 {
		if err := check.Graph(recorded); err != nil {
			c.problem("%v", err)
		}
	}
	r.checkRuns(recorded)
	r.checkLatestReads(recorded)
	r.checkRacingReads(recorded)
	r.checkWatchers(recorded)
	r.checkStamps()
}

// findLastEntry returns the op-number and hash of the last entry on the disks of a group.
func (c *cluster) findLastEntry(g *group) *core.Entry {
	last := &core.Entry{}
	for _, n := range g.nodes { // one replica may still be writing the last entries
		loaded, err := n.memory.Load()
		if err != nil {
			c.problem("the disk of %s: %v", n.machine.Name(), err)
			continue
		}
		if loaded.Checkpoint.Op > last.Op {
			last.Op, last.Hash = loaded.Checkpoint.Op, loaded.Checkpoint.Hash
		}
		if count := len(loaded.Entries); count > 0 && loaded.Entries[count-1].Op > last.Op {
			*last = loaded.Entries[count-1]
		}
	}
	return last
}

// replay applies a shard's log to a fresh state machine and records the results.
func (chk *checker) replay(g *group) {
	c := chk.cluster
	last := cmp.Or(g.lastEntry, c.findLastEntry(g))
	log := g.log(last.Op, last.Hash)
	if log == nil {
		c.problem("the log of shard %d has a broken hash chain", g.id)
		return
	}
	state, err := history.New(omit.In(c.params.Omit, history.Options{
		Shard: txn.ShardID(g.id), SlotOf: placement.Slot,
		ReadStampsMax: c.params.ReadStampsMax, PreparedMax: c.params.PreparedMax, DecisionsMax: c.params.DecisionsMax,
	}))
	if err != nil {
		panic(err) // a bug of the simulator
	}
	var rising [4]txn.Timestamp
	for _, e := range log {
		if e.Kind != core.EntryOperation {
			continue
		}
		operation, err := shardserver.DecodeOperation(e.Payload)
		if err != nil {
			c.problem("operation %d of shard %d: %v", e.Op, g.id, err)
			continue
		}
		phase := state.Move().Phase
		result := state.Apply(txn.OpNumber(e.Op), operation)
		c.moves.count(operation, phase, state)
		chk.applied(g.mask(), operation, result)
		chk.noteLosses(g, operation, &result)
		c.chains.count(operation, &result, state)
		chk.checkMonotonic(g, &rising, state)
	}
	if breaks := state.Counters().InvariantBreaks; breaks > 0 {
		c.problem("shard %d counts %d broken invariants", g.id, breaks)
	}
	c.checkSlots(g.id, state)
	chk.compare(g, state)
}

// compare checks that each replica, which may have started from a checkpoint, has the state that the whole log
// produces.
func (chk *checker) compare(g *group, state *history.State) {
	c := chk.cluster
	hash := state.Hash()
	for _, n := range g.nodes {
		status := n.describe(true)
		if status.GetApplied() != uint64(state.Applied()) || !bytes.Equal(status.GetStateHash(), hash[:]) {
			c.problem("the state of %s does not match its log", n.machine.Name())
		}
		shard := counters.OfShard(status.GetCounters())
		c.covered[EventWait] += shard.Waits
		c.covered[EventFull] += shard.Overloads
		c.covered[EventWrongShard] += shard.WrongShard
		c.covered[EventSnapshotTooOld] += shard.SnapshotsTooOld
		c.covered[EventFinishedCommitted] += shard.TerminatedCommits
		c.covered[EventFinishedAborted] += shard.TerminatedAborts
	}
}

// checkMonotonic checks that the floor, the threshold and the horizons never decrease.
func (chk *checker) checkMonotonic(g *group, last *[4]txn.Timestamp, state *history.State) {
	now := [...]txn.Timestamp{state.Floor(), state.Threshold(), state.VersionHorizon(), state.RecordHorizon()}
	for i, name := range [...]string{"floor", "threshold", "version horizon", "record horizon"} {
		if now[i] < last[i] {
			chk.cluster.problem("the %s of shard %d decreases from %d to %d", name, g.id, last[i], now[i])
		}
	}
	*last = now
}

// count counts the effect of one operation.
func (c *Chains) count(operation history.Operation, result *history.Result, state *history.State) {
	if !result.TookEffect {
		return
	}
	c.Cascaded += uint64(len(result.Cascaded))
	switch operation.(type) {
	case history.PrepareTxn:
		if result.Verdict.Status == txn.StatusUnknown {
			c.Dependents++
		}
	case history.AbortDependent:
		c.TimedOut++
	case history.BeginTerm:
		c.Inherited += uint64(state.Counters().Dependents)
	}
}

// decodeOperation decodes an entry of a shard's log, or returns nil.
func decodeOperation(encoded []byte) history.Operation {
	operation, err := shardserver.DecodeOperation(encoded)
	if err != nil {
		return nil
	}
	return operation
}

// applied records the result of one operation.
func (chk *checker) applied(shard uint8, operation history.Operation, result history.Result) {
	installs := false
	switch o := operation.(type) {
	case history.CommitMany:
		chk.cluster.covered[EventCommitMany]++
		for i, attempt := range o.Attempts {
			chk.applied(shard, history.CommitTxn{Attempt: attempt}, result.Each[i])
		}
		return
	case history.PrepareTxn:
		chk.sent(o.Txn)
	case history.CommitOnePhase:
		chk.sent(o.Txn)
		installs = true
	case history.CommitTxn:
		installs = true
	case history.Fence:
		if result.TookEffect && chk.known[result.Verdict.Attempt] == nil {
			chk.cluster.covered[EventFence]++
		}
	}
	for _, attempt := range result.Cascaded {
		chk.known[attempt].aborted |= shard
	}
	a := chk.known[result.Verdict.Attempt]
	if a == nil {
		return
	}
	switch result.Verdict.Status {
	case txn.StatusPrepared:
		a.prepared |= shard
	case txn.StatusCommitted:
		a.committed |= shard
		if installs && result.TookEffect {
			if a.installed&shard != 0 {
				chk.cluster.problem("%v is installed twice", a)
			}
			a.installed |= shard
		}
	case txn.StatusAborted:
		a.aborted |= shard
	case txn.StatusUnknown, txn.StatusRefused, txn.StatusForgotten:
	}
}

// sent records one participant's part of an attempt.
func (chk *checker) sent(t *txn.Transaction) {
	a := chk.known[t.Attempt]
	if a == nil {
		a = &attempt{Attempt: t.Attempt}
		chk.known[t.Attempt] = a
		chk.attempts = append(chk.attempts, a)
	}
	for _, shard := range t.Participants {
		a.participants |= 1 << (shard - 1)
	}
	a.readOnly = a.readOnly || len(t.Writes) == 0
	for _, write := range check.WritesOf(t.Writes) {
		if !a.hasLogged(write.OID) {
			a.writes = append(a.writes, write)
		}
	}
	for _, write := range slices.Concat(t.Writes, chk.cluster.requested.of(t.Attempt)) {
		written := observation{oid: write.OID, value: string(write.Value)}
		if number := written.writer(); number > 0 {
			a.run = chk.cluster.runs[number-1]
		}
	}
}

func (chk *checker) checkAttempts() {
	c := chk.cluster
	for _, a := range chk.attempts {
		switch {
		case a.committed != 0 && a.aborted != 0:
			c.problem("%v is committed at shards %b and aborted at shards %b", a, a.committed, a.aborted)
		case a.committed != 0 && a.committed != a.participants:
			c.problem("%v is committed at shards %b of %b", a, a.committed, a.participants)
		case a.committed != 0 && a.installed != a.participants:
			c.problem("%v is installed at shards %b of %b", a, a.installed, a.participants)
		}
		if a.committed != 0 && bits.OnesCount8(a.participants) > 1 {
			c.covered[EventSeveralShards]++
		}
		if a.committed == 0 {
			continue
		}
		if a.Number > 1 {
			c.covered[EventAnotherAttempt]++
		}
		if a.readOnly {
			c.covered[EventReadOnlyShard]++
		}
		if slices.ContainsFunc(a.writes, func(w check.Write) bool { return w.Delete }) {
			c.covered[EventDelete]++
		}
		if slices.ContainsFunc(a.writes, func(w check.Write) bool { return w.Entry.Kind > txn.Delete }) {
			c.covered[EventChange]++
		}
		if len(a.writes)+len(c.requested.of(a.Attempt)) == 0 { // see addReadOnlyRuns
			continue
		}
		if a.run == nil {
			c.problem("%v is committed, but no client sent it", a)
		} else if other := chk.committed[a.run]; other != nil {
			c.problem("%v and %v of run %d both committed", other, a, a.run.number)
		}
		chk.committed[a.run] = a
	}
}

// addReadOnlyRuns adds the commits without writes, which only old log formats record.
func (chk *checker) addReadOnlyRuns() {
	c := chk.cluster
	reported := map[txn.Timestamp]txn.Attempt{}
	for attempt := range c.hookCommitted {
		reported[attempt.TS] = attempt
	}
	for _, r := range c.runs {
		if r.isReadOnly && r.call.reported == outcomeUnknown {
			c.problem("run %d has no writes, but an unknown outcome", r.number)
		}
		if id, found := reported[r.ts]; found && r.isReadOnly {
			chk.committed[r] = &attempt{Attempt: id, run: r, committed: 1}
			chk.attempts = append(chk.attempts, chk.committed[r])
			c.covered[EventReadOnlyUpdate]++
		}
	}
}

// checkCalls checks that every reported outcome is true, and that no update took effect twice.
func (chk *checker) checkCalls() {
	c := chk.cluster
	for i, u := range c.calls {
		var last *attempt
		for at, run := range u.runs {
			a := chk.committed[run]
			if a != nil && at < len(u.runs)-1 {
				c.problem("update %d was retried, but %v is committed", i, a)
			}
			last = a
		}
		switch {
		case u.reported == outcomeCommitted && last == nil:
			c.problem("update %d was reported as committed, but is not", i)
		case u.reported == outcomeAborted && last != nil:
			c.problem("update %d was reported as aborted, but %v is committed", i, last)
		case u.decided && u.committed && last == nil:
			c.problem("Outcome reported update %d as committed, but it is not", i)
		case u.decided && !u.committed && last != nil:
			c.problem("Outcome reported update %d as aborted, but %v is committed", i, last)
		}
	}
}

// checkInquiries checks the results of Outcome calls for other callers' transactions.
func (chk *checker) checkInquiries() {
	committed := map[txn.TxnID]bool{}
	for _, a := range chk.attempts {
		committed[a.ID] = committed[a.ID] || a.committed != 0
	}
	for _, i := range chk.cluster.inquiries {
		if committed[i.attempt.ID] != i.committed {
			chk.cluster.problem("Outcome of %v wrongly reported committed: %t", i.attempt, i.committed)
		}
	}
}

// version returns the timestamp at which a run committed; 0 if it did not.
func (chk *checker) version(writer int) txn.Timestamp {
	if writer < 1 || writer > len(chk.cluster.runs) {
		return 0
	}
	if a := chk.committed[chk.cluster.runs[writer-1]]; a != nil {
		return a.TS
	}
	return 0
}

// reads converts observations to reads. With atomic operations only the value identifies what was read, not its last
// writer.
func (chk *checker) reads(seen []observation) []check.Read {
	reads := make([]check.Read, len(seen))
	for i := range seen {
		s := &seen[i]
		reads[i] = check.Read{OID: s.oid, Present: s.present, AnyVersion: true}
		if s.present && !s.keyOnly {
			reads[i].Bytes = new(s.bytes())
			if chk.cluster.params.Changes == 0 {
				reads[i].Version, reads[i].AnyVersion = chk.version(s.writer()), false
			}
		}
	}
	return reads
}

// history returns the committed transactions from the logs, with the reads that the callers observed and that the hooks
// reported.
func (chk *checker) history() (recorded []check.Transaction) {
	c := chk.cluster
	for _, a := range chk.attempts {
		if a.committed == 0 || a.run == nil {
			continue
		}
		t := check.Transaction{
			Name: fmt.Sprintf("run %d", a.run.number), TS: a.TS, Start: a.run.start, End: a.run.end, Reads: chk.reads(a.run.seen), Writes: a.writes,
		}
		t.Reads = append(t.Reads, chk.idleReads(a)...)
		a.restoreBounds()
		chk.addScans(&t, a.run.scans, false)
		chk.addDeletedRanges(&t, a)
		hook, known := c.hookCommitted[a.Attempt]
		addHookReads(&t, hook.Reads, hook.Ranges)
		if known && !a.wrote(hook.Writes) {
			c.problem("a hook wrongly reported that %v wrote %v", a, hook.Writes)
		}
		for _, condition := range hook.Conditions {
			t.Reads = append(t.Reads, chk.reads([]observation{{oid: condition.OID, present: condition.Present, value: string(condition.Value)}})...)
		}
		recorded = append(recorded, t)
		// A transaction's reads of its own writes must equal a snapshot right after it.
		after := check.Transaction{Name: fmt.Sprintf("after run %d", a.run.number), TS: a.TS, Snapshot: true, Reads: chk.reads(a.run.after)}
		chk.addScans(&after, a.run.scans, true)
		if len(after.Reads)+len(after.Ranges) > 0 {
			recorded = append(recorded, after)
		}
	}
	for i := range c.views {
		v := &c.views[i]
		t := check.Transaction{TS: v.timestamp, Snapshot: true, Start: v.start, End: v.end, Reads: chk.reads(v.seen)}
		chk.addScans(&t, v.scans, false)
		hook := c.hookViewed[v.timestamp]
		addHookReads(&t, hook.Reads, hook.Ranges)
		recorded = append(recorded, t)
	}
	return append(recorded, chk.consistentRuns()...)
}

// consistentRuns returns the reads of every run with consistent reads, whether or not it has committed.
func (chk *checker) consistentRuns() (recorded []check.Transaction) {
	for _, r := range chk.cluster.runs {
		if r.snapshot == 0 {
			continue
		}
		t := check.Transaction{
			Name: fmt.Sprintf("of run %d", r.number), TS: r.snapshot, Snapshot: true,
			Start: r.start, Reads: chk.reads(r.seen),
		}
		chk.addScans(&t, r.scans, false)
		hook := chk.cluster.hookViewed[r.snapshot]
		addHookReads(&t, hook.Reads, hook.Ranges)
		recorded = append(recorded, t)
	}
	return recorded
}

// restoreBounds gives the attempt's bounded adds their bounds, which the log lacks. The replay then checks them.
func (a *attempt) restoreBounds() {
	for i, w := range a.writes {
		if slices.Contains(a.run.bounded, w.OID) {
			entry := *w.Entry
			entry.Bounds = &txn.Bounds{Lower: -boundMost, Upper: boundMost}
			a.writes[i].Entry = &entry
		}
	}
}

// wrote reports whether these are the attempt's writes, in key order. It ignores those that may have been idle.
func (a *attempt) wrote(writes []txn.WriteEntry) bool {
	writes = slices.DeleteFunc(slices.Clone(writes), func(w txn.WriteEntry) bool {
		return (w.Kind == txn.Delete || w.Kind == txn.SetIfAbsent) && !a.hasLogged(w.OID)
	})
	slices.SortFunc(a.writes, func(a, b check.Write) int { return strings.Compare(a.OID, b.OID) })
	return slices.EqualFunc(a.writes, writes, func(logged check.Write, reported txn.WriteEntry) bool {
		return logged.OID == reported.OID && logged.Entry.Kind == reported.Kind && logged.Entry.Lasts == reported.Lasts && string(logged.Entry.Value) == string(reported.Value)
	})
}

// addDeletedRanges adds the ranges that a run deleted as reads: the run must have deleted exactly the keys that were
// present.
func (chk *checker) addDeletedRanges(t *check.Transaction, a *attempt) {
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
func (chk *checker) checkLatestReads(recorded []check.Transaction) {
	if len(chk.cluster.latestReads) == 0 {
		return
	}
	all := versionsByKey(recorded)
	for i := range chk.cluster.latestReads {
		l, low := &chk.cluster.latestReads[i], txn.Timestamp(0)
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
		if earliest, latest := chk.cluster.timestampsBetween(l.start, l.end); !l.fits(versions, low, earliest, latest) {
			chk.cluster.problem("GetLatest of %s returned %v, which the key did not hold after %v", l.seen.oid, l.seen, last)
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
		case b.present && l.seen.allows(true, b.value) && min(until, b.expires) > low && b.expires > earliest,
			l.seen.allows(false, "") && (!b.present || b.expires < until && b.expires <= latest) && until > low:
			return true
		}
	}
	return false
}

// timestampsBetween returns the range of the timestamps that may be issued between two moments. They follow real time only if all
// clocks are correct, and to the millisecond. They may be behind by the time for which clocks have stood still.
func (c *cluster) timestampsBetween(start, end uint64) (earliest, latest txn.Timestamp) {
	if c.params.ClockOffset != 0 || c.params.ClockPPM != 0 {
		return 0, forever
	}
	at := func(moment uint64, slack time.Duration) txn.Timestamp {
		return txn.TimestampAt(uint64(c.operator.Now().Add(time.Duration(moment) - c.world.Now() + slack).UnixMilli()))
	}
	return at(start, -2*time.Millisecond-c.suspended), at(end, time.Millisecond)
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
