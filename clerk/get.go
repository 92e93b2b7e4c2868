package clerk

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// declinedRetryDelay is how long the clerk fetches the timestamps of reads itself, after a shard could not.
const declinedRetryDelay = 10 * time.Second

// viewKeys is View for a function whose only read is that of these keys. If their shard can fetch the timestamp in its
// process, the snapshot gets it with that read, which saves a round trip.
func (c *Clerk) viewKeys(ctx context.Context, oids []string, read func(*Snapshot) error) error {
	if c.timestampingShard(oids) == 0 {
		return c.View(ctx, read)
	}
	began, watch := c.beginView()
	defer c.reportTiming(watch)
	return c.viewAt(ctx, began, &Snapshot{clerk: c, watch: watch}, read)
}

// timestampingShard returns the shard that has all the keys, if it should fetch the timestamp of their read, or else 0.
func (c *Clerk) timestampingShard(oids []string) txn.ShardID {
	if len(oids) == 0 || len(oids) > txn.KeysMax || c.link.Closed.Load() {
		return 0
	}
	current := c.router.Map()
	shard := current.Locate(oids[0])
	isElsewhere := func(oid string) bool { return current.Locate(oid) != shard }
	if slices.ContainsFunc(oids[1:], isElsewhere) || !c.router.BesideCoordinator(uint32(shard)) {
		return 0
	}
	if declined := c.currentDeclined.Load(); declined != nil && c.env.Now().Sub(*declined) < declinedRetryDelay {
		return 0
	}
	return shard
}

// readCurrent gives the snapshot its timestamp. It returns the read of the keys if their shard has served that too.
// After a failure the clerk fetches the timestamp itself, because a move may have divided the keys.
func (s *Snapshot) readCurrent(ctx context.Context, oids []string) (_ *link.Part, err error) {
	c := s.clerk
	if shard := c.timestampingShard(oids); shard != 0 {
		sent := c.env.Now()
		round := link.NewRound()
		round.Parts = append(round.Parts, link.Part{Shard: shard, OIDs: oids})
		c.link.SendAll(ctx, round, currentRequest)
		part := &round.Parts[0]
		s.timestamp = txn.Timestamp(part.Response.GetSnapshot().GetTimestamp())
		switch err := part.Err; {
		case s.timestamp != 0:
			c.router.ObserveTimestamp(s.timestamp, sent)
			if len(part.Response.GetSnapshot().GetValues()) == 0 { // an undecided writer blocks it
				return nil, nil
			}
			return part, nil
		case err == nil:
			c.currentDeclined.Store(new(c.env.Now()))
		case errors.Is(err, route.ErrLimit): // the read at a timestamp splits a response that is too large
		case !link.Retryable(err):
			return nil, link.ClientError(err)
		case c.link.Backoff(ctx, c.options.BackoffMin) != nil:
			return nil, c.link.Unavailable(ctx, err)
		}
	}
	defer s.watch.Start(link.StageTimestamp).End()
	s.timestamp, err = c.timestamp(ctx)
	return nil, err
}

func currentRequest(part *link.Part) *pb.Request {
	snapshot := &pb.SnapshotRequest{Oids: wire.OIDs(part.OIDs), Current: true}
	return &pb.Request{Body: &pb.Request_Snapshot{Snapshot: snapshot}}
}
