package control

import (
	"context"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Plain is optimistic concurrency control, and has no state:
//
//  1. A run reads the newest values, and keeps their versions. Its requests have no claim, so no queue blocks them.
//  2. Its commit sends those versions and its writes to the shards.
//  3. Each shard validates that nothing has changed. Otherwise the call backs off, and runs its function again.
//
// Transactions from Begin start with it too.
type Plain struct{ *Shared }

// BeginRun makes every conflict run the function again.
func (p Plain) BeginRun(run *Run) Control {
	run.IsBaseline = true
	return p
}

// Read sends one request to each shard of the keys, and fetches the commit timestamp meanwhile.
func (p Plain) Read(ctx context.Context, run *Run, oids []string, intent Intent) error {
	run.PrefetchTimestamp(p.Link)
	var longestWait time.Duration
	defer func() { run.Watch.RecordQueued(longestWait) }()
	request := func(part *link.Part) *pb.Request { return run.readRequest(part.OIDs, intent) }
	return p.ReadAll(ctx, oids, request, func(part *link.Part) error {
		longestWait = max(longestWait, part.Queued())
		return p.addValues(run, part)
	})
}

func (r *Run) readRequest(oids []string, intent Intent) *pb.Request {
	request := wire.ReadRequest(pb.ReadMode_READ_MODE_UPDATE, oids)
	request.GetRead().WriteIntent = intent == ToWrite
	request.HoldUntil = uint64(r.HoldUntil)
	return request
}

// AwaitRetry leaves every retry to the backoff.
func (Plain) AwaitRetry(context.Context, *Run, Retry) (isDue bool, err error) { return false, nil }

// ExpectsConflict is false, because a read protects nothing.
func (Plain) ExpectsConflict([]string, Intent) bool { return false }

// ReadAhead does nothing.
func (Plain) ReadAhead(context.Context, *Run, []string) error { return nil }

// Annotate does nothing.
func (Plain) Annotate(*pb.Request) {}

// Observe does nothing.
func (Plain) Observe(Event) {}

// Conflict is nil, because only validation finds conflicts.
func (Plain) Conflict() error { return nil }

// BeforeCommit does nothing.
func (Plain) BeforeCommit(context.Context, *Run, workset.Content) error { return nil }

// EndRun does nothing.
func (Plain) EndRun(Outcome) {}

// End does nothing.
func (Plain) End(_ context.Context, result error) error { return result }

// Unqueued is Plain for the validation of reads whose run continues. No reservation blocks it, not even that of the run.
type Unqueued struct{ Plain }

// Annotate puts the request first in every queue.
func (Unqueued) Annotate(request *pb.Request) { request.Priority = uint64(callopt.RenewalPriority) }
