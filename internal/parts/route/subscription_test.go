package route_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// leavesC1 reports whether the subscription moves from c1 when a request to the shard's primary times out.
func leavesC1(t *testing.T, primary string, updates bool, omitted omit.Set) (left bool) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c1, c2 := w.node("c1", never), w.node("c2", never)
		w.node("a", never)
		c1.tell(&pb.WatchMapResponse{Map: theMap(1), Primaries: []*pb.Primary{shardPrimary(1, primary)}})
		r := w.router(nil)
		omitted.Apply(r)
		time.Sleep(time.Millisecond)

		call := read("key")
		call.Deadline = time.Now().Add(2 * timeouts.Suspect)
		outcome := send(r, call)
		if updates {
			time.Sleep(timeouts.Suspect)
			c1.tell(&pb.WatchMapResponse{})
		}
		require.ErrorIs(t, (<-outcome).err, route.ErrDeadline)
		time.Sleep(timeouts.Suspect)
		synctest.Wait()
		c2.mu.Lock()
		defer c2.mu.Unlock()
		left = c2.watches > 0
	})
	return left
}

func TestSubscriptionLeavesOnlyASilentNode(t *testing.T) {
	for name, c := range map[string]struct {
		primary         string
		updates, leaves bool
		rule            omit.Rule
	}{
		"silent":                 {primary: "c1", leaves: true, rule: "route.RuleSilenceEndsSubscription"},
		"another node is silent": {primary: "a", rule: "route.RuleOtherSilenceKeepsSubscription"},
		"it still sends updates": {primary: "c1", updates: true, rule: "route.RuleUpdateKeepsSubscription"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.leaves, leavesC1(t, c.primary, c.updates, ""))
			if omit.Enabled {
				require.Equal(t, !c.leaves, leavesC1(t, c.primary, c.updates, omit.Of(c.rule)))
			}
		})
	}
}

// The first map is from c1, which lags behind c2.
func TestSettledMapPrefersThePrimary(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		primary              string
		delay, timeout, wait time.Duration
		version              uint64
	}{
		"the primary is asked first": {primary: "c1", timeout: time.Minute, version: 1},
		"a backup is asked first":    {primary: "c2", delay: 300 * ms, timeout: time.Minute, wait: 300 * ms, version: 2},
		"the map is just in time":    {primary: "c2", delay: 999 * ms, timeout: time.Minute, wait: 999 * ms, version: 2},
		"the map is just late":       {primary: "c2", delay: 1001 * ms, timeout: time.Minute, wait: time.Second, version: 1},
		"there is no primary":        {timeout: time.Minute, version: 1},
		"the primary is down":        {primary: "c3", timeout: time.Minute, version: 1},
		"the primary hangs":          {primary: "c2", delay: time.Hour, timeout: time.Minute, wait: time.Second, version: 1},
		"the deadline is near":       {primary: "c2", delay: time.Hour, timeout: 400 * ms, wait: 100 * ms, version: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				c1, c2 := w.node("c1", never), w.node("c2", never)
				c1.tell(&pb.WatchMapResponse{Map: theMap(1), CoordinatorPrimary: c.primary})
				newer := &pb.WatchMapResponse{Map: theMap(2), CoordinatorPrimary: c.primary}
				defer time.AfterFunc(c.delay, func() { c2.tell(newer) }).Stop()
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()

				began := time.Now()
				require.Equal(t, c.version, w.router(nil).SettledMap(ctx).Version)
				require.Equal(t, c.wait, time.Since(began))
			})
		})
	}
}

// During an outage of the coordinator, an estimate that lags would make a stale read older than its bound.
func TestADelayedUpdateDoesNotLowerTheEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c1 := w.node("c1", never)
		c1.tell(&pb.WatchMapResponse{Map: theMap(1), ClockMillis: 1000, Bound: uint64(txn.TimestampAt(9000))})
		r := w.router(nil)
		time.Sleep(100 * time.Millisecond)
		c1.tell(&pb.WatchMapResponse{ClockMillis: 1020})
		synctest.Wait()
		require.Equal(t, txn.TimestampAt(1100), r.EstimateTimestamp(time.Now()))
	})
}
