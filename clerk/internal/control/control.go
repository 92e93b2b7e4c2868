// Package control has the clerk's concurrency control: the ways to keep a run from conflicting with others. There are
// three, and each call of Update has one:
//
//   - Plain does nothing about conflicts, and so is plain optimistic concurrency control. Read it first.
//   - Turns, the default, waits in the queues of contended keys.
//   - Locks is two-phase locking, for the benchmark.
//
// The shards validate every commit in the same way, so a mistake of a control costs time, but never a wrong result.
//
// To add a mode, declare it in internal/parts/callopt/mode.go, and add it to UsesLocks if it takes locks. Implement
// [Control] in a type that embeds [Plain], and return that from [Shared.Select]. Then add a row to
// internal/measure/benchmode/modes.go, which the benchmark's flags, sweeps and reports follow.
package control

import (
	"context"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/callopt"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Control is the concurrency control of a call. The methods are in the order of a run's life. They are safe for
// concurrent use, because a goroutine that the function has started may outlive its run.
type Control interface {
	// BeginRun prepares a run. It returns the control of that run, which also begins the next one.
	BeginRun(run *Run) Control
	// ExpectsConflict reports whether a run that reads some keys from a snapshot should Read them first.
	ExpectsConflict(oids []string, intent Intent) bool
	// ReadAhead precedes the first read of a retry that knows no values, and may add some to run.Local.
	ReadAhead(ctx context.Context, run *Run, oids []string) error
	// Read adds the newest values of some distinct, sorted keys to run.Set.
	Read(ctx context.Context, run *Run, oids []string, intent Intent) error
	// Annotate adds to a request that the clerk sends itself: a scan or a commit.
	Annotate(request *pb.Request)
	// Observe reports what else happens to the run.
	Observe(event Event)
	// Conflict returns the error of a run that the control has already aborted, or nil.
	Conflict() error
	// BeforeCommit returns when the commit may be sent, or with the error of the commit.
	BeforeCommit(ctx context.Context, run *Run, all workset.Content) error
	// EndRun follows the last request of a run.
	EndRun(outcome Outcome)
	// AwaitRetry follows a conflict. Unless it reports that the retry is due, the clerk backs off.
	AwaitRetry(ctx context.Context, run *Run, retry Retry) (isDue bool, err error)
	// End ends a call with this result, and may add an explanation to it.
	End(ctx context.Context, result error) error
}

// Storage is room for the default control, which then needs no allocation.
type Storage struct{ turns Turns }

// Select returns the control of a new call.
func (s *Shared) Select(ctx context.Context, storage *Storage) Control {
	switch s.Mode {
	case callopt.ModeOCC:
		return Plain{s}
	case callopt.ModeNoWait, callopt.ModeWaitDie:
		return newLocks(s, s.Mode == callopt.ModeWaitDie)
	default:
		storage.turns.begin(ctx, s, s.Mode != callopt.ModeQueues)
		return &storage.turns
	}
}

// Run is the part of a transaction that its control may use.
type Run struct {
	Set   *workset.Set
	Watch *link.Stopwatch
	Began time.Time
	// RemoteDeadline is nil unless a server makes the call for a client; see callopt.Schedule.
	RemoteDeadline func() time.Time
	Local          Local
	Offer          *Offer        // if it is set, Read may fill it
	HoldUntil      txn.Timestamp // of its reads; see pb.Request

	// The commit may use one of these timestamps. A shard sends Piggybacked with a read that had to wait.
	Prefetch      link.Prefetch
	Piggybacked   txn.Timestamp
	PiggybackedAt time.Time
	Pipeline      *callopt.Pipeline // if it is set, the previous commit makes the prefetch

	Snapshots int // counts the calls of Txn.Snapshot, which discard those timestamps

	IsAdmitted     bool // the call has passed the gate
	IsCommitting   bool // Txn.Commit was called
	IsCutShort     bool // the function of a remote client has ended at a conflict
	SharesSnapshot bool // Txn.Snapshot has the snapshot of the run's consistent reads

	// BeginRun sets IsLocked if no value that the run reads can change, so that it needs no snapshot and can use no
	// cache. It sets IsBaseline if every conflict must run the function again, as in the textbook.
	IsLocked, IsBaseline bool

	// These describe the run from which Fork has made this one.
	hasRead, knowsValues bool
}

// Fork returns a run for one read, which puts its values into a set of its own. It shares nothing with r that can
// change, so the reads of several goroutines can overlap. It has the timestamps of r until Join.
func (r *Run) Fork(found *workset.Set) Run {
	side := Run{
		Set: found, Watch: r.Watch, Began: r.Began, RemoteDeadline: r.RemoteDeadline, Offer: r.Offer,
		Local: Local{Previous: r.Local.Previous}, HoldUntil: r.HoldUntil, Snapshots: r.Snapshots,
		IsAdmitted: r.IsAdmitted, IsCommitting: r.IsCommitting, Pipeline: r.Pipeline,
		hasRead: r.Set.Reads.Len() > 0, knowsValues: len(r.Local.Known) > 0,
	}
	side.TakeTimestamps(r)
	return side
}

// Join follows a successful read of a run from Fork. The commit must follow every snapshot, so it cannot use the
// timestamps of a read that has overlapped with one.
func (r *Run) Join(side *Run) {
	r.IsAdmitted = r.IsAdmitted || side.IsAdmitted
	if side.Snapshots == r.Snapshots && (side.Prefetch.IsRequested() || side.Piggybacked != 0) {
		r.TakeTimestamps(side)
	}
	side.Prefetch.Discard()
}

func (r *Run) hasValues() bool { return r.hasRead || r.Set.Reads.Len() > 0 }

// Local is what a run knows without a request. It is empty unless the control fills it.
type Local struct {
	Previous Footprint
	// Known has values from the rejection of the previous run, or that were read ahead. They arrived at KnownAt.
	Known   map[string]workset.Read
	KnownAt time.Time
}

// Footprint is what a rejected run has read and written. The next run probably does the same.
type Footprint struct {
	Reads  []string
	writes map[string]bool
}

// HasFootprint reports whether the run follows a rejected one, whose keys the control protects. Such a run takes no
// shortcut that could cost it that protection.
func (r *Run) HasFootprint() bool { return r.Local.Previous.writes != nil }

// PrefetchTimestamp requests a timestamp at the run's first read or scan.
func (r *Run) PrefetchTimestamp(l *link.Link) {
	if !r.hasValues() && !r.Prefetch.IsRequested() && r.Pipeline == nil {
		r.Prefetch.Request(l)
	}
}

// PrefetchForPipeline requests the timestamp of the next commit, once this one has that of an attempt.
func (r *Run) PrefetchForPipeline(l *link.Link) {
	if r.Pipeline != nil {
		(*link.Prefetch)(r.Pipeline).Request(l)
	}
}

// TakeFromPipeline takes the timestamp that the previous commit has requested.
func (r *Run) TakeFromPipeline() {
	if r.Pipeline != nil {
		r.Prefetch.Discard()
		r.Prefetch = link.Prefetch(*r.Pipeline)
		*r.Pipeline = callopt.Pipeline{}
	}
}

// TakeTimestamps moves the prefetched and piggybacked timestamps of an auxiliary run to r, or back.
func (r *Run) TakeTimestamps(other *Run) {
	r.Prefetch.Discard()
	r.Prefetch = other.Prefetch
	r.Piggybacked = other.Piggybacked
	r.PiggybackedAt = other.PiggybackedAt
	other.Prefetch = link.Prefetch{}
	other.Piggybacked = 0
}

// deadline returns the time by which a request with this context must have led to a commit, or the zero time.
func (r *Run) deadline(ctx context.Context) time.Time {
	if r.RemoteDeadline != nil {
		return r.RemoteDeadline()
	}
	deadline, _ := ctx.Deadline()
	return deadline
}

// Intent is the purpose of a read.
type Intent uint8

// The purposes of a read.
const (
	ToRead    Intent = iota
	ToWrite          // the function will write the keys
	ToConsult        // the commit will not validate the read, which is from Txn.Snapshot
)

// Outcome is how a run has ended.
type Outcome struct{ HasCommitted, MayBeRetried bool }

// Retry is what the clerk repeats after a conflict.
type Retry uint8

// The kinds of retry.
const (
	RetryFunction  Retry = iota
	RetryCommit          // the same commit
	RetryRefreshed       // the commit, with reads that only renewals have changed
)

// EventKind is what has happened to a run. Its comment names the fields of the Event.
type EventKind uint8

// The kinds of event.
const (
	Admitted     EventKind = iota // Shard's gate has let the call pass after Duration
	Reading                       // a scan or a read of a snapshot is about to be sent
	Responded                     // Shard has sent Response to an annotated request, which has failed if that is nil
	Delayed                       // a commit has needed Duration to reach a shard
	Committed                     // at Shards
	NotCommitted                  // some of Shards may not have responded
	Rejected                      // Run has aborted, and the shards have sent Newest
	Revalidating                  // only the reads of Run are validated, because it has failed
)

// Event is the argument of Control.Observe.
type Event struct {
	Kind     EventKind
	Shard    txn.ShardID
	Shards   []txn.ShardID
	Duration time.Duration
	Response *pb.Response
	Run      *Run
	// Newest has the keys that the rejected parts of a commit have read. Those without a value must be read again.
	Newest map[string]*workset.Read
}
