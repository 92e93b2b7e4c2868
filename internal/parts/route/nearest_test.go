package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// anywhere returns a read that any replica of shard 1 may serve.
func anywhere() route.Call {
	return route.Call{Group: 1, Resend: true, Paced: true, Request: &pb.Request{Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{
		Timestamp: 1, Oids: [][]byte{[]byte("x")}, Anywhere: true,
	}}}}
}

// after responds to a read after a delay.
func after(wait time.Duration) func(received) {
	return func(r received) {
		time.AfterFunc(wait, func() { r.answer(&pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{}}}) })
	}
}

// readAnywhere sends reads one after the other, and returns how many each node got, and the highest latency.
func readAnywhere(t *testing.T, r *route.Router, count int, nodes ...*fakeNode) (got []int, longest time.Duration) {
	t.Helper()
	for _, n := range nodes {
		got = append(got, -len(n.requests()))
	}
	for range count {
		began := time.Now()
		call := anywhere()
		call.Deadline = began.Add(10 * time.Second)
		_, err := r.Do(t.Context(), call)
		require.NoError(t, err)
		longest = max(longest, time.Since(began))
	}
	for i, n := range nodes {
		got[i] += len(n.requests())
	}
	return got, longest
}

// TestReadsAnywhereGoToTheNearest: a few reads probe for the nearest replica, once a minute.
func TestReadsAnywhereGoToTheNearest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", nil)
		a, b, c := w.node("a", after(20*time.Millisecond)), w.node("b", after(time.Millisecond)), w.node("c", after(30*time.Millisecond))
		got, _ := readAnywhere(t, r, 100, a, b, c)
		require.Equal(t, []int{1, 98, 1}, got)
		b.handler(after(50 * time.Millisecond))
		time.Sleep(time.Minute)
		got, _ = readAnywhere(t, r, 100, a, b, c)
		require.Equal(t, []int{98, 1, 1}, got)
	})
}

// TestReadsAnywhereAreSpread: where all replicas are equally near, each Router stays with one, and not all with the same.
func TestReadsAnywhereAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, first := start(t, "a", nil)
		nodes := []*fakeNode{w.node("a", after(time.Millisecond)), w.node("b", after(1100*time.Microsecond)), w.node("c", after(900*time.Microsecond))}
		chosen := map[int]int{}
		for i := 0; i < 20 || len(chosen) < 3 && i < 100; i++ { // 20 random choices can miss a replica
			r := first
			if i > 0 {
				r = w.router(nil)
			}
			got, _ := readAnywhere(t, r, 20, nodes...)
			for n, count := range got {
				if count > 10 {
					require.Equal(t, 18, count)
					chosen[n]++
				}
			}
		}
		require.Len(t, chosen, 3)
	})
}

// TestReplicasThatAreBehind are retried only occasionally, and the primary serves the reads meanwhile.
func TestReplicasThatAreBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", nil)
		behind := deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, PrimaryAddress: "a", View: 1})
		a, b, c := w.node("a", after(time.Millisecond)), w.node("b", behind), w.node("c", behind)
		got, longest := readAnywhere(t, r, 1000, a, b, c)
		require.Equal(t, 1000, got[0])
		require.InDelta(t, 10, got[1], 1)
		require.InDelta(t, 10, got[2], 1)
		require.Equal(t, time.Millisecond, longest)
		require.Equal(t, "a", r.Primaries()[0].Address)
	})
}

// TestReadsAnywhereWithoutAPrimary: one replica is enough, whether the others are gone or hang. It does not count as the primary.
func TestReadsAnywhereWithoutAPrimary(t *testing.T) {
	for name, fail := range map[string]func(*fakeNode){"gone": (*fakeNode).stop, "hanging": func(n *fakeNode) { n.handler(never) }} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _, r := start(t, "a", nil)
				a, b, c := w.node("a", after(time.Millisecond)), w.node("b", after(time.Millisecond)), w.node("c", after(time.Millisecond))
				readAnywhere(t, r, 10, a, b, c)
				fail(a)
				fail(b)
				_, longest := readAnywhere(t, r, 10, c)
				require.LessOrEqual(t, longest, time.Second+time.Millisecond)
				got, longest := readAnywhere(t, r, 100, c)
				require.Equal(t, []int{100}, got)
				require.Equal(t, time.Millisecond, longest)
				for _, primary := range r.Primaries() {
					require.NotEqual(t, "c", primary.Address)
				}
			})
		})
	}
}

// A change of members resets what is known about the replicas, so a read may be redirected to the node whose stream
// has just broken. It must go on to another one.
func TestReadsAnywhereSurviveABrokenStreamAfterAChangeOfMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "a", nil)
		a := w.node("a", after(time.Millisecond))
		w.node("b", after(20*time.Millisecond))
		w.node("c", after(20*time.Millisecond))
		readAnywhere(t, r, 10)
		a.handler(never)
		// One read for each remaining member, because their new probes begin at a random one.
		reads := []<-chan outcome{send(r, anywhere()), send(r, anywhere())}
		synctest.Wait()
		coordinator.tell(&pb.WatchMapResponse{Map: replaced(2, 1, "a", "b", "witness")})
		synctest.Wait()
		a.stop()
		for _, read := range reads {
			got := <-read
			require.NoError(t, got.err)
			require.NotNil(t, got.response.GetSnapshot(), "the read succeeded without a response")
		}
	})
}
