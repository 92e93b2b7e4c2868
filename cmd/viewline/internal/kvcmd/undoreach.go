package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// This file forecasts for how long the shards will keep the keys that delete --prefix deletes. Later writes can only
// shorten that time.

const (
	// forecastTimeout limits the request for the shards' status, and separately the scan of the keys.
	forecastTimeout = 3 * time.Second
	// forecastValueBytes limits the values that a forecast reads. Further values count as the average of those.
	forecastValueBytes = 32 << 20
	// forecastMargin is the fraction of the room that a delete must leave, because the delete itself takes memory and
	// disk space.
	forecastMargin = 8

	keyOverheadBytes = rows.KeyOverheadBytes + rows.VersionOverheadBytes
	saveAdvice       = "--save DIR keeps a copy of the keys"
)

var errReachUnknown = errors.New("a shard does not report the limits of its history")

// writeUndoReach prints until when a delete of a range can be undone. It fails only if ctx ends.
func (a *app) writeUndoReach(ctx context.Context, c *clerk.Clerk, within clerk.Range) error {
	forecast, err := a.surveyHistory(ctx)
	if err == nil && !forecast.fitsAnyDelete() {
		limited, cancel := context.WithTimeout(ctx, forecastTimeout)
		defer cancel()
		forecast.partial = forecast.measure(limited, c, within, forecastValueBytes) != nil
	}
	switch {
	case ctx.Err() != nil:
		return ctxerr.Cause(ctx)
	case err != nil:
		fmt.Fprintf(a.Err, "it is unknown until when this delete can be undone: %v; %s\n", errReachUnknown, saveAdvice)
	default:
		fmt.Fprint(a.Err, forecast.text(time.Now()))
	}
	return nil
}

func (a *app) surveyHistory(ctx context.Context) (*undoForecast, error) {
	ctx, cancel := context.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	groups, err := a.Groups(ctx)
	if err != nil {
		return nil, err
	}
	return newUndoForecast(operator.Survey(ctx, groups[1:], a.DialOptions...))
}

// undoForecast has what a delete will do to each shard.
type undoForecast struct {
	shards map[uint32]*shardDelete
	// partial is set if some keys were not measured.
	partial bool
}

// shardDelete is one shard's part of a delete.
type shardDelete struct {
	primary                    counters.Shard
	keys, keyBytes, valueBytes uint64
}

func newUndoForecast(replicas []operator.Replica) (*undoForecast, error) {
	f := &undoForecast{shards: map[uint32]*shardDelete{}}
	empty := map[uint32]bool{}
	for i := range replicas {
		r := &replicas[i]
		switch shard := counters.OfShard(r.Counters); {
		case r.Serving && shard.RegularHistory > 0:
			f.shards[r.Group] = &shardDelete{primary: shard}
		case !r.Serving && shard.InTermWithoutSlots:
			empty[r.Group] = true
		}
	}
	for i := range replicas {
		if group := replicas[i].Group; f.shards[group] == nil && !empty[group] {
			return nil, errReachUnknown
		}
	}
	return f, nil
}

// fitsAnyDelete reports whether the shards could keep all their keys as history, so that none need to be measured.
func (f *undoForecast) fitsAnyDelete() bool {
	for _, d := range f.shards {
		all := shardDelete{primary: d.primary, keys: (d.primary.DataBytes + keyOverheadBytes - 1) / keyOverheadBytes}
		if _, shortened := all.reach(); shortened || d.primary.Spilled {
			return false
		}
	}
	return true
}

// measure adds the keys of a range to their shards. It reads about valueBytesMax of their values.
func (f *undoForecast) measure(ctx context.Context, c *clerk.Clerk, within clerk.Range, valueBytesMax int) error {
	return c.View(ctx, func(s *clerk.Snapshot) error {
		var keys, valueBytes int
		for object, err := range s.Scan(ctx, within, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			f.add(c.ShardOf(object.OID), object.OID, len(object.Value))
			keys++
			valueBytes += len(object.Value)
			if valueBytes >= valueBytesMax {
				within.From = txn.Successor(object.OID)
				break
			}
		}
		if valueBytes < valueBytesMax {
			return nil
		}
		for object, err := range s.Scan(ctx, within, clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
			f.add(c.ShardOf(object.OID), object.OID, valueBytes/keys)
		}
		return nil
	})
}

func (f *undoForecast) add(shard uint32, key string, valueBytes int) {
	if d := f.shards[shard]; d != nil { // otherwise it has just received its first keys
		d.keys++
		d.keyBytes += uint64(len(key))
		d.valueBytes += uint64(valueBytes)
	}
}

// text returns the lines for a delete that begins now.
func (f *undoForecast) text(now time.Time) string {
	reach := timeouts.ExtraHistoryMax
	shortened := false
	for _, d := range f.shards {
		own, ownShortened := d.reach()
		reach = min(reach, own)
		shortened = shortened || ownShortened
	}
	var warning string
	switch {
	case reach == 0:
		return "warning: this delete will probably push its own keys out of the history at once; " + saveAdvice +
			"\nthis delete can be undone for a few seconds at most\n"
	case shortened:
		warning = fmt.Sprintf("warning: this delete will probably push its own keys out of the history within %v; %s\n",
			reach, saveAdvice)
	case f.partial:
		warning = "warning: this delete could not be measured in time, and may push its own keys out of the history; " +
			saveAdvice + "\n"
	}
	return fmt.Sprintf("%sthis delete can be undone until %s (%v) at most; other writes can shorten that\n",
		warning, now.Add(reach).UTC().Format(time.RFC3339), reach)
}

// reach returns for how long the shard will keep the keys at most, and whether the delete shortens that.
func (d *shardDelete) reach() (reach time.Duration, shortened bool) {
	switch {
	case d.keys > 0 && d.exceedsRegularHistory():
		return 0, true
	case !d.primary.HasExtraHistory:
		return d.primary.RegularHistory, false
	case d.exceedsExtraHistory():
		return d.primary.RegularHistory, true
	default:
		return timeouts.ExtraHistoryMax, false
	}
}

// exceedsRegularHistory follows history.Primary.HorizonForMemory.
func (d *shardDelete) exceedsRegularHistory() bool {
	switch limit := d.primary.MemoryMaxBytes; {
	case d.primary.HistoryLacksDisk:
		return true
	case limit == 0:
		return false
	case d.primary.Spilled: // the values stay on the disk
		return d.keys*keyOverheadBytes+d.keyBytes > limit/2
	default:
		return d.primary.DataBytes+d.keys*rows.VersionOverheadBytes > limit
	}
}

// exceedsExtraHistory follows history.Primary.HorizonForExtraHistory.
func (d *shardDelete) exceedsExtraHistory() bool {
	fits := func(cost, room uint64) bool { return cost <= room-room/forecastMargin }
	bytes := d.keys*keyOverheadBytes + d.keyBytes + max(d.valueBytes, d.keys*d.primary.AverageRowBytes)
	return !fits(bytes, d.primary.ExtraHistoryRoomBytes) || !fits(d.keys/rows.GapKeysMax, rows.ExtraGapsMax)
}
