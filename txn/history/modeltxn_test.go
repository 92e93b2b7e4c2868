package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// modelTxn is an update transaction with its clerk. It reads, requests a timestamp, sends one copy of a prepare to
// every participant, and commits or aborts. If a refusal is retimeable, it tries again with a new timestamp.
type modelTxn struct {
	attempt    txn.Attempt
	reads      []string
	writes     []string
	seen       map[string]txn.ReadEntry
	values     map[string]Value           // what was read
	writeKinds map[string]txn.WriteEntry  // what is written, if not a put
	parts      map[txn.ShardID]*modelPart // of the current attempt
	order      []txn.ShardID              // participants, ascending
}

// modelPart is one participant's state as the clerk knows it.
type modelPart struct {
	sent, answered, told bool
	verdict              txn.Verdict
}

func newModelTxn(w *model, number int) *modelTxn {
	t := &modelTxn{attempt: txn.Attempt{ID: idOf(number)}, seen: map[string]txn.ReadEntry{}, values: map[string]Value{}, writeKinds: map[string]txn.WriteEntry{}}
	if w.chance(80) {
		t.reads = w.someObjects()
	}
	if len(t.reads) == 0 || w.chance(80) {
		t.writes = w.someObjects()
	}
	for _, oid := range append(slices.Clone(t.reads), t.writes...) {
		if !slices.Contains(t.order, shardOf(oid)) {
			t.order = append(t.order, shardOf(oid))
		}
	}
	slices.Sort(t.order)
	t.attempt.ID.Home = t.order[0]
	return t
}

func (t *modelTxn) step(w *model) bool {
	for _, oid := range t.reads {
		if _, ok := t.seen[oid]; !ok && w.atomicOps {
			return t.readOrAddCondition(w, oid)
		}
		if _, ok := t.seen[oid]; !ok {
			s := w.shards[shardOf(oid)]
			if w.newest && s.primary.Serving() {
				if len(s.primary.Undecided([]string{oid})) == 0 {
					t.seen[oid] = txn.ReadEntry{OID: oid, Version: s.primary.Read(oid).Version, At: s.primary.ProposedOp(), Shard: shardOf(oid)}
				}
				return false
			}
			t.seen[oid] = txn.ReadEntry{OID: oid, Version: s.Read(oid).Version, At: s.Applied(), Shard: shardOf(oid)}
			return false
		}
	}
	if t.parts == nil {
		t.begin(w)
		return false
	}
	// One participant at a time, in random order.
	start := w.random.IntN(len(t.order))
	for i := range t.order {
		id := t.order[(start+i)%len(t.order)]
		if p := t.parts[id]; !p.sent && !t.dead() {
			t.prepare(w, id, p)
			return false
		}
	}
	return t.decide(w)
}

func (t *modelTxn) begin(w *model) {
	t.attempt.Number++
	t.attempt.TS = w.now()
	t.parts = map[txn.ShardID]*modelPart{}
	for _, id := range t.order {
		t.parts[id] = &modelPart{}
	}
}

// part returns one participant's part of the transaction.
func (t *modelTxn) part(id txn.ShardID) *txn.Transaction {
	part := &txn.Transaction{Attempt: t.attempt, Participants: t.order}
	for _, oid := range t.reads {
		if shardOf(oid) != id {
			continue
		}
		if value := t.values[oid]; t.seen[oid].OID == "" {
			part.Conditions = append(part.Conditions, txn.Condition{OID: oid, Present: value.Present, Value: value.Value})
		} else {
			part.Reads = append(part.Reads, t.seen[oid])
		}
	}
	for _, oid := range t.writes {
		if how, ok := t.writeKinds[oid]; ok && shardOf(oid) == id {
			part.Writes = append(part.Writes, how)
		} else if shardOf(oid) == id {
			part.Writes = append(part.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: []byte(t.attempt.String())})
		}
	}
	return part
}

func (t *modelTxn) prepare(w *model, id txn.ShardID, p *modelPart) {
	s, part, onePhase := w.shards[id], t.part(id), len(t.order) == 1
	p.sent = true
	verdict, admitted := s.primary.Admit(part, onePhase)
	if !admitted {
		p.answered, p.verdict = true, verdict
		return
	}
	lead := s.primary.Term()
	attempt := t.attempt
	s.primary.SetProposedOp(s.Applied() + txn.OpNumber(len(s.queue)+len(s.delayed)+1))
	s.delayed = append(s.delayed, modelOperation{operation: s.primary.Operation(), applied: func(r Result) {
		s.primary.RemoveInFlight(lead, attempt)
		p.answered, p.verdict = true, r.Verdict
	}})
}

// dead reports whether a participant has refused its only copy, or has logged that it will never prepare.
func (t *modelTxn) dead() bool {
	for _, id := range t.order {
		if p := t.parts[id]; p.answered && p.verdict.Status != txn.StatusPrepared && p.verdict.Status != txn.StatusCommitted {
			return true
		}
	}
	return false
}

func (t *modelTxn) decide(w *model) bool {
	if t.dead() {
		return t.abort(w)
	}
	for _, id := range t.order {
		if !t.parts[id].answered {
			return false
		}
	}
	for _, id := range t.order {
		if len(t.order) > 1 {
			t.sendDecision(w, id, CommitTxn{t.attempt})
		}
	}
	w.done = append(w.done, t)
	return true
}

func (t *modelTxn) sendDecision(w *model, id txn.ShardID, o Operation) {
	if p := t.parts[id]; !p.told {
		p.told = true
		if commit, ok := o.(CommitTxn); ok && w.newest {
			w.shards[id].primary.AddPendingCommit(commit.Attempt)
		}
		w.shards[id].delayed = append(w.shards[id].delayed, modelOperation{operation: o})
	}
}

// abort sends an abort to all participants that may have prepared a dead attempt, or may still do so. The next
// attempt need not wait for that.
func (t *modelTxn) abort(w *model) bool {
	retime := t.attempt.Number < 4
	for _, id := range t.order {
		p := t.parts[id]
		if p.sent && (!p.answered || p.verdict.Status == txn.StatusPrepared) {
			t.sendDecision(w, id, AbortTxn{t.attempt})
		}
		retime = retime && (!p.answered || p.verdict.Status == txn.StatusPrepared || p.verdict.Reason.Retimeable())
	}
	t.parts = nil
	return !retime
}
