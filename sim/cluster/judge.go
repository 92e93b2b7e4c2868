package cluster

import (
	"bytes"
	"cmp"
	"math/bits"
	"slices"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/internal/placement"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// settled reports whether no transaction is in doubt, and the replicas of each group are equal.
func (c *cluster) settled() bool {
	for _, g := range c.groups[1:] {
		applied := uint64(0)
		for i, n := range g.nodes {
			if n.shard == nil {
				return false
			}
			status := n.describe(false)
			if status.GetCounters()["prepared"]+status.GetCounters()["unended"] > 0 || i > 0 && status.GetApplied() != applied {
				return false
			}
			applied = status.GetApplied()
		}
	}
	for _, g := range c.groups[1:] {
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
	r.checkLatestReads(recorded)
	r.checkWatchers(recorded)
}

// replay applies a shard's log to a fresh state machine and records the results.
func (r *checker) replay(g *group) {
	c := r.cluster
	var last core.OpNumber
	var hash core.Hash
	for _, n := range g.nodes { // one replica may still be writing the last entries
		loaded, err := n.memory.Load()
		if err != nil {
			c.problem("the disk of %s: %v", n.machine.Name(), err)
			return
		}
		if loaded.Checkpoint.Op > last {
			last, hash = loaded.Checkpoint.Op, loaded.Checkpoint.Hash
		}
		if count := len(loaded.Entries); count > 0 && loaded.Entries[count-1].Op > last {
			last, hash = loaded.Entries[count-1].Op, loaded.Entries[count-1].Hash
		}
	}
	log := g.log(last, hash)
	if log == nil {
		c.problem("the log of shard %d has a broken hash chain", g.id)
		return
	}
	state, err := history.New(history.Options{
		Shard: txn.ShardID(g.id), SlotOf: placement.Slot, Omit: c.params.Omitted.History,
		ReadStampsMax: c.params.ReadStampsMax, PreparedMax: c.params.PreparedMax, DecisionsMax: c.params.DecisionsMax,
	})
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
		r.applied(uint8(1)<<(g.id-1), operation, state.Apply(txn.OpNumber(e.Op), operation))
		r.checkMonotonic(g, &rising, state)
	}
	if breaks := state.Counters().InvariantBreaks; breaks > 0 {
		c.problem("shard %d counts %d broken invariants", g.id, breaks)
	}
	r.compare(g, state)
}

// compare checks that each replica, which may have started from a checkpoint, has the state that the whole log
// produces.
func (r *checker) compare(g *group, state *history.State) {
	c := r.cluster
	hash := state.Hash()
	for _, n := range g.nodes {
		status := n.describe(true)
		if status.GetApplied() != uint64(state.Applied()) || !bytes.Equal(status.GetStateHash(), hash[:]) {
			c.problem("the state of %s does not match its log", n.machine.Name())
		}
		c.covered[EventWait] += status.GetCounters()["waits"]
		c.covered[EventFull] += status.GetCounters()["overloaded"]
		c.covered[EventWrongShard] += status.GetCounters()["wrong_shard"]
		c.covered[EventSnapshotTooOld] += status.GetCounters()["snapshots_too_old"]
		c.covered[EventFinishedCommitted] += status.GetCounters()["terminations.committed"]
		c.covered[EventFinishedAborted] += status.GetCounters()["terminations.aborted"]
	}
}

// checkMonotonic checks that the floor, the threshold and the horizons never decrease.
func (r *checker) checkMonotonic(g *group, last *[4]txn.Timestamp, state *history.State) {
	now := [...]txn.Timestamp{state.Floor(), state.Threshold(), state.VersionHorizon(), state.RecordHorizon()}
	for i, name := range [...]string{"floor", "threshold", "version horizon", "record horizon"} {
		if now[i] < last[i] {
			r.cluster.problem("the %s of shard %d decreases from %d to %d", name, g.id, last[i], now[i])
		}
	}
	*last = now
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
func (r *checker) applied(shard uint8, operation history.Operation, result history.Result) {
	installs := false
	switch o := operation.(type) {
	case history.CommitMany:
		r.cluster.covered[EventCommitMany]++
		for i, attempt := range o.Attempts {
			r.applied(shard, history.CommitTxn{Attempt: attempt}, result.Each[i])
		}
		return
	case history.PrepareTxn:
		r.sent(o.Txn)
	case history.CommitOnePhase:
		r.sent(o.Txn)
		installs = true
	case history.CommitTxn:
		installs = true
	case history.Fence:
		if result.TookEffect && r.known[result.Verdict.Attempt] == nil {
			r.cluster.covered[EventFence]++
		}
	}
	a := r.known[result.Verdict.Attempt]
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
				r.cluster.problem("%v is installed twice", a)
			}
			a.installed |= shard
		}
	case txn.StatusAborted:
		a.aborted |= shard
	case txn.StatusUnknown, txn.StatusRefused, txn.StatusForgotten:
	}
}

// sent records one participant's part of an attempt.
func (r *checker) sent(t *txn.Transaction) {
	a := r.known[t.Attempt]
	if a == nil {
		a = &attempt{Attempt: t.Attempt}
		r.known[t.Attempt] = a
		r.attempts = append(r.attempts, a)
	}
	for _, shard := range t.Participants {
		a.participants |= 1 << (shard - 1)
	}
	a.readOnly = a.readOnly || len(t.Writes) == 0
	for _, write := range check.WritesOf(t.Writes) {
		if slices.ContainsFunc(a.writes, func(other check.Write) bool { return other.OID == write.OID }) {
			continue
		}
		a.writes = append(a.writes, write)
		written := observation{oid: write.OID, value: string(write.Entry.Value)}
		if number := written.writer(); number > 0 {
			a.run = r.cluster.runs[number-1]
		}
	}
}

func (r *checker) checkAttempts() {
	c, reader := r.cluster, r.cluster.readOnlyRunFinder()
	for _, a := range r.attempts {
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
		if a.run == nil && len(a.writes) == 0 {
			if a.run = reader(a.Attempt); a.run == nil { // no caller saw the outcome, or the attempt only validated reads
				continue
			}
			c.covered[EventReadOnlyUpdate]++
		}
		if a.run == nil {
			c.problem("%v is committed, but no client sent it", a)
		} else if other := r.committed[a.run]; other != nil {
			c.problem("%v and %v of run %d both committed", other, a, a.run.number)
		}
		r.committed[a.run] = a
	}
}

// readOnlyRunFinder returns a function that finds the run of an attempt without writes, which has no value to identify
// it.
func (c *cluster) readOnlyRunFinder() func(txn.Attempt) *run {
	committed, unknown := map[txn.Timestamp]*run{}, map[txn.TxnID]*run{}
	for _, u := range c.calls {
		if len(u.runs) > 0 {
			last := u.runs[len(u.runs)-1]
			committed[last.ts], unknown[u.attempt.ID] = last, last
		}
	}
	delete(committed, 0)
	delete(unknown, txn.TxnID{})
	return func(a txn.Attempt) *run { return cmp.Or(committed[a.TS], unknown[a.ID]) }
}

// checkCalls checks that every reported outcome is true, and that no update took effect twice.
func (r *checker) checkCalls() {
	c := r.cluster
	for i, u := range c.calls {
		var last *attempt
		for at, run := range u.runs {
			a := r.committed[run]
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
func (r *checker) checkInquiries() {
	committed := map[txn.TxnID]bool{}
	for _, a := range r.attempts {
		committed[a.ID] = committed[a.ID] || a.committed != 0
	}
	for _, i := range r.cluster.inquiries {
		if committed[i.attempt.ID] != i.committed {
			r.cluster.problem("Outcome of %v wrongly reported committed: %t", i.attempt, i.committed)
		}
	}
}

// version returns the timestamp at which a run committed; 0 if it did not.
func (r *checker) version(writer int) txn.Timestamp {
	if writer < 1 || writer > len(r.cluster.runs) {
		return 0
	}
	if a := r.committed[r.cluster.runs[writer-1]]; a != nil {
		return a.TS
	}
	return 0
}
