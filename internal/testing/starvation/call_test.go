package starvation

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// excusedRunsMax ends a call whose runs keep meeting expiries or older calls.
const excusedRunsMax = 10

// call is the call of Update that a seed judges.
type call struct {
	*stage
	ctx        context.Context
	cancel     context.CancelFunc
	startFault func()
	watchdog   *time.Timer
	// written has the values that the last run has put into areaOut, and nil for the keys of earlier runs.
	written map[string][]byte
	// last is the transaction of the last run, and entries are those that it has appended to the log.
	last    *clerk.Txn
	entries []string
}

// runCall makes the call, and cancels it as soon as its outcome is certain.
func (s *stage) runCall(startFault func()) *call {
	c := &call{stage: s, startFault: startFault, written: map[string][]byte{}}
	if s.hasDeadline {
		c.ctx, c.cancel = context.WithTimeout(s.t.Context(), time.Hour)
	} else {
		c.ctx, c.cancel = context.WithCancel(s.t.Context())
	}
	defer c.cancel()
	s.locked(func(*record) {
		s.goroutine = goroutineID()
		c.watchdog = time.AfterFunc(c.runTimeMax(), c.checkProgress)
	})
	returned := make(chan struct{})
	defer close(returned)
	go c.enforceEnd(returned)
	err := s.far.Update(c.ctx, c.runFunction)
	s.locked(func(r *record) {
		c.cancel()
		c.watchdog.Stop()
		r.err = err
		r.runs[len(r.runs)-1].to = s.now()
	})
	return c
}

// enforceEnd ends the whole search if the call hangs, because its bubble could never end.
func (c *call) enforceEnd(returned <-chan struct{}) {
	<-c.ctx.Done()
	select {
	case <-returned:
	case <-time.After(5 * time.Second):
		debug.SetTraceback("all")
		panic(fmt.Sprintf("the call ignores the end of its context\n%v", c.program))
	}
}

// runTimeMax is how long a run may take after the fault. It allows for waits in queues, for several round trips for
// each read, and for several copies of the commit.
func (c *call) runTimeMax() time.Duration {
	return 30*time.Second + 2*c.duration() + 6*c.readTime() + 2*c.transfer() + c.overtakenTime()
}

func (c *call) checkProgress() {
	c.locked(func(r *record) {
		if c.ctx.Err() != nil {
			return
		}
		since := r.runs[len(r.runs)-1].from
		if r.fault != nil {
			since = max(since, min(r.fault.to, c.now()))
		}
		if left := since + c.runTimeMax() - c.now(); left > 0 {
			c.watchdog.Reset(left)
			return
		}
		r.isStuck = true
		r.isCancelled = true
		c.cancel()
	})
}

// beginRun records the start of a run, and returns its number.
func (c *call) beginRun() (number int) {
	c.locked(func(r *record) {
		excused := 0
		for i := range r.runs {
			r.runs[i].to = min(r.runs[i].to, c.now())
			if why := r.excuse(r.runs[i]); why != noExcuse && why != excuseFault {
				excused++
			}
		}
		if len(r.counted(r.runs)) >= countedRunsMax || excused >= excusedRunsMax {
			r.isCancelled = true
			c.cancel()
		}
		r.runs = append(r.runs, run{span: span{c.now(), forever}})
		number = len(r.runs)
	})
	return number
}

// recordVerdict is Hooks.Aborted of the call's clerk, which has other callers too.
func (s *stage) recordVerdict(verdict txn.Verdict) {
	id := goroutineID()
	s.locked(func(r *record) {
		if id == s.goroutine {
			last := &r.runs[len(r.runs)-1]
			last.verdicts = append(last.verdicts, verdict)
			last.to = s.now()
		}
	})
}

func goroutineID() string {
	header := make([]byte, 32)
	return strings.Fields(string(header[:runtime.Stack(header, false)]))[1]
}

func (c *call) runFunction(tx *clerk.Txn) error {
	f := &function{call: c, tx: tx, number: c.beginRun()}
	c.last = tx
	c.entries = nil
	for key := range c.written {
		c.written[key] = nil
	}
	if f.number == c.fault.run && c.fault.kind != faultStall {
		c.startFault()
	}
	err := f.runSteps()
	c.locked(func(r *record) {
		last := &r.runs[len(r.runs)-1]
		last.reads = f.reads
		last.writes = f.writes
		last.returned = err
		if f.isPinned && f.number > 1 {
			last.unforeseen = without(f.reads, r.runs[f.number-2].reads)
		}
	})
	return err
}

// without returns the ranges that none of the others contains.
func without(ranges, others []clerk.Range) []clerk.Range {
	return slices.DeleteFunc(slices.Clone(ranges), func(r clerk.Range) bool {
		return slices.ContainsFunc(others, func(o clerk.Range) bool { return o.From <= r.From && r.To <= o.To })
	})
}

// checkWrites returns an error unless exactly the writes of a run that has committed exist.
func (c *call) checkWrites(ctx context.Context, hasCommitted bool) error {
	for _, key := range slices.Sorted(maps.Keys(c.written)) {
		found, err := c.near.GetMulti(ctx, key)
		if err != nil {
			return err
		}
		var want []byte
		if hasCommitted {
			want = c.written[key]
		}
		if !bytes.Equal(found[0].Bytes, want) {
			return fmt.Errorf("%s is %.20q, and should be %.20q", key, found[0].Bytes, want)
		}
	}
	return c.checkLog(ctx, hasCommitted)
}

// function is one run of the drawn steps.
type function struct {
	*call
	tx            *clerk.Txn
	snapshot      *clerk.Snapshot
	number        int
	isPinned      bool
	reads, writes []clerk.Range
}

// source is a transaction or its snapshot.
type source interface {
	GetMulti(ctx context.Context, keys ...string) ([]clerk.Value, error)
	Scan(ctx context.Context, within clerk.Range, options clerk.ScanOptions) iter.Seq2[clerk.Object, error]
}

func (f *function) runSteps() error {
	var err error
	if f.goroutines > 0 {
		err = f.runTogether()
	} else {
		err = f.performSteps(func(step) bool { return true })
	}
	if err != nil {
		return err
	}
	f.stallBefore(len(f.steps))
	if f.returnsOwn {
		return errOwn
	}
	return nil
}

// performSteps performs the selected steps in order.
func (f *function) performSteps(selects func(step) bool) error {
	for at, s := range f.steps {
		if !selects(s) {
			continue
		}
		if err := f.performStep(at, 0, 1); err != nil {
			return err
		}
	}
	return nil
}

// performStep performs the operations first, first+stride and so on of a step.
func (f *function) performStep(at, first, stride int) error {
	if first == 0 {
		f.stallBefore(at)
	}
	for i := first; i < f.steps[at].count; i += stride {
		if err := f.perform(f.steps[at], i); err != nil {
			return err
		}
	}
	return nil
}

func (f *function) openSnapshot() (err error) {
	if f.snapshot != nil {
		return nil
	}
	if f.snapshot, err = f.tx.Snapshot(f.ctx); err == nil && f.usesTime {
		f.snapshot.Timestamp()
		f.isPinned = f.isConsistent
	}
	return err
}

func (f *function) stallBefore(step int) {
	if f.fault.kind == faultStall && f.fault.run == f.number && f.fault.step == step {
		f.locked(func(r *record) { r.fault = &span{f.now(), f.now() + f.fault.duration - 1} })
		time.Sleep(f.fault.duration)
	}
}

// perform performs one operation of a step, with its share of the pause.
func (f *function) perform(s step, i int) error {
	var from source = f.tx
	if s.needsSnapshot() {
		if err := f.openSnapshot(); err != nil {
			return err
		}
		from = f.snapshot
	}
	index := s.first
	if s.kind != stepRepeatGet {
		index += i
	}
	if s.isMoving {
		index += f.number * s.count
	}
	pause := s.pause / time.Duration(s.count)
	if s.kind == stepScan {
		return f.scan(from, f.rangeOf(s.area, index), s.options, pause)
	}
	if err := f.useKey(from, s, f.key(s.area, index)); err != nil || pause == 0 {
		return err
	}
	return sleep(f.ctx, pause)
}

func (f *function) useKey(from source, s step, key string) error {
	if s.reads() {
		f.reads = append(f.reads, clerk.Key(key))
	}
	switch s.kind {
	case stepGet, stepRepeatGet:
		_, err := from.GetMulti(f.ctx, key)
		return err
	case stepGetForUpdate:
		_, err := f.tx.GetMultiForUpdate(f.ctx, key)
		return err
	case stepExpectTrue:
		return f.tx.Expect(key, []byte(coldValue))
	case stepExpectFalse:
		return f.tx.Expect(key, nil)
	case stepExpectRead:
		values, err := f.tx.GetMulti(f.ctx, key)
		if err != nil {
			return err
		}
		return f.tx.Expect(key, values[0].Bytes)
	case stepAdd:
		f.writes = append(f.writes, clerk.Key(key))
		return f.tx.Add(key, 1)
	case stepPutStamped:
		value := fmt.Sprint("run ", f.number)
		f.entries = append(f.entries, value)
		return stampedLog.Append(f.tx, len(f.entries)-1, value)
	case stepPut:
		f.writes = append(f.writes, clerk.Key(key))
		value := append(fmt.Append(nil, f.number), make([]byte, s.bytes)...)
		if s.area == areaOut {
			f.written[key] = value
		}
		return f.tx.Put(key, value)
	default:
		return nil
	}
}

func (f *function) rangeOf(in area, index int) clerk.Range {
	switch in {
	case areaEmpty:
		return clerk.Prefix(f.key(in, index) + "/")
	case areaPage:
		return clerk.Prefix(f.key(in, f.number) + "/")
	case areaDue:
		return clerk.Range{From: f.dueKey(0), To: f.dueKey(f.duration())}
	default:
		return clerk.Prefix(string(in) + "/")
	}
}

func (s *stage) dueKey(in time.Duration) string {
	return s.key(areaDue, int((s.now() + in).Milliseconds()))
}

// scan pauses at the first key, or at the end if there is none.
func (f *function) scan(from source, within clerk.Range, options clerk.ScanOptions, pause time.Duration) error {
	f.reads = append(f.reads, within)
	found := 0
	for object, err := range from.Scan(f.ctx, within, options) {
		if err != nil {
			return err
		}
		found++
		if found == 1 {
			_ = sleep(f.ctx, pause) // the scan or the commit reports the end of the context
		}
		switch covered := &f.reads[len(f.reads)-1]; {
		case found != options.Limit:
		case options.Reverse:
			covered.From = object.OID
		default:
			covered.To = object.OID + "\x00"
		}
	}
	if found == 0 {
		_ = sleep(f.ctx, pause)
	}
	return nil
}
