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

// attempt is what the logs contain about one attempt. The masks have a bit for each shard.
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

// record is what the logs of all shards say.
type record struct {
	cluster  *cluster
	attempts []*attempt
	known    map[txn.Attempt]*attempt
	// committed are the attempts by which runs committed.
	committed map[*run]*attempt
}

// judge records what is wrong with the history.
func (c *cluster) judge() {
	r := &record{cluster: c, known: map[txn.Attempt]*attempt{}, committed: map[*run]*attempt{}}
	for _, g := range c.groups[1:] {
		r.replay(g)
	}
	r.judgeAttempts()
	r.judgeCalls()
	r.judgeInquiries()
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
	r.judgeLatest(recorded)
	r.judgeWatchers(recorded)
}

// replay applies a shard's log to another state machine, and records the results.
func (r *record) replay(g *group) {
	c := r.cluster
	var last core.OpNumber
	var hash core.Hash
	for _, n := range g.nodes { // one may still be writing the end, which the others have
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
		c.problem("the log of shard %d does not fit together", g.id)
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
		r.rises(g, &rising, state)
	}
	if breaks := state.Counters().InvariantBreaks; breaks > 0 {
		c.problem("shard %d counts %d broken invariants", g.id, breaks)
	}
	r.compare(g, state)
}

// compare checks that the replicas, which may have begun with a checkpoint, have the state that the whole log leads to.
func (r *record) compare(g *group, state *history.State) {
	c := r.cluster
	hash := state.Hash()
	for _, n := range g.nodes {
		status := n.describe(true)
		if status.GetApplied() != uint64(state.Applied()) || !bytes.Equal(status.GetStateHash(), hash[:]) {
			c.problem("the state of %s is not that of its log", n.machine.Name())
		}
		c.covered[EventWait] += status.GetCounters()["waits"]
		c.covered[EventFull] += status.GetCounters()["overloaded"]
		c.covered[EventWrongShard] += status.GetCounters()["wrong_shard"]
		c.covered[EventSnapshotTooOld] += status.GetCounters()["snapshots_too_old"]
		c.covered[EventFinishedCommitted] += status.GetCounters()["terminations.committed"]
		c.covered[EventFinishedAborted] += status.GetCounters()["terminations.aborted"]
	}
}

// rises checks the values that never decrease.
func (r *record) rises(g *group, last *[4]txn.Timestamp, state *history.State) {
	now := [...]txn.Timestamp{state.Floor(), state.Threshold(), state.VersionHorizon(), state.RecordHorizon()}
	for i, name := range [...]string{"floor", "threshold", "version horizon", "record horizon"} {
		if now[i] < last[i] {
			r.cluster.problem("the %s of shard %d falls from %d to %d", name, g.id, last[i], now[i])
		}
	}
	*last = now
}

// parsed returns an operation of a shard's log, or nil after an error.
func parsed(encoded []byte) history.Operation {
	operation, err := shardserver.DecodeOperation(encoded)
	if err != nil {
		return nil
	}
	return operation
}

// applied records the result of one operation.
func (r *record) applied(shard uint8, operation history.Operation, result history.Result) {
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
func (r *record) sent(t *txn.Transaction) {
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
		written := sight{oid: write.OID, value: string(write.Entry.Value)}
		if number := written.writer(); number > 0 {
			a.run = r.cluster.runs[number-1]
		}
	}
}

func (r *record) judgeAttempts() {
	c, reader := r.cluster, r.cluster.readers()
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
			if a.run = reader(a.Attempt); a.run == nil { // nobody was told, or it was only to confirm reads
				continue
			}
			c.covered[EventReadOnlyUpdate]++
		}
		if a.run == nil {
			c.problem("%v is committed, and nobody has sent it", a)
		} else if other := r.committed[a.run]; other != nil {
			c.problem("%v and %v of run %d both committed", other, a, a.run.number)
		}
		r.committed[a.run] = a
	}
}

// readers returns what finds the run of an attempt without writes, which would name it.
func (c *cluster) readers() func(txn.Attempt) *run {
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

// judgeCalls checks that every caller was told the truth, and that no function took effect twice.
func (r *record) judgeCalls() {
	c := r.cluster
	for i, u := range c.calls {
		var last *attempt
		for at, run := range u.runs {
			a := r.committed[run]
			if a != nil && at < len(u.runs)-1 {
				c.problem("update %d ran again, but %v is committed", i, a)
			}
			last = a
		}
		switch {
		case u.told == toldCommitted && last == nil:
			c.problem("update %d was told committed, but is not", i)
		case u.told == toldAborted && last != nil:
			c.problem("update %d was told that nothing happened, but %v is committed", i, last)
		case u.decided && u.committed && last == nil:
			c.problem("an Outcome said committed of update %d, but it is not", i)
		case u.decided && !u.committed && last != nil:
			c.problem("an Outcome said aborted of update %d, but %v is committed", i, last)
		}
	}
}

// judgeInquiries checks what was said about others' transactions.
func (r *record) judgeInquiries() {
	committed := map[txn.TxnID]bool{}
	for _, a := range r.attempts {
		committed[a.ID] = committed[a.ID] || a.committed != 0
	}
	for _, i := range r.cluster.inquiries {
		if committed[i.attempt.ID] != i.committed {
			r.cluster.problem("an Outcome of %v said committed: %t, which is not so", i.attempt, i.committed)
		}
	}
}

// version returns the timestamp at which a run committed; 0 if it did not.
func (r *record) version(writer int) txn.Timestamp {
	if writer < 1 || writer > len(r.cluster.runs) {
		return 0
	}
	if a := r.committed[r.cluster.runs[writer-1]]; a != nil {
		return a.TS
	}
	return 0
}
