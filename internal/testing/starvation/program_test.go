package starvation

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/memnet"
)

// program is the first thing that a seed draws: one call of Update, and all that surrounds it.
type program struct {
	seed    uint64
	shards  int
	splits  []string // nil for hash placement
	history time.Duration

	delay         time.Duration // added to each round trip of the call's clerk
	bitsPerSecond int           // 0 is unlimited
	isConsistent  bool
	hasDeadline   bool // which is never reached

	steps       []step
	goroutines  int  // for each step, all at the same time; 0: the function starts none
	returnsOwn  bool // the function ends with errOwn
	usesTime    bool // it asks for the timestamp of its snapshot
	busyKeys    int
	items       int // in the range of items, at the start
	sessions    int
	expiryEvery time.Duration // the time between the expiries of two sessions

	neighbors []neighbor
	warmUp    time.Duration // of the neighbors, before the call begins
	fault     fault
}

// area is a family of keys.
type area string

const (
	areaBusy    area = "busy"    // a few counters
	areaCold    area = "cold"    // never written after the start
	areaDue     area = "due"     // named by a time, so each run scans another range
	areaEmpty   area = "empty"   // never written
	areaItems   area = "items"   // a fixed range with inserts, overwrites and deletes
	areaLog     area = "log"     // stamped keys, written only by the call
	areaOut     area = "out"     // written only by the call
	areaPage    area = "page"    // a range for each run
	areaSession area = "session" // keys that expire
)

type stepKind string

const (
	stepGet          stepKind = "get"
	stepRepeatGet    stepKind = "get the same key"
	stepGetForUpdate stepKind = "get for update"
	stepScan         stepKind = "scan"
	stepPut          stepKind = "put"
	stepPutStamped   stepKind = "stamped put"
	stepAdd          stepKind = "add"
	stepExpectTrue   stepKind = "true condition"
	stepExpectFalse  stepKind = "false condition"
	stepExpectRead   stepKind = "condition on the value read"
	stepOpenSnapshot stepKind = "open the snapshot"
	stepPause        stepKind = "pause"
)

// step is a part of the function: count operations of one kind, on consecutive keys or ranges.
type step struct {
	kind       stepKind
	area       area
	first      int
	count      int
	isMoving   bool // each run uses other keys
	inSnapshot bool
	options    clerk.ScanOptions
	bytes      int           // of each value that it puts
	pause      time.Duration // divided among the operations
}

func (s step) reads() bool {
	return slices.Contains([]stepKind{stepGet, stepRepeatGet, stepGetForUpdate, stepScan, stepExpectRead}, s.kind)
}

func (s step) needsSnapshot() bool { return s.inSnapshot || s.kind == stepOpenSnapshot }

type neighborKind string

const (
	neighborUpdate     neighborKind = "Update that reads and writes"
	neighborMulti      neighborKind = "Update that reads and writes, and writes on every shard"
	neighborPut        neighborKind = "Put"
	neighborAdd        neighborKind = "Add"
	neighborBegin      neighborKind = "Begin that reads and writes"
	neighborDelete     neighborKind = "Put or Delete"
	neighborGet        neighborKind = "Get"
	neighborView       neighborKind = "View"
	neighborReadUpdate neighborKind = "Update that only reads"
	neighborFollow     neighborKind = "View that scans after its last key"
)

func (k neighborKind) writes() bool {
	return k != neighborGet && k != neighborView && k != neighborReadUpdate && k != neighborFollow
}

// neighbor is a group of callers that use the keys of the call.
type neighbor struct {
	kind        neighborKind
	area        area
	callers     int
	gap         time.Duration // the mean pause between the calls of each
	work        time.Duration // within a function
	sharesClerk bool
}

type faultKind string

const (
	faultNone     faultKind = ""
	faultStall    faultKind = "stall"
	faultOutage   faultKind = "outage of a group"
	faultLink     faultKind = "outage of the link"
	faultReset    faultKind = "broken connections"
	faultRestart  faultKind = "restart"
	faultFailover faultKind = "failover"
	faultMove     faultKind = "move"
	faultHandover faultKind = "handover" // only in scenes
)

type fault struct {
	kind     faultKind
	run      int           // in which it begins, from 1
	step     int           // before which a run stalls
	offset   time.Duration // from the start of the run, for the other kinds
	duration time.Duration
	group    uint32 // 0 is the coordinator
	inDoubt  int    // the keys on another shard that an outage leaves in doubt
	crowd    int    // the callers on those keys
	crowdUse crowdUse
}

// crowdUse is what the callers of a crowd do with a key in doubt.
type crowdUse string

const (
	crowdGets    crowdUse = "Get"
	crowdReads   crowdUse = "Update that only reads"
	crowdWrites  crowdUse = "Update that reads, and writes another key"
	crowdScans   crowdUse = "Update that scans"
	crowdExpects crowdUse = "Update with a condition"
)

// dice draws values.
type dice struct{ *rand.Rand }

func newDice(seed, stream uint64) dice { return dice{rand.New(rand.NewPCG(seed, stream))} }

func (d dice) percent(n int) bool { return d.IntN(100) < n }

// between draws each order of magnitude equally often.
func between[N ~int | ~int64](d dice, low, high N) N {
	return N(float64(low) * math.Pow(float64(high+1)/float64(low), d.Float64()))
}

func oneOf[T any](d dice, values ...T) T { return values[d.IntN(len(values))] }

func drawProgram(seed uint64) *program {
	d := newDice(seed, 0)
	p := &program{
		seed:         seed,
		shards:       oneOf(d, 1, 2, 2, 3),
		history:      oneOf(d, 15*time.Second, 15*time.Second, 15*time.Second, 30*time.Second, 2*time.Minute),
		isConsistent: d.percent(40),
		hasDeadline:  d.percent(40),
		returnsOwn:   d.percent(12),
		busyKeys:     oneOf(d, 1, 1, 2, 4),
		items:        oneOf(d, 0, 3, 3, 10, 10, 40),
	}
	p.drawSplits(d)
	if d.percent(60) {
		p.delay = between(d, time.Millisecond, 150*time.Millisecond)
	}
	if d.percent(20) {
		p.bitsPerSecond = between(d, 100_000, 1_500_000)
	} else if d.percent(4) {
		p.items = 1500 // more than a page
	}
	p.drawSteps(d)
	p.drawPauses(d)
	p.drawExpiries(d)
	p.drawNeighbors(d)
	p.drawFault(d)
	p.usesTime = d.percent(25)
	p.drawSharing()
	p.drawStamps()
	return p
}

func (p *program) drawSplits(d dice) {
	if p.shards > 1 && d.percent(50) {
		splits := []string{"busy/1", "busy/2", "cold", "empty", "items", "items/0003", "out/1", "session"}
		d.Shuffle(len(splits), func(i, j int) { splits[i], splits[j] = splits[j], splits[i] })
		p.splits = slices.Sorted(slices.Values(splits[:p.shards-1]))
	}
}

func (p *program) drawSteps(d dice) {
	usesSnapshot := d.percent(40)
	for range oneOf(d, 1, 2, 2, 3, 3, 4, 6) {
		p.steps = append(p.steps, p.drawRead(d, usesSnapshot))
	}
	insert := func(s step) { p.steps = slices.Insert(p.steps, d.IntN(len(p.steps)+1), s) }
	if usesSnapshot && d.percent(50) {
		insert(step{kind: stepOpenSnapshot, count: 1})
	}
	if d.percent(20) {
		s := step{kind: oneOf(d, stepExpectTrue, stepExpectTrue, stepExpectFalse), area: areaCold, count: 1}
		if d.percent(30) {
			s = step{kind: stepExpectRead, area: areaBusy, count: 1}
		}
		insert(s)
	}
	for range oneOf(d, 0, 1, 1, 2) {
		s := step{kind: stepPut, area: oneOf(d, areaOut, areaOut, areaBusy), first: d.IntN(4), count: between(d, 1, 3)}
		s.isMoving = d.percent(15)
		if s.area == areaBusy && d.percent(30) {
			s.kind = stepAdd
		}
		if d.percent(25) {
			insert(s)
		} else {
			p.steps = append(p.steps, s)
		}
	}
	if d.percent(3) || (p.bitsPerSecond > 0 && d.percent(45)) {
		p.steps = append(p.steps, p.drawLargeWrite(d))
	}
}

func (p *program) drawRead(d dice, usesSnapshot bool) step {
	s := step{kind: stepGet, area: areaBusy, first: d.IntN(4), count: 1, inSnapshot: usesSnapshot && d.percent(50)}
	countMax := min(500, int(20*time.Second/p.roundTrip()))
	switch n := d.IntN(100); {
	case n < 35:
		s.count = between(d, 1, p.busyKeys)
		s.isMoving = d.percent(25)
		if !s.inSnapshot && d.percent(15) {
			s.kind = stepGetForUpdate
		}
	case n < 47:
		s.area = oneOf(d, areaCold, areaCold, areaOut, areaSession)
		s.count = between(d, 1, 30)
		s.isMoving = d.percent(30)
	case n < 54:
		s.kind = stepRepeatGet
		s.area = oneOf(d, areaBusy, areaCold)
		s.count = between(d, 2, countMax)
	case n < 64:
		s.kind = stepScan
		s.area = areaEmpty
		s.count = oneOf(d, between(d, 2, 20), between(d, 2, countMax), 1+d.IntN(countMax))
	default:
		s.kind = stepScan
		s.area = oneOf(d, areaItems, areaItems, areaDue, areaPage, areaSession, areaSession)
		s.count = oneOf(d, 1, 1, 1, 2)
	}
	if s.kind == stepScan {
		s.options = clerk.ScanOptions{KeysOnly: d.percent(50), Limit: oneOf(d, 0, 0, 0, 1, 5), Reverse: d.percent(15)}
	}
	return s
}

// drawLargeWrite draws a commit that needs up to a little more than the history on a slow link.
func (p *program) drawLargeWrite(d dice) step {
	bytes := between(d, 50_000, 900_000)
	if p.bitsPerSecond > 0 {
		seconds := oneOf(d, 0.1+2*d.Float64(), 8*d.Float64(), 8+12*d.Float64())
		bytes = min(int(seconds*float64(p.bitsPerSecond)/8), 1_500_000)
	}
	count := max(between(d, 1, 4), 1+bytes/1_000_000)
	return step{kind: stepPut, area: areaOut, count: count, bytes: bytes / count}
}

func (p *program) drawPauses(d dice) {
	var total time.Duration
	switch n := d.IntN(100); {
	case n < 33:
		return
	case n < 60:
		total = between(d, time.Millisecond, time.Second)
	case n < 83:
		total = between(d, time.Second, 9500*time.Millisecond)
	case n < 87 || p.history > 15*time.Second:
		total = between(d, 9500*time.Millisecond, 15*time.Second)
	default:
		total = between(d, p.history, 3*p.history/2)
	}
	parts := between(d, 1, 3)
	for range parts {
		part := total / time.Duration(parts)
		if at := d.IntN(len(p.steps) + 1); at < len(p.steps) && d.percent(50) {
			p.steps[at].pause += part
		} else {
			p.steps = slices.Insert(p.steps, at, step{kind: stepPause, count: 1, pause: part})
		}
	}
}

// drawExpiries leaves most runs without an expiry, because a run with one does not count.
func (p *program) drawExpiries(d dice) {
	if p.uses(areaSession) {
		p.sessions = between(d, 10, 60)
		runs := between[time.Duration](d, 3, 20)
		p.expiryEvery = max(runs*p.duration(), between(d, 100*time.Millisecond, time.Second))
	}
}

// drawNeighbors scales the rates to the function, so that a seed costs about the same whatever its duration.
func (p *program) drawNeighbors(d dice) {
	add := func(in area, kinds ...neighborKind) {
		n := neighbor{kind: oneOf(d, kinds...), area: in, callers: oneOf(d, 1, 1, 2, 4)}
		n.gap = p.duration() * time.Duration(n.callers) / between[time.Duration](d, 1, 16)
		if p.duration() < 200*time.Millisecond && d.percent(50) {
			n.gap = 0
		}
		if d.percent(25) {
			n.work = between(d, time.Millisecond, max(2*time.Millisecond, min(p.duration(), time.Second)))
		}
		n.sharesClerk = p.bitsPerSecond == 0 && d.percent(15)
		p.neighbors = append(p.neighbors, n)
		p.warmUp = max(p.warmUp, min(2*n.gap, 2*time.Second))
	}
	// A run that outlasts the longest turn must end only if its keys are idle.
	if d.percent(8) || (p.duration() >= longestTurn && d.percent(55)) {
		return
	}
	p.warmUp = between(d, 10*time.Millisecond, 200*time.Millisecond)
	for range oneOf(d, 1, 1, 2) {
		if p.uses(areaBusy) {
			add(areaBusy, neighborUpdate, neighborUpdate, neighborMulti, neighborPut, neighborAdd, neighborBegin)
		}
	}
	for _, scanned := range []area{areaItems, areaDue, areaPage} {
		if p.uses(scanned) && d.percent(85) {
			add(scanned, neighborPut, neighborPut, neighborDelete, neighborUpdate, neighborMulti, neighborBegin)
		}
	}
	for _, written := range []area{areaBusy, areaOut} {
		if p.has(func(s step) bool { return s.area == written && !s.reads() }) && d.percent(40) {
			add(written, neighborGet, neighborView, neighborReadUpdate)
		}
	}
}

func (p *program) drawFault(d dice) {
	if d.percent(55) {
		return
	}
	f := fault{
		kind: oneOf(d, faultStall, faultStall, faultStall, faultOutage, faultOutage, faultOutage, faultLink, faultLink,
			faultReset, faultRestart, faultFailover, faultMove),
		run:      oneOf(d, 1, 1, 2),
		step:     d.IntN(len(p.steps) + 1),
		offset:   time.Duration(d.Int64N(int64(p.duration()))),
		duration: between(d, 200*time.Millisecond, 8*time.Second),
		group:    uint32(1 + d.IntN(p.shards)),
	}
	if d.percent(40) {
		f.duration = between(d, 31*time.Second, 40*time.Second)
	}
	switch {
	case f.kind == faultMove && p.shards == 1:
		f.kind = faultFailover
	case f.kind == faultOutage && p.shards > 1 && d.percent(60):
		f.inDoubt = between(d, 1, 40)
		f.duration = max(f.duration, 4*time.Second)
		if p.bitsPerSecond == 0 && p.delay < 20*time.Millisecond && d.percent(70) {
			f.run = 1
			f.crowd = between(d, 400, 700)
			f.crowdUse = oneOf(d, crowdGets, crowdReads, crowdReads, crowdReads, crowdWrites, crowdScans, crowdExpects)
		}
	case (f.kind == faultOutage || f.kind == faultRestart) && d.percent(20):
		f.group = 0
	}
	p.fault = f
}

func (p *program) has(matches func(step) bool) bool { return slices.ContainsFunc(p.steps, matches) }

func (p *program) uses(in area) bool { return p.has(func(s step) bool { return s.area == in }) }

func (p *program) roundTrip() time.Duration { return p.delay + 2*memnet.DefaultLatency }

// onLink returns the time that some bytes occupy the call's link.
func (p *program) onLink(bytes int) time.Duration {
	if p.bitsPerSecond == 0 {
		return 0
	}
	return time.Duration(8*bytes) * time.Second / time.Duration(p.bitsPerSecond)
}

// entryBytes is about the size of a key or range in a message.
const entryBytes = 50

// transfer estimates the time that the commit needs to arrive.
func (p *program) transfer() time.Duration {
	bytes := 0
	for _, s := range p.steps {
		switch {
		case s.inSnapshot, s.kind == stepRepeatGet:
		case s.kind == stepScan && p.splits == nil:
			bytes += s.count * p.shards * entryBytes
		default:
			bytes += s.count * (s.bytes + entryBytes)
		}
	}
	return p.delay + p.onLink(bytes)
}

// readTime estimates the time that the function waits for its reads, without queues.
func (p *program) readTime() (total time.Duration) {
	for _, s := range p.steps {
		switch {
		case s.kind == stepRepeatGet && !s.inSnapshot:
			total += p.roundTrip()
		case s.reads():
			total += time.Duration(s.count) * (p.roundTrip() + p.onLink(2*p.shards*entryBytes))
		}
	}
	return total
}

// duration estimates the time of a run with its commit.
func (p *program) duration() time.Duration {
	total := p.readTime() + p.transfer() + p.roundTrip()
	for _, s := range p.steps {
		total += s.pause
	}
	return total
}
