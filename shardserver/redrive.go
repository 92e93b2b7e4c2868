package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// unendedScanMax is how many commits without an END are checked at a time, with the server's lock held.
	unendedScanMax = 1024
	// redriveScanEvery is how many times ScanInterval passes between two scans of these commits, as long as one scan
	// covers all of them.
	redriveScanEvery = 10
)

// redriver chooses the commits without an END that are sent to their participants again. There may be as many as
// the shard keeps decisions, so the redriver stores nothing for each commit. It goes through all of them in
// timestamp order, repeatedly, and skips those that need a shard which does not answer. However many these are,
// every other commit gets its turn.
type redriver struct {
	timer timer // calls redrive while there are such commits

	age time.Duration
	max int // the most concurrent terminations for these commits, which leaves room for transactions in doubt

	running int
	// samples records up to which commit this process had seen at which time; ascending, at most
	// sightingsPerAge+1.
	samples []timestampSample
	// cursor is the last commit that was checked, and begun is when the current pass over all commits started.
	cursor    txn.Attempt
	passStart time.Time
	// more: the last scan did not reach the end.
	more bool
	// unreachable is when a shard last failed to answer, or was last tried after that.
	unreachable map[txn.ShardID]time.Time
}

// reset starts from the beginning, because another primary has been serving or will be.
func (r *redriver) reset() {
	r.running, r.samples, r.cursor, r.passStart, r.more = 0, nil, txn.Attempt{}, time.Time{}, false
	clear(r.unreachable)
}

// sample records the newest commit, and returns the commit that was the newest one RedriveAge ago.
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

// start returns the position at which to continue: where the last scan stopped; or the beginning, if the last pass
// is complete and RedriveAge has passed since it started.
func (r *redriver) start(now time.Time) txn.Attempt {
	if !r.more && now.Sub(r.passStart) >= r.age {
		r.cursor, r.passStart = txn.Attempt{}, now
	}
	return r.cursor
}

// recordResponse records whether a shard answered.
func (r *redriver) recordResponse(shard txn.ShardID, answered bool, now time.Time) {
	if answered {
		delete(r.unreachable, shard)
	} else {
		r.unreachable[shard] = now
	}
}

// isUnreachable reports whether a shard did not answer when it was last asked.
func (r *redriver) isUnreachable(shard txn.ShardID) bool {
	_, unreachable := r.unreachable[shard]
	return unreachable
}

// unreachableShards returns the shards that did not answer when last asked, if that was within RedriveAge. If they have
// not been asked for longer, they may be back.
func (r *redriver) unreachableShards(now time.Time) map[txn.ShardID]bool {
	shards := make(map[txn.ShardID]bool, len(r.unreachable))
	for shard, at := range r.unreachable {
		shards[shard] = now.Sub(at) < r.age
	}
	return shards
}

// mayRedrive reports whether sending a commit again may succeed now. In each RedriveAge, one commit is let through to
// a silent shard, to find out whether the shard is back.
func (r *redriver) mayRedrive(participants []txn.ShardID, now time.Time) bool {
	if slices.ContainsFunc(participants, func(shard txn.ShardID) bool {
		at, unreachable := r.unreachable[shard]
		return unreachable && now.Sub(at) < r.age
	}) {
		return false
	}
	for _, shard := range participants {
		if _, unreachable := r.unreachable[shard]; unreachable {
			r.unreachable[shard] = now
		}
	}
	return true
}

// scheduleRedrive makes the redriver look at the commits without an END after a while.
func (t *terminator) scheduleRedrive() {
	if s := t.server; !t.redriver.timer.isSet() {
		s.setTimer(&t.redriver.timer, s.loop.Now().Add(redriveScanEvery*s.options.ScanInterval))
	}
}

// redrive starts the next terminations of commits without an END that this process has known for at least
// RedriveAge.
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
			r.more = false // all later commits are younger still
			break
		}
		if !t.redriveOne(commit, now) {
			r.more = true
			break
		}
		r.cursor = commit.Attempt
	}
	if r.more {
		s.setTimer(&r.timer, now.Add(s.options.ScanInterval))
	} else if s.state.Counters().Unended > 0 {
		t.scheduleRedrive()
	}
}

// redriveOne returns false if there is no room for another termination now.
func (t *terminator) redriveOne(commit history.Unended, now time.Time) bool {
	r := &t.redriver
	if t.running[commit.Attempt] != nil {
		return true
	}
	if r.running >= min(r.max, t.capacity()) {
		return false
	}
	if r.mayRedrive(commit.Participants, now) {
		t.begin(&termination{attempt: commit.Attempt, isRedrive: true}, commit.Participants)
	}
	return true
}
