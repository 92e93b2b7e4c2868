package control

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/turns"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Shared is what all controls of a clerk use.
type Shared struct {
	*link.Link
	Mode callopt.Mode // clerk.Options.Concurrency
	// WantsSpans is set if a run must know the span of the values that come with a rejection.
	WantsSpans bool
	// OnRead is called with each value that a read without a lock returns.
	OnRead func(workset.Read)
	// Abort returns the clerk's error for a run that ends with a verdict, or else for a cause that prevents its retry.
	Abort func(verdict txn.Verdict, cause error) error

	claims      atomic.Uint64
	profiles    profileTable
	rounds      [64]roundsAverage // see roundsAt
	countShards func(oids []string) int
	timers      chan *turnTimer // idle ones; a sync.Pool would make simulations depend on the garbage collector
}

// Init prepares a Shared whose exported fields are set.
func (s *Shared) Init() {
	s.claims.Store(s.Env.Uint64() >> 16) // 48 random bits, so that clerks rarely collide
	s.profiles.seed = maphash.MakeSeed()
	s.countShards = func(oids []string) int { return len(s.ShardsOf(oids, nil)) }
	s.timers = make(chan *turnTimer, idleTurnTimersMax)
}

// NewClaim returns an id by which the shards recognize the requests of one owner of reservations or locks.
func (s *Shared) NewClaim() uint64 { return s.claims.Add(1) }

// claimCommit adds a claim to a request, if that is a commit.
func claimCommit(request *pb.Request, claim uint64, noDependencies bool) {
	switch body := request.GetBody().(type) {
	case *pb.Request_PrepareTxn:
		body.PrepareTxn.Claim = claim
		body.PrepareTxn.NoDependencies = noDependencies
	case *pb.Request_PrepareNow:
		body.PrepareNow.Claim = claim
		body.PrepareNow.NoDependencies = noDependencies
	case *pb.Request_CommitOnePhase:
		body.CommitOnePhase.Claim = claim
	case *pb.Request_CommitNow:
		body.CommitNow.Claim = claim
	}
}

// addValues adds a shard's response to the reads of a run.
func (s *Shared) addValues(run *Run, part *link.Part) error {
	response := part.Response.GetRead()
	if len(response.GetValues()) != len(part.OIDs) {
		return fmt.Errorf("%w: %d values for %d keys", link.ErrRefused, len(response.GetValues()), len(part.OIDs))
	}
	if given := txn.Timestamp(response.GetTimestamp()); given > run.Piggybacked {
		run.Piggybacked = given
		run.PiggybackedAt = s.Env.Now()
	}
	span := workset.SpanOf(response)
	for i, value := range response.GetValues() {
		read := workset.ReadOf(part.OIDs[i], part.Shard, value, response.GetAt())
		read.Span = span
		run.Set.AddRead(read)
		s.OnRead(read)
	}
	return nil
}

// AdmitRun waits until the shards have room for a run that is about to send the first request of its call.
func (s *Shared) AdmitRun(ctx context.Context, control Control, run *Run, shards []txn.ShardID) error {
	call := route.NewCall{Began: s.Env.Now(), Deadline: run.deadline(ctx), Commits: 1}
	if !run.IsCommitting {
		call.Reads = s.roundsAt(shards[0]).get()
	}
	err := s.Admit(ctx, shards, call)
	run.IsAdmitted = err == nil
	waited := env.Since(s.Env, call.Began)
	run.Watch.RecordQueued(waited)
	control.Observe(Event{Kind: Admitted, Shard: shards[0], Duration: waited})
	return err
}

// AdmitCommit returns when a run may send its commit. One that has read goes ahead of new calls, unless it is too late.
func (s *Shared) AdmitCommit(ctx context.Context, control Control, run *Run, shards []txn.ShardID) error {
	if !run.IsAdmitted {
		return s.AdmitRun(ctx, control, run, shards)
	}
	deadline := run.deadline(ctx)
	if deadline.IsZero() || callopt.IsRenewal(ctx) {
		return nil
	}
	for _, shard := range shards {
		if err := s.Router.AdmitCommit(uint32(shard), run.Began, deadline); err != nil {
			return link.RefusalError{Reason: err}
		}
	}
	return nil
}

// profileTable implements turns.Profiles. It is safe for concurrent use.
type profileTable struct {
	seed  maphash.Seed
	mu    sync.Mutex
	table turns.ProfileTable
}

func (t *profileTable) Estimate(key string) turns.Estimate {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.table.Estimate(hash)
}

func (t *profileTable) Add(key string, sample turns.Sample) {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.table.Add(hash, sample)
}

// roundsAverage is the moving average of the rounds of reads in the calls that begin at a shard. It is at least 1. It
// is safe for concurrent use, but may then lose a sample.
type roundsAverage struct{ extraThousandths atomic.Int64 }

func (s *Shared) roundsAt(shard txn.ShardID) *roundsAverage {
	return &s.rounds[int(shard)%len(s.rounds)]
}

func (a *roundsAverage) get() int { return 1 + int(a.extraThousandths.Load()+500)/1000 }

func (a *roundsAverage) add(rounds int) {
	old := 1000 + a.extraThousandths.Load()
	if step := (1000*int64(rounds) - old) / 8; step != 0 {
		a.extraThousandths.Store(old - 1000 + step)
	}
}
