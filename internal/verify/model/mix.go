package model

import (
	"context"
	"slices"
	"time"
)

// An even mix of all calls and keys rarely repeats one combination often enough to meet a race. So a run has phases,
// and most of them are bursts of a few kinds of call on one key (swarm testing).

const (
	phaseMax      = 2 * time.Second
	burstPauseMax = 30 * time.Millisecond
)

// mix is the distribution of the transactions in one phase. Calls and keys are repeated according to their frequency.
type mix struct {
	calls []call
	keys  []string
	// The first callers are full, the next ones blind, and the others idle. A blind caller writes a single key in each
	// transaction, so that it does not wait for its turn as the readers of a key do.
	fullCallers, blindCallers int
	// quotas makes the blind callers use the key as a quota.
	quotas bool
	// pauseMax limits the pause between two transactions, and thinkTimeMax that after a call.
	pauseMax, thinkTimeMax time.Duration
}

// call is a kind of call in a transaction function.
type call struct {
	do                        func(*run, context.Context) error
	common, readOnly, library bool
	// stamped calls write the log, which a Load has too.
	stamped bool
}

func calls() []call {
	return []call{
		{do: (*run).get, common: true, readOnly: true},
		{do: (*run).scan, readOnly: true},
		{do: (*run).readTogether, readOnly: true},
		{do: (*run).readSnapshot, readOnly: true},
		{do: (*run).readBesidePut},
		{do: (*run).expect},
		{do: (*run).write},
		{do: (*run).change, common: true},
		{do: (*run).readAndWrite},
		{do: (*run).useQuota},
		{do: (*run).readRows, readOnly: true, library: true},
		{do: (*run).writeRow, library: true},
		{do: (*run).readNodes, common: true, readOnly: true, library: true},
		{do: (*run).writeNode, library: true},
		{do: (*run).guard, library: true},
		{do: (*run).appendEntry, library: true, stamped: true},
	}
}

// callsAlone returns the calls of RunAlone, without those that need goroutines or a clock.
func callsAlone() (all []call) {
	for _, do := range []func(*run, context.Context) error{
		(*run).get, (*run).get, (*run).scan, (*run).scan, (*run).readSnapshot, (*run).expect, (*run).expect,
		(*run).write, (*run).write, (*run).write, (*run).change, (*run).change, (*run).change, (*run).change,
		(*run).change, (*run).readAndWrite, (*run).readAndWrite, (*run).giveUp,
		(*run).readRows, (*run).writeRow, (*run).readNodes, (*run).writeNode,
	} {
		all = append(all, call{do: do})
	}
	return all
}

func (w *Workload) chooseMix(isBurst bool) *mix {
	m := &mix{keys: w.keys, fullCallers: callers, pauseMax: w.options.Pause, thinkTimeMax: 30 * time.Millisecond}
	common, rare := []int{2, 4}, []int{1, 1, 4}
	if isBurst {
		common, rare = []int{0, 4, 4, 4, 8}, []int{0, 0, 0, 0, 0, 2}
		m.keys = []string{pick(w, pick(w, m.keys...), pick(w, w.expiringKeys()...))}
		m.fullCallers, m.blindCallers = pick(w, 1, 2, 4), pick(w, 2, 4, 6)
		m.pauseMax, m.thinkTimeMax = burstPauseMax, pick(w, 60*time.Millisecond, 150*time.Millisecond)
		m.quotas = isQuotaKey(m.keys[0]) && w.below(2) == 0
	}
	if w.load != nil { // it has fewer callers, and real time
		m.thinkTimeMax /= 4
	}
	m.calls = calls()[:1] // a snapshot needs a call that only reads
	for _, c := range calls() {
		weight := pick(w, rare...)
		if c.common {
			weight = pick(w, common...)
		}
		if w.options.Libraries || !c.library || c.stamped && w.load != nil {
			m.calls = append(m.calls, slices.Repeat([]call{c}, weight)...)
		}
	}
	return m
}

// beginPhase changes the mix. It puts one of the keys, because a burst may have no call that sets a TTL.
func (w *Workload) beginPhase(ctx context.Context, c *client) {
	w.mix.Store(w.chooseMix(w.below(3) > 0))
	w.Tolerate("a put", w.update(ctx, c, func(r *run) error {
		key := r.key()
		if r.mix.quotas {
			return r.put(key, "0", quotaWindowMax)
		}
		if mayExpire(key) {
			return r.put(key, "0", 2*phaseMax)
		}
		return r.put(key, "0", 0)
	}))
}
