package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// footprint has the keys and ranges whose shards a request needs.
type footprint struct {
	keys   []string
	ranges []clerk.Range
}

func (f *footprint) addReads(seen *readSet) {
	if seen == nil {
		return
	}
	f.keys = append(f.keys, seen.keys...)
	for _, r := range seen.ranges {
		f.ranges = append(f.ranges, r.Range)
	}
}

// readFootprint includes the earlier reads of the request's turn, which it may have to repeat.
func (c *call) readFootprint(request *readRequest) footprint {
	f := footprint{keys: request.keys()}
	for _, scan := range request.Ranges {
		f.ranges = append(f.ranges, scan.bounds())
	}
	var token readSet
	if token.UnmarshalText([]byte(c.r.Header.Get(turnHeader))) == nil && request.At != 0 {
		for _, past := range c.turns.readsOf(token.sum, c.entry) {
			f.addReads(&past)
		}
	}
	return f
}

func (r *commitRequest) footprint(record recordSlot) footprint {
	f := r.written()
	f.keys = append(f.keys, record.key)
	for _, seen := range r.Seen {
		f.addReads(seen)
	}
	for _, condition := range r.Expect {
		f.keys = append(f.keys, string(condition.Key))
	}
	return f
}

// written returns the keys that the request writes, and the ranges that it deletes.
func (r *commitRequest) written() (f footprint) {
	for i := range r.Writes {
		if w := &r.Writes[i]; w.isSet() {
			f.ranges = append(f.ranges, w.bounds())
		} else {
			f.keys = append(f.keys, string(w.Key))
		}
	}
	return f
}

// reaches reports whether the coordinator and the shards of a footprint respond. It tells a wait in a queue from one
// that another gateway might avoid. Its reads wait neither in the queues nor for admission.
func (c *call) reaches(ctx context.Context, needs footprint) bool {
	ctx = callopt.MarkRenewal(ctx)
	keyOfShard := map[uint32]string{}
	for _, key := range needs.keys {
		keyOfShard[c.clerk.ShardOf(key)] = key
	}
	var probes sync.WaitGroup
	errs, next := make([]error, 1+len(keyOfShard)), 1
	for _, key := range keyOfShard {
		err := &errs[next]
		next++
		probes.Go(func() { _, *err = c.clerk.GetLatest(ctx, key) }) // a snapshot could make a commit try again
	}
	errs[0] = c.clerk.View(ctx, func(s *clerk.Snapshot) error { return probeRanges(ctx, s, needs.ranges) })
	probes.Wait()
	return ctx.Err() == nil && !slices.ContainsFunc(errs, isUnavailable)
}

func probeRanges(ctx context.Context, s *clerk.Snapshot, ranges []clerk.Range) error {
	for _, r := range ranges {
		for _, err := range s.Scan(ctx, r, clerk.ScanOptions{Limit: 1, KeysOnly: true}) {
			if isUnavailable(err) {
				return err
			}
		}
	}
	return nil
}

// isUnavailable is false for an error that is a shard's response, such as a missing key or grant.
func isUnavailable(err error) bool { return errors.Is(err, clerk.ErrUnavailable) }
