package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/spec"
	"github.com/viewline/viewline/txn"
)

// model is a small random model: two shards with three keys; a few transactions and views whose steps interleave
// randomly; proposals that are delayed between admission and the log; changes of primary; and moving horizons.
// In the end, the order of timestamps must explain all committed transactions.
type model struct {
	t      testing.TB
	random *rand.Rand
	clock  txn.Timestamp
	shards map[txn.ShardID]*modelShard
	actors []actor
	done   []*modelTxn
	views  []*modelView
	broken uint64
	// atomicOps makes transactions use all kinds of writes, and validate reads by fingerprint. Timestamps are then a
	// millisecond apart.
	atomicOps bool
}

// actor takes one step at a time and reports when it is finished.
type actor interface {
	step(m *model) (finished bool)
}

type modelShard struct {
	*shard
	delayed  []modelOperation // admitted or otherwise in progress, not yet in the log
	queue    []modelOperation // logged, not yet applied
	nextTerm uint64           // of the proposed BeginTerm, or 0
}

type modelOperation struct {
	operation Operation
	applied   func(Result)
}

var modelObjects = []string{"x", "y", "z"}

func shardOf(oid string) txn.ShardID {
	if oid == "z" {
		return 2
	}
	return 1
}

func newModel(t testing.TB, seed uint64, omitted ...omit.Rule) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(seed, 1)), clock: 10, shards: map[txn.ShardID]*modelShard{}}
	for _, id := range []txn.ShardID{1, 2} {
		options := omit.In(omit.Of(omitted...), Options{Shard: id, SlotOf: slotOf})
		m.shards[id] = &modelShard{shard: newShardWith(t, options)}
	}
	for i := range 3 + m.random.IntN(3) {
		m.actors = append(m.actors, newModelTxn(m, i+1))
	}
	for range m.random.IntN(3) {
		m.actors = append(m.actors, &modelView{oids: m.someObjects()})
	}
	return m
}

func (m *model) now() txn.Timestamp {
	m.clock += m.ticks(1)
	return m.clock
}

// ticks returns the time between some timestamps.
func (m *model) ticks(n int) txn.Timestamp {
	if m.atomicOps {
		return txn.TimestampAt(uint64(n))
	}
	return txn.Timestamp(n)
}

func (m *model) chance(percent int) bool { return m.random.IntN(100) < percent }

// someObjects returns one to three random keys, ascending.
func (m *model) someObjects() []string {
	for {
		oids := slices.DeleteFunc(slices.Clone(modelObjects), func(string) bool { return m.chance(50) })
		if len(oids) > 0 {
			return oids
		}
	}
}

// run steps the actors and shards until all are finished, and returns the error in the history, or "".
func (m *model) run() string {
	for len(m.actors) > 0 || m.busy() {
		if i := m.random.IntN(len(m.actors) + 2); i < len(m.actors) {
			if m.actors[i].step(m) {
				m.actors = slices.Delete(m.actors, i, i+1)
			}
			continue
		}
		m.shards[txn.ShardID(1+m.random.IntN(2))].step(m)
	}
	for _, id := range []txn.ShardID{1, 2} {
		m.broken += m.shards[id].Counters().InvariantBreaks
	}
	return m.checkHistory()
}

func (m *model) busy() bool {
	for _, id := range []txn.ShardID{1, 2} {
		if s := m.shards[id]; len(s.delayed)+len(s.queue) > 0 || s.nextTerm != 0 {
			return true
		}
	}
	return false
}

func (s *modelShard) step(m *model) {
	switch {
	case len(s.delayed) > 0 && m.chance(40):
		i := m.random.IntN(len(s.delayed))
		if m.chance(90) {
			i = 0
		}
		next := s.delayed[i]
		s.delayed = slices.Delete(s.delayed, i, i+1)
		if next.applied != nil && m.chance(10) { // the log refuses it
			next.applied(Result{Verdict: s.reject(txn.OtherLead, txn.Attempt{})})
			return
		}
		s.queue = append(s.queue, next)
	case len(s.queue) > 0 && m.chance(60):
		next := s.queue[0]
		s.queue = s.queue[1:]
		if r := s.apply(next.operation); next.applied != nil {
			next.applied(r)
		}
	case s.nextTerm == 0 && m.chance(3):
		s.changePrimary(m)
	case s.nextTerm == 0 && m.chance(3):
		at := m.clock - min(m.clock, m.ticks(m.random.IntN(8)))
		s.queue = append(s.queue, modelOperation{operation: Advance{
			Lead: s.Term(), Threshold: at, VersionHorizon: at - min(at, m.ticks(m.random.IntN(3))),
		}})
	}
}

// changePrimary makes another replica the primary. The read timestamps and the in-flight list are lost. The new floor
// is fetched before BeginTerm is logged, and the new primary serves once that is applied. Until then the old primary
// may not have noticed the change, and may continue to admit transactions.
func (s *modelShard) changePrimary(m *model) {
	if m.chance(50) {
		s.primary.StopServing()
	}
	s.nextTerm = s.Term() + 1
	term := BeginTerm{Number: s.nextTerm, View: s.nextTerm, Floor: m.now(), Format: FormatNewest}
	s.queue = append(s.queue, modelOperation{operation: term, applied: func(Result) {
		s.nextTerm = 0
		s.primary.StartServing(s.Term())
	}})
}

// modelView reads keys as of one timestamp.
type modelView struct {
	oids   []string
	at     txn.Timestamp
	raised map[txn.ShardID]uint64 // the term in which the read timestamps were raised
	seen   map[string]txn.Timestamp
	values map[string]string
	failed bool
}

func (v *modelView) step(m *model) bool {
	if v.at == 0 {
		v.at, v.raised, v.seen, v.values = m.now(), map[txn.ShardID]uint64{}, map[string]txn.Timestamp{}, map[string]string{}
		m.views = append(m.views, v)
		return false
	}
	for _, oid := range v.oids {
		if _, ok := v.seen[oid]; ok {
			continue
		}
		s := m.shards[shardOf(oid)]
		term, raised := v.raised[shardOf(oid)]
		switch {
		case !raised && s.primary.Serving() && s.nextTerm == 0: // as confirmed by a read barrier
			s.primary.RecordSnapshotRead(v.oids, v.at)
			v.raised[shardOf(oid)] = s.primary.Term()
		case raised && (!s.primary.Serving() || term != s.primary.Term()):
			v.failed = true
			return true
		case raised && len(s.primary.BlockersAt([]string{oid}, v.at)) == 0:
			value, err := s.ReadAt(oid, v.at)
			if err != nil {
				v.failed = true
				return true
			}
			v.seen[oid], v.values[oid] = value.Version, text(value)
		}
		return false
	}
	return true
}

// checkHistory replays the committed transactions in timestamp order.
func (m *model) checkHistory() string {
	slices.SortFunc(m.done, func(a, b *modelTxn) int { return compareAttempts(a.attempt, b.attempt) })
	if m.atomicOps {
		return m.checkValues()
	}
	current := map[string]txn.Timestamp{}
	versionsAt := func(oid string, ts txn.Timestamp) (newest txn.Timestamp) {
		for _, t := range m.done {
			if t.attempt.TS <= ts && slices.Contains(t.writes, oid) {
				newest = t.attempt.TS
			}
		}
		return newest
	}
	for _, t := range m.done {
		for _, oid := range t.reads {
			if t.seen[oid].Version != current[oid] {
				return fmt.Sprintf("%v read %s@%d, in the order of timestamps it is @%d", t.attempt, oid, t.seen[oid].Version, current[oid])
			}
		}
		for _, oid := range t.writes {
			current[oid] = t.attempt.TS
		}
	}
	for _, v := range m.views {
		for _, oid := range v.oids {
			if want := versionsAt(oid, v.at); !v.failed && v.seen[oid] != want {
				return fmt.Sprintf("a view at %d saw %s@%d, it is @%d", v.at, oid, v.seen[oid], want)
			}
		}
	}
	return ""
}

// modelTxn is an update transaction with its clerk. It reads, requests a timestamp, sends one copy of a prepare to
// every participant, and commits or aborts. If a refusal is retimeable, it retries with a new timestamp.
type modelTxn struct {
	attempt    txn.Attempt
	reads      []string
	writes     []string
	seen       map[string]txn.ReadEntry
	values     map[string]Value           // the read set
	writeKinds map[string]txn.WriteEntry  // the write, if it is not a put
	idle       []string                   // the writes that have left their keys alone, once checkValues has run
	parts      map[txn.ShardID]*modelPart // of the current attempt
	order      []txn.ShardID              // participants, ascending
}

// modelPart is one participant's state as the clerk knows it.
type modelPart struct {
	sent, answered, notified bool
	verdict                  txn.Verdict
}

func newModelTxn(m *model, number int) *modelTxn {
	t := &modelTxn{attempt: txn.Attempt{ID: idOf(number)}, seen: map[string]txn.ReadEntry{}, values: map[string]Value{}, writeKinds: map[string]txn.WriteEntry{}}
	if m.chance(80) {
		t.reads = m.someObjects()
	}
	if len(t.reads) == 0 || m.chance(80) {
		t.writes = m.someObjects()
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

func (t *modelTxn) step(m *model) bool {
	for _, oid := range t.reads {
		if _, ok := t.seen[oid]; !ok && m.atomicOps {
			return t.readOrAddCondition(m, oid)
		}
		if _, ok := t.seen[oid]; !ok {
			s := m.shards[shardOf(oid)]
			if s.primary.Serving() {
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
		t.begin(m)
		return false
	}
	// One participant at a time, in random order.
	start := m.random.IntN(len(t.order))
	for i := range t.order {
		id := t.order[(start+i)%len(t.order)]
		if p := t.parts[id]; !p.sent && !t.dead() {
			t.prepare(m, id, p)
			return false
		}
	}
	return t.decide(m)
}

func (t *modelTxn) begin(m *model) {
	t.attempt.Number++
	t.attempt.TS = m.now()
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

func (t *modelTxn) prepare(m *model, id txn.ShardID, p *modelPart) {
	s, part, onePhase := m.shards[id], t.part(id), len(t.order) == 1
	p.sent = true
	verdict, admitted := s.primary.Admit(part, onePhase)
	if !admitted {
		p.answered, p.verdict = true, verdict
		return
	}
	term := s.primary.Term()
	attempt := t.attempt
	s.primary.SetProposedOp(s.Applied() + txn.OpNumber(len(s.queue)+len(s.delayed)+1))
	s.delayed = append(s.delayed, modelOperation{operation: s.primary.Operation(), applied: func(r Result) {
		s.primary.RemoveInFlight(term, attempt)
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

func (t *modelTxn) decide(m *model) bool {
	if t.dead() {
		return t.abort(m)
	}
	for _, id := range t.order {
		if !t.parts[id].answered {
			return false
		}
	}
	for _, id := range t.order {
		if len(t.order) > 1 {
			t.sendDecision(m, id, CommitTxn{t.attempt})
		}
	}
	m.done = append(m.done, t)
	return true
}

func (t *modelTxn) sendDecision(m *model, id txn.ShardID, o Operation) {
	if p := t.parts[id]; !p.notified {
		p.notified = true
		if commit, ok := o.(CommitTxn); ok {
			m.shards[id].primary.AddPendingCommit(commit.Attempt)
		}
		m.shards[id].delayed = append(m.shards[id].delayed, modelOperation{operation: o})
	}
}

// abort sends an abort to all participants that may have prepared an aborted attempt, or may still do so. The next
// attempt need not wait for that.
func (t *modelTxn) abort(m *model) bool {
	retime := t.attempt.Number < 4
	for _, id := range t.order {
		p := t.parts[id]
		if p.sent && (!p.answered || p.verdict.Status == txn.StatusPrepared) {
			t.sendDecision(m, id, AbortTxn{t.attempt})
		}
		retime = retime && (!p.answered || p.verdict.Status == txn.StatusPrepared || p.verdict.Reason.Retimeable())
	}
	t.parts = nil
	return !retime
}

// atomicOpsModel is a model with atomic operations, TTLs, and conditions in place of some reads.
func atomicOpsModel(t testing.TB, seed uint64, omitted ...omit.Rule) *model {
	m := newModel(t, seed, omitted...)
	m.atomicOps = true
	for _, actor := range m.actors {
		if t, ok := actor.(*modelTxn); ok {
			for _, oid := range t.writes {
				t.writeKinds[oid] = m.someWrite(t, oid)
			}
		}
	}
	return m
}

func (m *model) someWrite(t *modelTxn, oid string) txn.WriteEntry {
	write := txn.WriteEntry{OID: oid, Kind: txn.Put + txn.WriteKind(m.random.IntN(7)), Value: fmt.Append(nil, t.attempt.ID.Sequence)}
	switch write.Kind {
	case txn.Delete:
		write.Value = nil
	case txn.Put, txn.SetIfAbsent:
		write.Lasts = uint64(m.random.IntN(12)) // 0: it does not expire
	default:
	}
	return write
}

// readOrAddCondition reads a key, or adds a condition on its value for the primary to validate.
func (t *modelTxn) readOrAddCondition(m *model, oid string) bool {
	s := m.shards[shardOf(oid)]
	value := s.Read(oid)
	if s.primary.Serving() {
		if len(s.primary.Undecided([]string{oid})) > 0 {
			return false
		}
		value = s.primary.Read(oid)
	}
	t.values[oid], t.seen[oid] = value, txn.ReadEntry{OID: oid, Print: value.Print, Printed: true}
	if m.chance(20) {
		t.seen[oid] = txn.ReadEntry{}
	}
	return false
}

// checkValues is like checkHistory, but compares values instead of version timestamps.
func (m *model) checkValues() string {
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
	views := slices.Clone(m.views)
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
	for _, t := range m.done {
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
			if write.Kind == txn.Delete && before == "-" || write.Kind == txn.SetIfAbsent && before != "-" {
				t.idle = append(t.idle, oid)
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

func TestRandomHistoriesWithAtomicOps(t *testing.T) {
	commits := 0
	seeds := testutil.Size(300, 6_000)
	for seed := range uint64(seeds) {
		m := atomicOpsModel(t, seed)
		require.Empty(t, m.run(), "seed %d", seed)
		require.Zero(t, m.broken, "seed %d", seed)
		for _, id := range []txn.ShardID{1, 2} {
			check(t, m.shards[id].State)
			checkPrimary(t, m.shards[id].primary)
			restored := restore(t, m.shards[id].State)
			check(t, restored)
			require.Equal(t, m.shards[id].Hash(), restored.Hash())
		}
		commits += len(m.done)
	}
	t.Logf("%d commits", commits)
	require.Greater(t, commits, seeds)
}

func TestRandomHistoriesWithAtomicOpsCatchMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for name, omitted := range map[string]omit.Rule{
		"fingerprints": "history.RuleFingerprint", "of all writes": "history.RuleFingerprintOfAllWrites", "expiry": "history.RuleExpiryOfReader", "conditions": "history.RuleConditionIsRead",
		"3c": "history.RuleConflictWithPrepared", "raised at admission": "history.RuleReadTimestampAtAdmission", "after": "history.RuleAfter",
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
