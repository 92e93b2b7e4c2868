package starvation

import (
	"slices"
	"time"
)

const (
	// sceneStream is the stream of dice for drawScene. Those of its company follow.
	sceneStream = 1000
	// waitingMax is the number of calls that may wait in one clerk without being refused.
	waitingMax = 5000
	// patience is the timeout of a call that must succeed. It is far longer than any fault of a scene.
	patience = 90 * time.Second
)

// scene is the second thing that a seed draws: many small transactions, beside a hung group, handovers or moves. Its
// program has only the cluster, the link and the fault.
type scene struct {
	*program
	roles []role
	// repeats is the number of handovers or moves. If restarts is set, each former primary restarts.
	repeats  int
	restarts bool
	// crowd is the role of fault.crowd callers, which arrive during an outage.
	crowd role
}

// form is the way in which a caller runs a transaction.
type form string

const (
	formUpdate form = "Update"
	formBegin  form = "Begin"
	formView   form = "View"
)

// company is what another client does with the keys of a caller.
type company string

const (
	companyNone      company = ""
	companyGets      company = "gets"
	companyScans     company = "scans"
	companyReads     company = "Updates that only read"
	companyPuts      company = "puts"
	companyUndecided company = "commits that prepare, and then abort"
)

func (c company) writes() bool { return c == companyPuts || c == companyUndecided }

// role is the transaction that a caller repeats, on keys of its own.
type role struct {
	form     form
	actions  []action
	isShared bool // each action has a goroutine
	isFar    bool
	timeout  time.Duration
	cancels  bool // the context has no deadline, and is cancelled instead
	gap      time.Duration

	company    company
	companyGap time.Duration
}

func (r role) has(kind actionKind) bool {
	return slices.ContainsFunc(r.actions, func(a action) bool { return a.kind == kind })
}

type actionKind string

const (
	actionGet          actionKind = "get"
	actionGetForUpdate actionKind = "get for update"
	actionSnapshotGet  actionKind = "get in Txn.Snapshot"
	actionScan         actionKind = "scan"
	actionScanKeys     actionKind = "scan of keys"
	actionPut          actionKind = "put"
	actionAdd          actionKind = "add"
	actionPutStamped   actionKind = "stamped put"
	actionExpect       actionKind = "condition"
	// actionCommit is never drawn. It stands for all that a call does outside its function.
	actionCommit actionKind = "commit"
)

func (k actionKind) scans() bool { return k == actionScan || k == actionScanKeys }

func (k actionKind) reads() bool {
	return k == actionGet || k == actionGetForUpdate || k == actionSnapshotGet || k.scans()
}

// action is one call of a transaction's method. A caller has a folder on each shard. With hash placement, only file 0
// is certain to be on that shard.
type action struct {
	kind    actionKind
	shard   uint32
	file    int
	inDoubt bool // it uses a key that the outage leaves in doubt, instead of a file
	// timeout is that of a read's own context, or 0 for the context of the call. The function does without a read
	// whose own context has ended.
	timeout time.Duration
	after   time.Duration // the start of its goroutine
}

func drawScene(seed uint64) *scene {
	d := newDice(seed, sceneStream)
	s := &scene{program: &program{
		seed: seed, shards: oneOf(d, 2, 2, 3), history: 2 * time.Minute, isConsistent: d.percent(30),
	}}
	s.drawSplits(d)
	s.delay = oneOf(d, 0, between(d, time.Millisecond, 20*time.Millisecond),
		between(d, 5*time.Millisecond, 80*time.Millisecond), between(d, 80*time.Millisecond, 300*time.Millisecond))
	s.drawDisturbance(d)
	for range oneOf(d, 3, 4, 6, 8) {
		s.roles = append(s.roles, s.drawRole(d))
	}
	if s.fault.inDoubt > 0 && s.delay <= 20*time.Millisecond && d.percent(50) {
		s.drawCrowd(d)
	}
	return s
}

func (s *scene) drawDisturbance(d dice) {
	s.fault = fault{
		kind:  oneOf(d, faultNone, faultOutage, faultOutage, faultOutage, faultHandover, faultHandover, faultMove),
		group: uint32(1 + d.IntN(s.shards)),
	}
	if s.fault.kind != faultMove && d.percent(12) {
		s.fault.group = 0
	}
	switch s.fault.kind {
	case faultOutage:
		s.fault.duration = 2*s.latencyMax(true) + between(d, 300*time.Millisecond, 4*time.Second)
		if s.fault.group != 0 && d.percent(60) {
			s.fault.inDoubt = 1
		}
	case faultHandover:
		s.repeats = between(d, 3, 8)
		if d.percent(15) {
			s.repeats = 2
			s.restarts = true
		}
	case faultMove:
		s.repeats = between(d, 1, 2)
	default:
	}
}

// latencyMax returns how long an operation may take if it has nothing to wait for.
func (s *scene) latencyMax(isFar bool) time.Duration {
	const wait, roundTrips = 50 * time.Millisecond, 10
	if isFar {
		return wait + roundTrips*s.roundTrip()
	}
	return wait + roundTrips*(s.roundTrip()-s.delay)
}

func (s *scene) drawRole(d dice) role {
	r := role{
		form:     oneOf(d, formUpdate, formUpdate, formBegin, formBegin, formBegin, formBegin, formBegin, formView),
		isShared: d.percent(25), isFar: d.percent(85), timeout: patience, cancels: d.percent(30),
	}
	if !r.isFar { // it would make far more calls than the others
		r.gap = s.delay
	}
	// An outage tests waits. The other faults test commits in flight, whose aborts Update would hide.
	if s.fault.kind == faultOutage {
		r.form = oneOf(d, formUpdate, formUpdate, formUpdate, formBegin, formBegin, formView)
		r.isShared = d.percent(50)
		r.gap = s.fault.duration / between[time.Duration](d, 4, 16)
		if d.percent(60) {
			r.timeout = between(d, s.latencyMax(r.isFar)/2, 2*s.latencyMax(r.isFar))
		}
	}
	s.drawActions(d, &r)
	if r.form != formView && d.percent(30) {
		r.company = oneOf(d, companyGets, companyGets, companyScans, companyReads, companyPuts, companyUndecided)
		r.companyGap = max(between(d, s.roundTrip()/8, s.roundTrip()), r.gap/4, 5*time.Millisecond)
	}
	return r
}

func (s *scene) drawActions(d dice, r *role) {
	home, isSpread := uint32(1+d.IntN(s.shards)), d.percent(80)
	add := func(kind actionKind) {
		a := action{kind: kind, shard: home, file: oneOf(d, 0, 0, 0, 1)}
		if isSpread {
			a.shard = uint32(1 + d.IntN(s.shards))
		}
		if !kind.reads() && len(r.actions) > 0 && d.percent(30) { // it writes what it has read
			a.shard = r.actions[0].shard
			a.file = r.actions[0].file
		}
		if kind.reads() {
			a.inDoubt = s.fault.inDoubt > 0 && d.percent(10)
			a.timeout = oneOf(d, 0, 0, patience, between(d, s.latencyMax(r.isFar)/4, 2*s.latencyMax(r.isFar)))
		}
		if r.isShared {
			a.after = oneOf(d, 0, between(d, 10*time.Microsecond, 2*s.roundTrip()))
		}
		r.actions = append(r.actions, a)
	}
	if r.form == formView {
		for range between(d, 1, 3) {
			add(oneOf(d, actionGet, actionGet, actionScan))
		}
		return
	}
	reads := oneOf(d, 0, 1, 1, 2, 2, 3, 4)
	for range reads {
		add(oneOf(d, actionGet, actionGet, actionGet, actionGetForUpdate, actionSnapshotGet, actionScan, actionScanKeys,
			actionScanKeys))
	}
	for range max(oneOf(d, 0, 1, 2, 3, 4, 4), 1-reads) {
		add(oneOf(d, actionPut, actionPut, actionPut, actionAdd))
	}
	if d.percent(25) {
		add(actionPutStamped)
	}
	if d.percent(10) {
		add(actionExpect)
	}
}

// drawCrowd draws callers that all wait: for a key in doubt, or for the hung shard. Large crowds cost seconds of CPU
// time, so they are rare.
func (s *scene) drawCrowd(d dice) {
	room := waitingMax
	for _, r := range s.roles {
		room -= len(r.actions) + 1
	}
	size := between(d, 400, 1200)
	if d.percent(15) {
		size = oneOf(d, between(d, 1200, room), room)
	}
	s.fault.crowd = size
	s.fault.inDoubt = oneOf(d, size, size, size, between(d, 1, size))
	s.crowd = role{
		form: oneOf(d, formUpdate, formUpdate, formUpdate, formBegin, formView), isFar: true, cancels: d.percent(30),
		timeout: oneOf(d, patience, patience, between(d, time.Second, 3*time.Second)), gap: patience, // one call each
	}
	first := action{kind: oneOf(d, actionGet, actionGet, actionScan), shard: s.fault.group, inDoubt: d.percent(80)}
	if s.crowd.form != formView && d.percent(30) {
		first.kind = oneOf(d, actionGetForUpdate, actionExpect, actionPut)
	}
	if first.kind == actionPut { // it would not wait for an undecided writer
		first.inDoubt = false
	}
	s.crowd.actions = []action{first}
	if s.crowd.form != formView && first.kind != actionPut && d.percent(65) {
		// The turns of many writers at one key would outlast their patience.
		hasOwnKey := first.inDoubt && s.fault.inDoubt == size
		write := action{kind: actionPut, shard: s.nextShard(), inDoubt: hasOwnKey && d.percent(70)}
		s.crowd.actions = append(s.crowd.actions, write)
	}
	// A caller that needs nothing of the fault shares the clerk and a shard with the crowd.
	bystander := action{kind: oneOf(d, actionGet, actionPut), shard: s.nextShard()}
	s.roles[0] = role{
		form: formUpdate, actions: []action{bystander}, isFar: true, gap: 100 * time.Millisecond,
		timeout: oneOf(d, patience, 2*s.latencyMax(true)),
	}
}
