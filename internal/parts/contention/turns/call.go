// Package turns decides how a call of Update uses the wait queues of hot keys: whether a read waits for its turn, how
// long a wait and a turn may last, and when the call gives up its reservations. Package waitqueue is the shard's side,
// and docs/internals/HOT-KEYS.md explains both. A wrong decision costs a retry or a refusal, never a wrong result.
//
// A Call is a state machine without a lock, a clock or I/O. Its driver, the clerk, reports the events of each run:
//
//	BeginRound, Reserved, AfterRead, ResumeFunction   for each round of reads
//	BeginCommit, Committed                            for the commit
//	Rejected, BeginWait, AfterWait, BeginRetry        after a conflict
//
// Each method is an event, and its results are the decisions: the Flags of a request, the shards at which to renew or
// release reservations, and the time of the next TimerFired. End adds the call to the Profiles of its keys, from which
// later calls learn.
//
// Times and durations are in nanoseconds. Times are positive, and 0 means none. testdata/rules.txt lists the special
// cases under five principles, and testdata/scripts has a script for each principle.
package turns

import (
	"slices"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

const (
	millisecond    = int64(1e6)
	reservationMax = int64(timeouts.ReservationMax)
	ageMax         = int64(timeouts.AgeMax)
	retryAgeMax    = int64(timeouts.RetryAgeMax)
)

// Options describes a call.
type Options struct {
	Profiles Profiles
	// CountShards returns the number of shards that have some keys.
	CountShards func(keys []string) int
	Began       int64
	// IsRenewal is set for the renewal of a lease, which goes first in all queues after RenewalDelay.
	IsRenewal    bool
	RenewalDelay int64
	// IsRemote is set if a server makes the call for a client, whose function runs between its requests.
	IsRemote bool
	// ExcludesFunction is set if that function extends the deadline by its own duration.
	ExcludesFunction bool
	// Age is how long before Began the client's call began, and FirstRun the duration of a run in that time.
	Age, FirstRun int64
}

// Moment is the time of an event, with the call's deadline, which a remote client can move.
type Moment struct{ Now, Deadline int64 }

// Call is the state of one call, for all runs of its function. It must not be copied after Begin.
type Call struct {
	options   Options
	priority  int64 // see Flags.Priority
	roundTrip int64
	run       runState
	record    callRecord
	// granted is set if a shard has reported a reservation since the last commit began.
	granted bool
	// retries is the number of runs before the current one.
	retries int
	// tries counts those that have failed.
	tries int64
	// hasPromised is set if the shards were last told that the call waits nowhere else.
	hasPromised bool
	held        []Reservation
}

// Reservation names a shard at which the call may have reserved keys.
type Reservation struct {
	Shard   txn.ShardID
	renewed int64
}

// runState is the part of a Call that belongs to the current run.
type runState struct {
	// began is when the run began, plus the time that it has been blocked.
	began int64
	// turnBegan is 0 until the run holds a reservation. It also moves by the time blocked.
	turnBegan int64
	// turnEnd is valid in the function, and 0 if the turn has no limit.
	turnEnd int64
	// isCommitting is set from the run's first attempt to commit.
	isCommitting bool
	// resumed is when the caller's code has continued, or 0 during a read or a commit. function is its time so far.
	resumed, function int64
	// unqueued is set once the run has given up its reservations.
	unqueued bool
	// mode belongs to the current read, and busyShard is where its last try has failed.
	mode      readMode
	busyShard txn.ShardID
	// usesKeys is set once the run may have keys that a repeated read would not reserve again.
	usesKeys bool
	// lastWait is set if the run is not expected to wait at another shard.
	lastWait bool
	// atOneShard is set if all its keys are at one shard.
	atOneShard bool
	hasIntent  bool
	overlaps   bool // see Overlap
}

// Begin starts the first run of a zero Call. If the call ignores its deadline, its Moments must have none.
func (c *Call) Begin(options Options) (ignoresDeadline bool) {
	c.options = options
	c.priority = options.Began
	c.priority -= options.Age // rule: RemoteCallKeepsItsAge
	c.limitAge(options.Began)
	c.run.began = options.Began
	c.record.keys = c.record.firstKeys[:0]
	c.coverRun(options.FirstRun) // rule: TurnCoversRemoteRun
	return options.IsRenewal     // rule: RenewalIsNotRefused
}

// SetRoundTrip sets the expected time of a request.
func (c *Call) SetRoundTrip(roundTrip int64) { c.roundTrip = roundTrip }

// limitAge keeps the priority plausible for new reservations. Existing ones would lose their place if it changed.
func (c *Call) limitAge(now int64) {
	if len(c.held) == 0 { // rule: AgeIsBounded
		c.priority = max(c.priority, now-ageMax)
	}
}

// Rejection is the state of a call after a conflict.
type Rejection struct {
	// IsGranted is set if a shard that has rejected the commit keeps a reservation for the retry.
	IsGranted bool
	// HasNewPriority is set if the call must wait for its turn again, which moves the reservations.
	HasNewPriority bool
	// IsRetryStrict is what BeginRetry will return.
	IsRetryStrict bool
	// OverlongRun is the duration of the run with its commit, if no turn could have covered that.
	OverlongRun int64
}

// Rejected is called after a conflict. It limits the age of the call, whose reservations the shards may no longer have.
//
// A call must not become younger while it has its turn: it would have to yield to those that wait for it.
func (c *Call) Rejected(now int64) Rejection {
	rejection := Rejection{IsGranted: c.granted, IsRetryStrict: c.retries+1 >= optimisticRuns}
	if took := now - c.run.began; took >= reservationMax {
		rejection.OverlongRun = took
	}
	if now-c.priority > retryAgeMax { // rule: AgeIsBounded
		c.priority = now - retryAgeMax
		rejection.HasNewPriority = true
	}
	return rejection
}

func (c *Call) heldShards() (shards []txn.ShardID) {
	for _, reservation := range c.held {
		shards = append(shards, reservation.Shard)
	}
	return shards
}

// Reserved notes a reservation that a shard has confirmed, or may have made for a request without a response.
func (c *Call) Reserved(shard txn.ShardID, confirmed bool, now int64) {
	c.granted = c.granted || confirmed
	c.record.contended = true
	if i := slices.IndexFunc(c.held, func(r Reservation) bool { return r.Shard == shard }); i >= 0 {
		c.held[i].renewed = now
		return
	}
	c.held = append(c.held, Reservation{Shard: shard, renewed: now})
}

// Release has the reservations that the driver must end, and the flags of those requests. The zero value has none.
type Release struct {
	Held  []Reservation
	Flags Flags
	// WroteNothing is set if the run has had its time, and has sent no writes. It matters only at the end of a call.
	WroteNothing bool
}

// Release gives up all reservations. Unless that follows a try, the run's further reads bypass the queues.
func (c *Call) Release(at Moment) (release Release) {
	if len(c.held) > 0 {
		hadTime := c.record.refusedAt == 0 && (at.Deadline == 0 || at.Now < at.Deadline)
		release = Release{Held: c.held, Flags: c.Request(false, at)}
		release.WroteNothing = hadTime && (!c.run.isCommitting || len(c.record.writes) == 0)
	}
	c.held = nil
	c.run.unqueued = c.run.mode != waitAtOneShard
	c.run.turnBegan = 0
	return release
}

// RenewExpiring returns the shards whose reservations must be renewed, or could expire during the next read.
func (c *Call) RenewExpiring(now int64) (shards []txn.ShardID) {
	shards = c.renew(int64(timeouts.Renewal), now) // rule: ReadsRenew
	return shards
}

// RenewAll returns the shards at which a retry waits for its turn, which renews their reservations.
func (c *Call) RenewAll(now int64) []txn.ShardID { return c.renew(0, now) }

func (c *Call) renew(ageMin, now int64) (shards []txn.ShardID) {
	for i, reservation := range c.held {
		if now-reservation.renewed >= ageMin {
			shards = append(shards, reservation.Shard)
			c.held[i].renewed = now
		}
	}
	return shards
}

// Commit is the decision about a run that has reached its commit.
type Commit struct {
	// IsFirst is set for the run's first attempt to commit.
	IsFirst bool
	// SkipFor is the key of an expected conflict, or "". The run then fails without a request, and its retry waits in
	// the queues instead of backing off.
	SkipFor string
}

// BeginCommit ends the measurement of a run. The writes are sorted by key.
func (c *Call) BeginCommit(writes []txn.WriteEntry, at Moment) Commit {
	commit := Commit{IsFirst: !c.run.isCommitting}
	if len(writes) > 0 {
		commit.SkipFor = c.expectedConflict(at)
	}
	c.leaveFunction(at.Now)
	c.limitAge(at.Now)
	if commit.IsFirst {
		c.addRun(at.Now-c.run.began, writes)
	}
	c.granted = commit.SkipFor != ""
	c.run.mode = waitEverywhere
	c.run.isCommitting = true
	return commit
}

// Committed notes a commit, which ends the reservations at its shards, except with Flags.KeepsTurn.
func (c *Call) Committed(shards []txn.ShardID) {
	if c.keepsTurn() {
		for _, shard := range shards {
			c.Reserved(shard, false, c.run.began)
		}
		return
	}
	c.held = slices.DeleteFunc(c.held, func(r Reservation) bool { return slices.Contains(shards, r.Shard) })
}

// BeginRetry begins the next run. hasTurn is set if it already has its turn at the keys of the previous one. A strict
// call has used up its optimistic runs, and gives up nothing for the sake of others.
func (c *Call) BeginRetry(hasTurn bool, now int64) (isStrict bool) {
	c.run = runState{began: now, usesKeys: hasTurn}
	c.retries++
	return c.isStrict()
}

// RepeatCommit counts a commit that is sent again as a retry, so that its call eventually becomes strict.
func (c *Call) RepeatCommit() { c.retries++ }

func (c *Call) isRetry() bool { return c.retries > 0 }

func (c *Call) isStrict() bool {
	return c.retries >= optimisticRuns // rule: OptimismEnds
}
