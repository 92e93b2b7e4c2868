package starvation

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

func round(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// when returns a text if a condition holds.
func when(holds bool, format string, arguments ...any) string {
	if !holds {
		return ""
	}
	return fmt.Sprintf(format, arguments...)
}

func (p *program) String() string {
	text := fmt.Sprintf("the program of seed %d:\ncluster: %d shards%s, history %v, %d busy keys, %d items%s\n",
		p.seed, p.shards, when(p.splits != nil, " split at %q", p.splits), p.history, p.busyKeys, p.items,
		when(p.sessions > 0, ", %d sessions of which one expires every %v", p.sessions, round(p.expiryEvery)))
	text += fmt.Sprintf("clerk: delay %v%s%s%s\n", round(p.delay),
		when(p.bitsPerSecond > 0, ", %d bit/s", p.bitsPerSecond),
		when(p.isConsistent, ", ConsistentReads"), when(p.hasDeadline, ", a distant deadline"))
	text += fmt.Sprintf("function: about %v, of which the commit's transfer takes %v\n",
		round(p.duration()), round(p.transfer()))
	text += when(p.usesTime, "  (it asks for the timestamp of its snapshot)\n")
	text += when(p.goroutines > 0, "  (all steps at once, each in up to %d goroutines)\n", p.goroutines)
	for _, s := range p.steps {
		text += fmt.Sprintf("  %v\n", s)
	}
	text += when(p.returnsOwn, "  return an error\n")
	for _, n := range p.neighbors {
		text += fmt.Sprintf("neighbor: %d x %s, on %s, with gaps of %v%s%s\n", n.callers, n.kind, n.area, round(n.gap),
			when(n.work > 0, ", work %v", round(n.work)), when(n.sharesClerk, ", through the same clerk"))
	}
	return text + when(p.fault.kind != faultNone, "fault: %v\n", p.fault)
}

func (s step) String() string {
	return string(s.kind) + when(s.area != "", " %s from %d", s.area, s.first) +
		when(s.count > 1, ", %d times", s.count) +
		when(s.isMoving, ", other keys in each run") + when(s.inSnapshot, ", in Txn.Snapshot") +
		when(s.options.KeysOnly, ", KeysOnly") + when(s.options.Reverse, ", Reverse") +
		when(s.options.Limit > 0, ", Limit %d", s.options.Limit) + when(s.bytes > 0, ", %d bytes each", s.bytes) +
		when(s.pause > 0, ", for %v", round(s.pause))
}

func (f fault) String() string {
	isOfGroup := f.kind != faultStall && f.kind != faultLink && f.kind != faultReset
	lasts := f.kind != faultReset && f.kind != faultFailover && f.kind != faultMove
	return fmt.Sprintf("%s in run %d", f.kind, f.run) + when(f.kind == faultStall, ", after %d steps", f.step) +
		when(isOfGroup, ", group %d", f.group) + when(lasts, ", for %v", round(f.duration)) +
		when(f.inDoubt > 0, ", %d keys in doubt", f.inDoubt) +
		when(f.crowd > 0, ", a crowd of %d x %s", f.crowd, f.crowdUse)
}

// String gives all times from the beginning of the call.
func (r *record) String() string {
	const runsMax = 20
	var text strings.Builder
	began := r.runs[0].from
	if r.fault != nil {
		fmt.Fprintf(&text, "the fault and its recovery: %v to %v\n", round(r.fault.from-began), round(r.fault.to-began))
	}
	for i, one := range r.runs {
		if i < len(r.runs)-runsMax {
			continue
		}
		fmt.Fprintf(&text, "run %d: at %v for %v, %s", i+1, round(one.from-began), round(one.length()),
			cmp.Or(r.excuse(one), "counted"))
		for _, v := range one.verdicts {
			fmt.Fprintf(&text, "; shard %d: %v %q", v.Shard, v.Reason, v.OIDs[:min(len(v.OIDs), 3)])
		}
		text.WriteString(when(one.returned != nil, "; returned: %v", one.returned) + "\n")
	}
	fmt.Fprintf(&text, "result%s: %v\n", when(r.isCancelled, ", after the search has cancelled the call"), r.err)
	return text.String()
}

func (s *stage) describeVisit(v visit) string {
	return fmt.Sprintf("FAILED: a bystander%s on shard %d took %v of at most %v, from %v%s",
		when(v.sharesClerk, " with the same clerk"), v.shard, round(v.length()), round(latencyMax(s.program, v)),
		round(v.from-s.record.runs[0].from), when(v.err != nil, ": %v", v.err))
}

func (s *scene) String() string {
	text := fmt.Sprintf("the scene of seed %d:\ncluster: %d shards%s\nfar clerk: delay %v%s\n", s.seed, s.shards,
		when(s.splits != nil, " split at %q", s.splits), round(s.delay), when(s.isConsistent, ", ConsistentReads"))
	for i, r := range s.roles {
		text += fmt.Sprintf("caller%d: %v\n", i, r)
	}
	text += when(s.fault.crowd > 0, "crowd: %d x %v\n", s.fault.crowd, s.crowd)
	return text + when(s.fault.kind != faultNone, "fault: %s, group %d%s%s%s\n", s.fault.kind, s.fault.group,
		when(s.repeats > 0, ", %d times", s.repeats), when(s.restarts, ", with restarts"),
		when(s.fault.inDoubt > 0, ", %d keys in doubt on shard %d", s.fault.inDoubt, s.nextShard()))
}

func (r role) String() string {
	text := string(r.form) + when(r.isFar, ", far") + when(r.isShared, ", shared by goroutines") +
		fmt.Sprintf(", timeout %v", round(r.timeout)) + when(r.cancels, " by cancellation") +
		when(r.company != companyNone, ", beside %s every %v", r.company, round(r.companyGap))
	for _, a := range r.actions {
		text += fmt.Sprintf("\n  %s", a.kind) + when(a.inDoubt, " in doubt") +
			when(!a.inDoubt, " %d/%d", a.shard, a.file) + when(a.timeout > 0, ", own timeout %v", round(a.timeout))
	}
	return text
}

// describe gives all times from the beginning of the fault, and marks the evidence.
func (b breach) describe(began time.Duration) string {
	const operationsMax = 20
	t := b.transaction
	text := fmt.Sprintf("%s of %s, at %v for %v: %v\n", t.form, t.caller, round(t.from-began), round(t.length()), t.err)
	for i, o := range t.operations {
		if (o.run > 0 || i == b.operation) && max(i-b.operation, b.operation-i) < operationsMax {
			text += fmt.Sprintf("%2s run %d: %s%s, at %v for %v%s\n", when(i == b.operation, ">"), o.run, o.kind,
				when(o.key != "", " %q on %v", o.key, o.shards), round(o.from-began), round(o.length()),
				when(o.err != nil, ": %v", o.err))
		}
	}
	return text
}

// totals show what a search has exercised.
type totals struct {
	mu            sync.Mutex
	seeds, visits int
	transactions  int // in scenes
	waitingMax    int // the most that were in progress at the end of a fault
	counts        map[string]int
	broken        map[promise][]uint64 // the seeds
}

func newTotals() *totals { return &totals{counts: map[string]int{}, broken: map[promise][]uint64{}} }

func (t *totals) addScene(s *scene, transactions, waiting int, found map[promise]breach) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transactions += transactions
	t.waitingMax = max(t.waitingMax, waiting)
	t.counts["scene: "+cmp.Or(string(s.fault.kind), "no fault")+when(s.fault.crowd > 0, ", with a crowd")+
		when(s.fault.crowd > 1200, " of more than 1,200")]++
	for broken := range found {
		t.broken[broken] = append(t.broken[broken], s.seed)
	}
}

func (t *totals) addSiege(s *siege, isLost bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts["siege: "+string(s.holding)]++
	if isLost {
		t.broken[outlivesCrowd] = append(t.broken[outlivesCrowd], s.seed)
	}
}

func (t *totals) add(s *stage, result outcome, isDisturbed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &s.record
	t.seeds++
	t.visits += len(s.visits)
	t.counts["call: "+string(result)]++
	if s.goroutines > 0 {
		t.counts["function: shared by goroutines"]++
	}
	if s.uses(areaLog) {
		t.counts["function: with stamped keys"]++
	}
	if isDisturbed {
		t.counts["bystander: FAILED"]++
	}
	if !r.isCancelled {
		t.counts[fmt.Sprint("counted runs of a call that ended by itself: ", len(r.counted(r.runs)))]++
	}
	if r.fault != nil {
		t.counts["fault: "+string(s.fault.kind)+when(s.fault.crowd > 0, ", with a crowd")]++
	}
	for _, one := range r.runs {
		t.counts["runs: "+string(cmp.Or(r.excuse(one), "counted"))]++
	}
}

func (t *totals) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%d seeds, with %d calls of bystanders and %d transactions in scenes, up to %d at once\n",
		t.seeds, t.visits, t.transactions, t.waitingMax)
	for _, name := range slices.Sorted(maps.Keys(t.counts)) {
		fmt.Fprintf(&text, "%7d  %s\n", t.counts[name], name)
	}
	for _, broken := range slices.Sorted(maps.Keys(t.broken)) {
		seeds := t.broken[broken]
		fmt.Fprintf(&text, "%7d  broken: %s; first in seed %d\n", len(seeds), broken, slices.Min(seeds))
	}
	return text.String()
}
