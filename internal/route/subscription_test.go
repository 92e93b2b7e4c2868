package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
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
		"silent":                 {primary: "c1", leaves: true, rule: route.RuleSilenceEndsSubscription},
		"another node is silent": {primary: "a", rule: route.RuleOtherSilenceKeepsSubscription},
		"it still sends updates": {primary: "c1", updates: true, rule: route.RuleUpdateKeepsSubscription},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.leaves, leavesC1(t, c.primary, c.updates, 0))
			if omit.Enabled {
				require.Equal(t, !c.leaves, leavesC1(t, c.primary, c.updates, omit.Of(c.rule)))
			}
		})
	}
}
