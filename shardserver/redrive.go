package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// unendedScanMax limits the commits without an EndTxn that one step examines.
	unendedScanMax = 1024
	// redriveScanEvery is the time between two scans of these commits, in units of scanInterval, as long as one scan
	// covers all of them.
	redriveScanEvery = 10
)

// redriver resends commits without an EndTxn to their participants. There can be as many of them as the shard keeps
// decisions, so it stores nothing per commit. It cycles through them in timestamp order and skips those that involve an
// unreachable shard, so these cannot starve the others.
type redriver struct {
	timer timer // calls redrive while there are such commits

	age time.Duration
	max int // limits running, to leave capacity for transactions in doubt

	running int
	// samples records the newest commit known at each time, in ascending order. It has at most samplesPerAge+1 entries.
	samples []timestampSample
	// cursor is the last commit examined, and passStart is when the current pass over all commits started.
	cursor    txn.Attempt
	passStart time.Time
	// more is set if the last scan stopped before the end.
	more bool
	// unreachable holds the shards that failed to respond, with the time of the last failure or probe.
	unreachable map[txn.ShardID]time.Time
}

// reset discards all progress when this replica stops serving.
func (r *redriver) reset() {
	r.running, r.samples, r.cursor, r.passStart, r.more = 0, nil, txn.Attempt{}, time.Time{}, false
	clear(r.unreachable)
}

// sample records the timestamp of the newest commit, and returns the one that was newest RedriveAge ago, or 0.
func (r *redriver) sample(now time.Time, newest txn.Timestamp) txn.Timestamp {
	last := len(r.samples) - 1
	if last < 0 || now.Sub(r.samples[last].at) >= r.age/samplesPerAge {
		r.samples = append(r.samples, timestampSample{at: now, newest: newest})
	}
	for len(r.samples) > 1 && now.Sub(r.samples[1].at) >= r.age {
		r.samples = r.samples[1:]
	}
	if first := r.samples[0]; now.Sub(first.at) >= r.age {
		return first.newest
	}
	return 0
}

// start returns the position for the next scan: the cursor, or the beginning if the last pass is complete and started
// at least RedriveAge ago.
func (r *redriver) start(now time.Time) txn.Attempt {
	if !r.more && now.Sub(r.passStart) >= r.age {
		r.cursor, r.passStart = txn.Attempt{}, now
	}
	return r.cursor
}

// recordResponse records whether a shard responded.
func (r *redriver) recordResponse(shard txn.ShardID, responded bool, now time.Time) {
	if responded {
		delete(r.unreachable, shard)
	} else {
		r.unreachable[shard] = now
	}
}

// isUnreachable reports whether the last request to a shard failed.
func (r *redriver) isUnreachable(shard txn.ShardID) bool {
	_, unreachable := r.unreachable[shard]
	return unreachable
}

// unreachableShards returns the shards whose last request failed within RedriveAge. After a longer time they may have
// recovered.
func (r *redriver) unreachableShards(now time.Time) map[txn.ShardID]bool {
	shards := make(map[txn.ShardID]bool, len(r.unreachable))
	for shard, at := range r.unreachable {
		shards[shard] = now.Sub(at) < r.age
	}
	return shards
}

// mayRedrive reports whether resending a commit can succeed now. Once per RedriveAge it lets one commit through to an
// unreachable shard, as a probe.
func (r *redriver) mayRedrive(participants []txn.ShardID, now time.Time) bool {
	return !slices.ContainsFunc(participants, func(shard txn.ShardID) bool {
		at, unreachable := r.unreachable[shard]
		return unreachable && now.Sub(at) < r.age
	})
}

// recordProbe postpones the next probe of the participants that are unreachable.
func (r *redriver) recordProbe(participants []txn.ShardID, now time.Time) {
	for _, shard := range participants {
		if _, unreachable := r.unreachable[shard]; unreachable {
			r.unreachable[shard] = now
		}
	}
}

// scheduleRedrive schedules the next scan of the commits without an EndTxn.
func (t *terminator) scheduleRedrive() {
	if s := t.server; !t.redriver.timer.isSet() {
		s.setTimer(&t.redriver.timer, s.loop.Now().Add(redriveScanEvery*s.options.scanInterval))
	}
}

// redrive continues the scan, and resends the commits that this process has known for at least RedriveAge.
func (t *terminator) redrive() {
	r, s, now := &t.redriver, t.server, t.server.loop.Now()
	if s.servingTerm() == nil {
		return
	}
	unended := s.state.Unended(r.start(now), unendedScanMax)
	old := r.sample(now, s.state.NewestUnended())
	r.more = len(unended) == unendedScanMax
	for _, commit := range unended {
		if commit.Attempt.TS > old {
			r.more = false // all later commits are younger
			break
		}
		if !t.redriveOne(commit, now) {
			r.more = true
			break
		}
		r.cursor = commit.Attempt
	}
	if r.more {
		s.setTimer(&r.timer, now.Add(s.options.scanInterval))
	} else if s.state.Counters().Unended > 0 {
		t.scheduleRedrive()
	}
}

// redriveOne resends one commit, if appropriate. It returns false if there is no capacity for another termination.
func (t *terminator) redriveOne(commit history.Unended, now time.Time) bool {
	r := &t.redriver
	if t.running[commit.Attempt] != nil {
		return true
	}
	if r.running >= min(r.max, t.capacity()) {
		return false
	}
	if r.mayRedrive(commit.Participants, now) {
		r.recordProbe(commit.Participants, now)
		t.begin(&termination{attempt: commit.Attempt, isRedrive: true}, commit.Participants)
	}
	return true
}
