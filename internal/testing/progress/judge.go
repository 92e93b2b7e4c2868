// Package progress judges whether a cluster of three nodes has kept working under faults.
//
// A Monitor loads the cluster, and records its commits and primaries. Judge computes from the faults alone when a
// connected majority could work. During those times, every shard must commit and the primaries must settle. The
// searches in virtual time and on processes share both.
package progress

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// Nodes is the size of the cluster. Nodes are numbered from 1, and each has a replica of every group.
	Nodes = 3
	// pausePerFault limits the time without a commit, for each fault that has begun.
	pausePerFault = 5 * time.Second
	// slowWrites is the number of consecutive writes for which a slow majority gets more time: those of a failed
	// election, another election and a commit.
	slowWrites = 20
	// A group may change its primary changesMax times within changesWindow.
	changesMax    = 3
	changesWindow = time.Minute
	// Steady is how long two faults must last for Judge to see a whole changesWindow.
	Steady = 2*pausePerFault + changesWindow
)

// The violations that Judge reports.
var (
	ErrPause     = errors.New("no commit")
	ErrUnsettled = errors.New("the primary does not settle")
	ErrReturned  = errors.New("the primary has returned to a full disk")
)

// Fault is what a fault does to the cluster's ability to work. One without any effect only raises the pause limit.
type Fault struct {
	Node int
	// Disables means that the node cannot store new data.
	Disables bool
	// Full means that the cause of that is a lack of space.
	Full bool
	// Latency is that of each durable write of the node.
	Latency time.Duration
	// Peer, if set, is a node with which it cannot exchange messages, in one direction or both.
	Peer int
	// Until is zero if the fault has not ended.
	From, Until time.Time
}

func (f Fault) isActive(at time.Time) bool {
	return !f.From.After(at) && (f.Until.IsZero() || f.Until.After(at))
}

// Record is what a Monitor has seen. Times are in ascending order.
type Record struct {
	From, Until time.Time
	// Commits has an entry for every shard.
	Commits map[uint32][]time.Time
	// Elections has, by group, the time at which each new primary first served.
	Elections map[uint32][]time.Time
	// Successions are the changes of all shards with their nodes, including those that were too brief for a poll.
	Successions []Succession
}

// Succession is the change of a shard's primary from one node to another.
type Succession struct {
	Group    uint32
	From, To int
	At       time.Time
}

// returns reports whether a shard's primary has left a node without a fault for a full one. Its writers are then
// refused, if too briefly for a pause. A slow majority is excused, because its elections can have any winner.
func (s Succession) returns(faults []Fault) bool {
	affectsSource := func(f Fault) bool { return f.isActive(s.At) && (f.Node == s.From || f.Peer == s.From) }
	fillsTarget := func(f Fault) bool { return f.isActive(s.At) && f.Node == s.To && f.Full }
	latency, _ := CanWork(faults, s.At)
	return latency == 0 && slices.ContainsFunc(faults, fillsTarget) && !slices.ContainsFunc(faults, affectsSource)
}

// phase is a period in which no fault begins or ends.
type phase struct {
	from, until time.Time
	// pauseMax is 0 if no majority can work.
	pauseMax time.Duration
	// pausesFrom is the earliest start of a pause. It precedes from if a majority could already work.
	pausesFrom time.Time
}

// pauseStart returns the start of the pause that is in progress when the phase begins.
func (p phase) pauseStart(commits []time.Time) time.Time {
	if earlier := between(commits, p.pausesFrom, p.from.Add(1)); len(earlier) > 0 {
		return earlier[len(earlier)-1]
	}
	return p.pausesFrom
}

// Judge returns the violations in a record, each of which is an ErrPause, an ErrUnsettled or an ErrReturned.
func Judge(faults []Fault, record Record) (err error) {
	for _, p := range phasesOf(faults, record.From, record.Until) {
		if p.pauseMax == 0 {
			continue
		}
		for _, shard := range slices.Sorted(maps.Keys(record.Commits)) {
			commits := record.Commits[shard]
			if began, pause := longestPause(commits, p.pauseStart(commits), p.until); pause > p.pauseMax {
				err = errors.Join(err, fmt.Errorf("shard %d: %w for %.1f s from %.1f s; the limit is %v",
					shard, ErrPause, pause.Seconds(), began.Sub(record.From).Seconds(), p.pauseMax))
			}
		}
		steady := p.from.Add(p.pauseMax)
		for _, s := range record.Successions {
			if s.At.After(steady) && s.At.Before(p.until) && s.returns(faults) {
				err = errors.Join(err, fmt.Errorf("shard %d: %w: from node %d to %d at %.1f s",
					s.Group, ErrReturned, s.From, s.To, s.At.Sub(record.From).Seconds()))
			}
		}
		for _, group := range slices.Sorted(maps.Keys(record.Elections)) {
			if changes := mostInWindow(between(record.Elections[group], steady, p.until)); changes > changesMax {
				err = errors.Join(err, fmt.Errorf("group %d: %w: %d changes in a minute after %.1f s; the limit is %d",
					group, ErrUnsettled, changes, steady.Sub(record.From).Seconds(), changesMax))
			}
		}
	}
	return err
}

// CanWork reports whether two connected nodes can store data at some time, and the latency of the fastest such pair.
func CanWork(faults []Fault, at time.Time) (latency time.Duration, can bool) {
	for spare := 1; spare <= Nodes; spare++ {
		slowest, works := time.Duration(0), true
		for _, f := range faults {
			if f.isActive(at) && f.Node != spare && f.Peer != spare {
				slowest, works = max(slowest, f.Latency), works && !f.Disables && f.Peer == 0
			}
		}
		if works && (!can || slowest < latency) {
			latency, can = slowest, true
		}
	}
	return latency, can
}

func phasesOf(faults []Fault, from, until time.Time) (phases []phase) {
	var changes []time.Time
	for _, f := range faults {
		changes = append(changes, f.From, f.Until)
	}
	slices.SortFunc(changes, time.Time.Compare)
	var previous phase
	for _, end := range append(slices.CompactFunc(between(changes, from, until), time.Time.Equal), until) {
		p := phase{from: from, until: end, pausesFrom: from}
		if latency, can := CanWork(faults, from); can {
			begun := slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return f.From.After(from) })
			p.pauseMax = time.Duration(max(len(begun), 1))*pausePerFault + slowWrites*latency
		}
		if previous.pauseMax != 0 && previous.pauseMax <= p.pauseMax {
			p.pausesFrom = previous.pausesFrom
		}
		phases, previous, from = append(phases, p), p, end
	}
	return phases
}

func between(times []time.Time, from, until time.Time) []time.Time {
	return slices.DeleteFunc(slices.Clone(times), func(t time.Time) bool { return !t.After(from) || !t.Before(until) })
}

func longestPause(commits []time.Time, from, until time.Time) (began time.Time, longest time.Duration) {
	for _, commit := range append(between(commits, from, until), until) {
		if pause := commit.Sub(from); pause > longest {
			began, longest = from, pause
		}
		from = commit
	}
	return began, longest
}

// mostInWindow returns the largest number of times within one changesWindow.
func mostInWindow(times []time.Time) (most int) {
	first := 0
	for last, t := range times {
		for t.Sub(times[first]) >= changesWindow {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}

// String summarizes the record.
func (r Record) String() string {
	var pause time.Duration
	for _, commits := range r.Commits {
		_, longest := longestPause(commits, r.From, r.Until)
		pause = max(pause, longest)
	}
	changes := 0
	for _, elections := range r.Elections {
		changes = max(changes, len(elections))
	}
	return fmt.Sprintf("longest pause %.1f s, at most %d changes of a group's primary", pause.Seconds(), changes)
}
