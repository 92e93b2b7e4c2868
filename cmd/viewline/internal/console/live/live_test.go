package live

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/keys"
)

func open(t *testing.T, c *cluster.Cluster, dial ...grpc.DialOption) *Source {
	t.Helper()
	s, err := Open(t.Context(), Options{Groups: c.Groups, Dial: append(c.DialOptions(), dial...)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// collect subscribes for a while, and merges the updates.
func collect(t *testing.T, s *Source, filter trace.Filter, duration time.Duration) (all Update) {
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	for update, err := range s.Subscribe(ctx, filter) {
		require.NoError(t, err)
		all.Series, all.Events = append(all.Series, update.Series...), append(all.Events, update.Events...)
	}
	all.Summary = s.Summary()
	return all
}

func TestSourceFollowsAFailover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3}, func(t *testing.T, c *cluster.Cluster) {
		s, client := open(t, c), clustertest.Clerk(t, c)
		require.Equal(t, operator.Healthy, s.Summary().Health)
		collected := make(chan Update)
		go func() {
			collected <- collect(t, s, trace.Filter{Kinds: []trace.Kind{trace.KindRequest}}, 3500*time.Millisecond)
		}()
		time.Sleep(200 * time.Millisecond)
		for range 20 {
			require.NoError(t, client.Put(t.Context(), "key", nil))
		}
		got, commits := <-collected, 0.0
		for _, point := range got.Series {
			commits += point.Commits
		}
		require.InDelta(t, 20, commits, 0.5)
		require.Equal(t, 20, got.Summary.Latency.Samples)
		require.Empty(t, got.Summary.Errors)
		require.False(t, slices.ContainsFunc(got.Events, func(e trace.Event) bool { return e.Request == nil }))

		time.Sleep(100 * time.Millisecond) // the streams close
		primary := got.Summary.Groups[1].Primary
		require.NoError(t, c.Kill(1, primary))
		var at cursor
		s.read(&at)
		time.Sleep(4 * time.Second)
		idle, _ := s.read(&at)
		require.Empty(t, idle.Events, "nothing is traced without a subscriber")
		got = collect(t, s, trace.Filter{Groups: []uint32{1}}, time.Second)
		require.Equal(t, operator.Reduced, got.Summary.Health)
		require.GreaterOrEqual(t, len(got.Series), 8, "the history comes first")
		require.Equal(t, operator.Healthy, got.Series[0].Health, "with the verdicts of that time")
		lost := got.Summary.Groups[1].Replicas[primary-1]
		require.Equal(t, "primary", lost.Role, "its last known state")
		node := got.Summary.Nodes[slices.IndexFunc(got.Summary.Nodes, func(n Node) bool { return n.Address == lost.Address })]
		require.False(t, node.Reachable)
		require.Greater(t, *node.AgeSeconds, 3.0)
		require.True(t, slices.ContainsFunc(got.Events, func(e trace.Event) bool {
			return e.State != nil && e.State.Changed == trace.ChangedView && e.State.Primary == got.Summary.Groups[1].Primary
		}), "the nodes remember the view change")
	})
}

func TestHotKeyIsNamedAcrossAFailover(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 1, Replicas: 3}, testHotKey)
		})
	}
}

func testHotKey(t *testing.T, c *cluster.Cluster) {
	s, client := open(t, c), clustertest.Clerk(t, c)
	hot, err := keys.Pack("event", "gig")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 32 {
		writers.Go(func() {
			for ctx.Err() == nil {
				_ = client.Update(ctx, func(tx *clerk.Txn) error { // it may fail in the failover
					_, _ = tx.GetForUpdate(ctx, hot)
					time.Sleep(100 * time.Millisecond)
					return tx.Put(hot, nil)
				})
			}
		})
	}
	requireWaits := func(after time.Duration) {
		got := collect(t, s, trace.Filter{}, after).Summary
		require.NotNil(t, got.LongestWait)
		require.Equal(t, `("event","gig")`, got.LongestWait.Key)
		require.InEpsilon(t, 31*100_000, got.LongestWait.Micros, 0.2)
		require.InEpsilon(t, 31*100_000, got.MeanWaitMicros, 0.2)
		// A blocked request returns at times to renew its reservations, and one sample can miss all that do so together.
		next := collect(t, s, trace.Filter{}, time.Second).Summary
		require.InDelta(t, 31, max(got.Waiting, next.Waiting), 8)
	}
	requireWaits(6 * time.Second)
	require.NoError(t, c.Kill(1, s.Summary().Groups[1].Primary))
	requireWaits(15 * time.Second)
	cancel()
	require.Nil(t, collect(t, s, trace.Filter{}, 5*time.Second).Summary.LongestWait)
}

func TestUserWithoutTheGrantSeesThePolledPart(t *testing.T) {
	directory := t.TempDir()
	clustertest.Run(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		authority, err := certs.ReadAuthority(filepath.Join(directory, "authority"))
		require.NoError(t, err)
		identity := t.TempDir()
		require.NoError(t, authority.Issue(identity, certs.Names{Cluster: authority.Cluster, User: "alice"}, false))
		source, err := certs.Open(identity, nil)
		require.NoError(t, err)
		time.Sleep(4 * time.Second) // the nodes fetch the users
		got := collect(t, open(t, c, grpc.WithTransportCredentials(source.Client(certs.ClientOptions{}))), trace.Filter{}, 1500*time.Millisecond)
		require.Equal(t, operator.Healthy, got.Summary.Health)
		require.Empty(t, got.Events)
		for _, panel := range []string{PanelTrace, PanelUndecided, PanelHotKeys} {
			require.True(t, got.Summary.Errors[panel].Denied, panel)
			require.Contains(t, got.Summary.Errors[panel].Text, "administer")
			require.Regexp(t, `^(user|only) `, got.Summary.Errors[panel].Text, "it starts with the reason")
		}
	})
}

func TestRatesSurviveRestartsAndFailovers(t *testing.T) {
	const down = 0
	var z summarizer
	for second, step := range []struct {
		applied [3]uint64 // one commit each
		want    float64
	}{
		{[3]uint64{1000, 1000, 1000}, 0},
		{[3]uint64{1100, 1100, 1090}, 100},
		{[3]uint64{down, 1150, 1150}, 50},
		{[3]uint64{10, 1250, 1250}, 100},   // a restart
		{[3]uint64{1350, 1350, 1350}, 100}, // it has replayed its log
		{[3]uint64{20, down, down}, 0},
		{[3]uint64{1380, down, down}, 30},
	} {
		var replicas []operator.Replica
		for i, applied := range step.applied {
			r := operator.Replica{Group: 1, Replica: uint32(i + 1), Applied: applied, Counters: map[string]uint64{
				"txn_committed": applied, "txn_aborted.fenced": 2 * applied,
			}}
			if applied == down {
				r.Error = "down"
			}
			replicas = append(replicas, r)
		}
		s := z.summarize(replicas, time.Unix(int64(second), 0))
		require.InDelta(t, step.want, s.Commits, 0.01, "second %d", second)
		require.InDelta(t, 2*step.want, s.AbortsByReason["fenced"], 0.01, "second %d", second)
	}
}

func TestSlowSubscriberSkipsAhead(t *testing.T) {
	s := &Source{updated: make(chan struct{})}
	s.publish(&Summary{})
	var slow, fresh cursor
	s.read(&slow)
	require.NoError(t, s.addEvents([]trace.Event{{State: &trace.ReplicaState{Changed: trace.ChangedView}}}))
	require.NoError(t, s.addEvents(make([]trace.Event, eventsMax+9)))
	for range seriesMax + 1 {
		s.publish(&Summary{})
	}
	update, _ := s.read(&slow)
	require.Equal(t, [3]int{10, eventsMax, seriesMax}, [3]int{int(update.Dropped), len(update.Events), len(update.Series)})
	update, _ = s.read(&fresh)
	require.NotNil(t, update.Events[0].State, "view changes outlast other events")
}
