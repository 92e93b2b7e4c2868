package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// termsTimeout limits one request for terms, so that the next one uses a newer map.
	termsTimeout = 5 * time.Second
	// The pause between these requests is a quarter of the time waited so far, within these bounds.
	termsPauseMin = 10 * time.Millisecond
	termsPauseMax = 200 * time.Millisecond
)

// ErrRolledBack means that a shard has returned to an earlier state, or cannot show that it has not.
var ErrRolledBack = errors.New("backup: a shard may have lost writes")

var (
	// errUnidentified is the ErrRolledBack of a history that has no identity.
	errUnidentified = fmt.Errorf("%w", ErrRolledBack)
	errUnresolved   = errors.New("backup: the timestamp is not resolved yet")
)

// anchor identifies the history of all keys up to a timestamp, by the terms that have resolved it; see package lineage.
// Whatever is read up to that timestamp, between taking an anchor and verifying it, belongs to that history.
type anchor struct {
	at txn.Timestamp
	// terms are hexadecimal IDs, ascending. Without any, the history is not identified, and the anchor verifies nothing.
	terms []string
}

// firstAnchor returns the anchor of a timestamp, which has no terms if a shard has no record of that time.
func firstAnchor(ctx context.Context, c *clerk.Clerk, at txn.Timestamp) (anchor, error) {
	terms, err := awaitTerms(ctx, c, at, 0)
	if errors.Is(err, errUnidentified) {
		err = nil
	}
	return anchor{at: at, terms: terms}, err
}

// limit returns the highest timestamp that needs no later anchor.
func (a anchor) limit() txn.Timestamp {
	if len(a.terms) == 0 {
		return math.MaxUint64
	}
	return a.at
}

// verify returns an ErrRolledBack unless the cluster still has the anchor's history.
func (a anchor) verify(ctx context.Context, c *clerk.Clerk) error {
	if len(a.terms) == 0 {
		return nil
	}
	terms, err := awaitTerms(ctx, c, a.at, a.at)
	if err == nil && !slices.Equal(terms, a.terms) {
		return fmt.Errorf("%w: the history up to %s has changed", ErrRolledBack, timeOf(a.at).Format(TimeLayout))
	}
	return err
}

// advance returns the anchor of a later timestamp in the same history. It verifies the old anchor last, so that no
// loss can fall between the two.
func (a anchor) advance(ctx context.Context, c *clerk.Clerk, to txn.Timestamp) (anchor, error) {
	if len(a.terms) == 0 || to == a.at {
		return anchor{at: to, terms: a.terms}, nil
	}
	terms, err := awaitTerms(ctx, c, to, a.at)
	if err == nil {
		err = a.verify(ctx, c)
	}
	if err != nil {
		return a, err
	}
	return anchor{at: to, terms: terms}, nil
}

// awaitTerms returns the terms of a timestamp, once all shards have resolved it. issued is a timestamp that the
// coordinator is known to have issued.
func awaitTerms(ctx context.Context, c *clerk.Clerk, at, issued txn.Timestamp) ([]string, error) {
	return awaitTermsOf(ctx, c, (*route.Map).Serving, at, issued)
}

// awaitResolved waits until the shards of a range have resolved a timestamp, so that a read there aborts no
// transaction. An undecided writer of other keys can prevent that, so it waits only until the timestamp is as old as
// any other snapshot. It leaves all errors to the read.
func awaitResolved(ctx context.Context, c *clerk.Clerk, within clerk.Range, at txn.Timestamp) {
	ctx, cancel := context.WithTimeout(ctx, age)
	defer cancel()
	holding := func(m *route.Map) []txn.ShardID { return m.Holding(within.From, within.To) }
	_, _ = awaitTermsOf(ctx, c, holding, at, 0)
}

// awaitTermsOf is awaitTerms for the shards that a function selects from the current map.
func awaitTermsOf(
	ctx context.Context, c *clerk.Clerk, shardsOf func(*route.Map) []txn.ShardID, at, issued txn.Timestamp,
) ([]string, error) {
	for began := time.Now(); ; {
		terms, failure := askTerms(ctx, route.Of(c), shardsOf, at)
		if failure == nil {
			return terms, nil
		}
		if _, err := timestampAbove(ctx, c, issued); err != nil { // also if the clerk cannot work any more
			return nil, err
		}
		if errors.Is(failure, errUnidentified) || errors.Is(failure, clerk.ErrUpgrade) {
			return nil, failure
		}
		if time.Since(began) > stallTimeout {
			return nil, fmt.Errorf("%w: %s", errStalled, failure.Error())
		}
		pause := min(max(time.Since(began)/4, termsPauseMin), termsPauseMax)
		if err := env.Sleep(ctx, env.Machine(), pause); err != nil {
			return nil, err
		}
	}
}

// timestampAbove returns a new timestamp, or an ErrRolledBack if that is not above one that was issued before.
func timestampAbove(ctx context.Context, c *clerk.Clerk, issued txn.Timestamp) (txn.Timestamp, error) {
	now, err := timestamp(ctx, c)
	if err == nil && now <= issued {
		return 0, fmt.Errorf("%w: the timestamps have gone back from %s to %s",
			ErrRolledBack, timeOf(issued).Format(TimeLayout), timeOf(now).Format(TimeLayout))
	}
	return now, err
}

// askTerms asks the selected shards of one map, whose shares ensure that they answer for all of their keys.
func askTerms(
	ctx context.Context, router *route.Router, shardsOf func(*route.Map) []txn.ShardID, at txn.Timestamp,
) ([]string, error) {
	current := router.Map()
	shards := shardsOf(current)
	terms, failures := make([][]string, len(shards)), make([]error, len(shards))
	var asking sync.WaitGroup
	for i, shard := range shards {
		request := &pb.TermsRequest{Timestamp: uint64(at), Share: current.Share(shard)}
		asking.Go(func() { terms[i], failures[i] = askShard(ctx, router, shard, request) })
	}
	asking.Wait()
	for _, failure := range failures {
		if errors.Is(failure, errUnidentified) {
			return nil, failure
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(terms...)))), errors.Join(failures...)
}

func askShard(ctx context.Context, router *route.Router, shard txn.ShardID, request *pb.TermsRequest) ([]string, error) {
	response, err := router.Do(ctx, route.Call{
		Group: uint32(shard), Request: &pb.Request{Body: &pb.Request_Terms{Terms: request}},
		Deadline: time.Now().Add(termsTimeout), Resend: true,
	})
	ids := response.GetTerms().GetIds()
	switch {
	case errors.Is(err, route.ErrVersion):
		return nil, fmt.Errorf("%w: shard %d: %w", clerk.ErrUpgrade, shard, err)
	case err != nil:
		return nil, err
	case !response.GetTerms().GetResolved():
		return nil, errUnresolved
	case len(ids) == 0 || slices.Contains(ids, lineage.Unknown):
		return nil, fmt.Errorf("%w: shard %d has no record of its history at %s",
			errUnidentified, shard, timeOf(txn.Timestamp(request.GetTimestamp())).Format(TimeLayout))
	}
	terms := make([]string, len(ids))
	for i, id := range ids {
		terms[i] = fmt.Sprintf("%016x", id)
	}
	return terms, nil
}

func timeOf(ts txn.Timestamp) time.Time { return time.UnixMilli(int64(ts.Millis())).UTC() }
