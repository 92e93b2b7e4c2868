package server

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// trio is three nodes with default timeouts, each with a replica of the coordinator and of the only shard.
type trio struct {
	*testing.T
	network *memnet.Network
	groups  []operator.Group
	nodes   map[uint32]*RunningNode // by replica
	clerk   *clerk.Clerk
}

func startTrio(t *testing.T, backend string, roundTrip time.Duration, tune ...func(*config.Layout)) *trio {
	c := &trio{T: t, network: memnet.New(), nodes: map[uint32]*RunningNode{}}
	c.network.SetLatency(roundTrip / 2)
	layout, err := config.LayoutOn(c.network, tempdir.New(t), 3, 1, 3)
	require.NoError(t, err)
	layout.Backend = backend
	layout.ShareNodes()
	for _, change := range tune {
		change(layout)
	}
	set, err := provision.Initialise(layout)
	require.NoError(t, err)
	configs := map[uint32][]*config.NodeConfig{}
	for _, file := range set.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		configs[cfg.Replica] = append(configs[cfg.Replica], cfg)
	}
	for replica, own := range configs {
		node, err := StartReplicas(own, WithMemoryBudget(NodeOptions{Network: c.network}, 4<<30))
		require.NoError(t, err)
		c.nodes[replica] = node
		t.Cleanup(func() { _ = node.Close() })
	}
	c.groups = layout.Groups()
	dial := DialThrough(c.network, "")
	require.NoError(t, operator.AwaitHealthy(t.Context(), c.groups, dial...))
	c.clerk, err = clerk.Dial(t.Context(), clerk.Options{Coordinators: []string{c.nodes[1].Addr()}, DialOptions: dial})
	require.NoError(t, err)
	t.Cleanup(func() { c.clerk.Close() })
	return c
}

func (c *trio) primary(group uint32) uint32 {
	replica, err := operator.AwaitPrimary(c.Context(), c.groups[group], DialThrough(c.network, "")...)
	require.NoError(c, err)
	return replica
}

// put returns the time that a put takes.
func (c *trio) put() time.Duration {
	began := time.Now()
	require.NoError(c, c.clerk.Put(c.Context(), "key", nil))
	return time.Since(began)
}

// medianPut is not disturbed by a put that waits for one of the shard's own operations.
func (c *trio) medianPut() time.Duration {
	time.Sleep(1500 * time.Millisecond) // until the clerk knows both primaries
	var times []time.Duration
	for range 15 {
		times = append(times, c.put())
	}
	bubble.Settle()
	slices.Sort(times)
	return times[len(times)/2]
}

// A put needs one round trip from the clerk to the shard, one to confirm its timestamp, one to replicate, and a fourth
// only if the coordinator's primary is on another node. The network also delays a node's connections to itself.
func TestRoundTripsOfAPut(t *testing.T) {
	const roundTrip = 100 * time.Microsecond
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startTrio(t, backend, roundTrip)
			require.Equal(t, c.primary(1), c.primary(0), "a cluster of one shard begins with both on one node")
			require.Equal(t, 3*roundTrip, c.medianPut())

			dial, other := DialThrough(c.network, ""), c.primary(1)%3+1
			_, err := operator.Transfer(t.Context(), c.groups[0], other, dial...)
			require.NoError(t, err)
			require.Equal(t, 4*roundTrip, c.medianPut())

			distant := other%3 + 1 // the shard's node measures the distance anew, for viewline status
			c.network.Delay(c.nodes[distant].Addr(), 20*time.Millisecond)
			c.network.Delay(c.nodes[c.primary(1)].Addr(), 20*time.Millisecond)
			_, err = operator.Transfer(t.Context(), c.groups[0], distant, dial...)
			require.NoError(t, err)
			time.Sleep(2500 * time.Millisecond)
			shard := operator.Survey(t.Context(), c.groups[1:], dial...)[c.primary(1)-1]
			require.Equal(t, 40*time.Millisecond+roundTrip, counters.OfNode(shard.NodeCounters).CoordinatorRoundTrip)
		})
	}
}

func TestLeasesSaveARoundTripOfAPut(t *testing.T) {
	const roundTrip = 100 * time.Microsecond
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startTrio(t, backend, roundTrip, func(l *config.Layout) { l.Leases = new(true) })
			require.Equal(t, 2*roundTrip, c.medianPut())
		})
	}
}

// Get saves the round trip of View to the coordinator while both primaries are on one node. It follows a failover.
func TestRoundTripsOfAGet(t *testing.T) {
	const roundTrip = 20 * time.Millisecond // of the clerk; the nodes are near each other
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startTrio(t, backend, 0)
			c.put()
			c.network.Delay("reader", roundTrip)
			options := clerk.Options{Coordinators: []string{c.nodes[1].Addr()}}
			options.DialOptions = DialThrough(c.network, "reader")
			reader, err := clerk.Dial(t.Context(), options)
			require.NoError(t, err)
			defer reader.Close()
			get := func() time.Duration {
				began := time.Now()
				_, err := reader.Get(t.Context(), "key")
				require.NoError(t, err)
				return time.Since(began)
			}
			get() // finds the primaries
			require.EqualValues(t, 1, get()/roundTrip)

			_, err = operator.Transfer(t.Context(), c.groups[0], c.primary(1)%3+1, DialThrough(c.network, "")...)
			require.NoError(t, err)
			get()
			require.NoError(t, c.nodes[c.primary(1)].Close())
			get()
		})
	}
}

// The coordinator's replica may still hold a lease, so the node must not pass the request on.
func TestAWithdrawnNodeIssuesNoLocalTimestamps(t *testing.T) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startTrio(t, backend, 0)
			node, responses := c.nodes[c.primary(0)], make(chan *pb.Response, 1)
			ask := func() *pb.Response {
				request := &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}
				node.rpc.Handle(request, time.Time{}, func(response *pb.Response) { responses <- response })
				return <-responses
			}
			require.NotZero(t, ask().GetTimestamps().GetFirst())
			node.sicknessTasks.stop()
			node.conditions.Store(&conditions{config.CoordinatorGroup: {Refuses: true}})
			require.Contains(t, ask().GetError().GetMessage(), "withdrawn")
			require.NoError(t, node.rpc.Close())
			require.Contains(t, ask().GetError().GetMessage(), "shutting down")
		})
	}
}

// failOver makes the node with both primaries fail. It returns for how long a client waits, and how long the slower
// election takes. A silent node leaves its connections open, as after a power failure.
func (c *trio) failOver(silent bool) (pause, elections time.Duration) {
	victim, elected := c.nodes[c.primary(1)], make(chan time.Duration)
	c.put()
	c.put()
	if silent {
		c.network.Pause(victim.Addr())
		defer c.network.Resume(victim.Addr())
	} else {
		require.NoError(c, victim.Close())
	}
	go func() {
		began, leading := time.Now(), map[uint32]bool{}
		for ; len(leading) < len(c.groups); time.Sleep(10 * time.Millisecond) {
			for _, node := range c.nodes {
				for _, r := range node.local() {
					if node != victim && r.hosted.Load().Replicator.Status().Leading {
						leading[r.config.Group] = true
					}
				}
			}
		}
		elected <- time.Since(began)
	}()
	return c.put(), <-elected
}

// When the node with both primaries fails, no request waits for a timeout of its own after the elections.
func TestFailoversOfOneNodeOverlap(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const (
		headroom = 600 * time.Millisecond // of the high-water mark, which the coordinator's next primary waits for
		slack    = 2*route.DefaultBackoffMax + timeouts.Suspect
	)
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		for seed := range testutil.Size[uint64](2, 16) {
			silent := seed%2 == 0
			testutil.RunVirtual(t, fmt.Sprintf("%s/silent=%t/%d", backend, silent, seed), func(t *testing.T) {
				c := startTrio(t, backend, 200*time.Microsecond)
				time.Sleep(time.Duration(rand.New(rand.NewPCG(seed, 0)).Int64N(int64(time.Second))))
				pause, elections := c.failOver(silent)
				t.Logf("pause %v, elections %v", pause.Round(time.Millisecond), elections)
				require.Less(t, pause, max(elections, headroom)+slack)
			})
		}
	}
}

// The coordinator's primary follows an operator's transfer of the shard, but stays where an operator has put it.
func TestThePlannerPairsPrimaries(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		runFleet(t, backend, func(f *fleet) {
			f.settle(f.manager(f.found(3)...))
			dial := DialThrough(f.network, "")
			primaryOf := func(group uint32) *localReplica {
				for _, node := range f.nodes {
					for _, r := range node.node.local() {
						if r.config.Group == group && r.hosted.Load().Replicator.Status().Leading {
							return r
						}
					}
				}
				require.FailNow(f, "no primary", "group %d", group)
				return nil
			}
			transfer := func(group uint32) {
				var members []operator.Member
				for _, m := range primaryOf(group).addresses.membership().Members {
					address := primaryOf(group).addresses.lookup(m.ID)
					members = append(members, operator.Member{Replica: uint32(m.ID), Address: address})
				}
				_, err := operator.Transfer(f.ctx, operator.Group{ID: group, Members: members}, 0, dial...)
				require.NoError(f, err)
				time.Sleep(time.Second)
				require.NotSame(f, primaryOf(0).node, primaryOf(1).node)
				time.Sleep(70 * time.Second)
				bubble.Settle()
			}
			transfer(1)
			require.Same(f, primaryOf(0).node, primaryOf(1).node)
			transfer(0)
			require.NotSame(f, primaryOf(0).node, primaryOf(1).node)
		})
	}
}
