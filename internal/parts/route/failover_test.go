package route_test

import (
	"context"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestPausedPrimaryIsAbandoned: a request waits at a shard's primary that hangs. When the coordinator reports
// the next primary, the request is soon sent there, and not only after its deadline. A request that may not be sent
// twice ends with an unknown outcome.
func TestPausedPrimaryIsAbandoned(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w, coordinator, r := start(t, "a", nil)
			a, b := w.node("a", never), w.node("b", echo)
			call, once := read("x"), read("once")
			call.Deadline, once.Deadline = time.Now().Add(10*time.Second), time.Now().Add(10*time.Second)
			once.Resend = false
			began, answer, unknown := time.Now(), send(r, call), send(r, once)
			time.Sleep(after)
			coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
			require.NoError(t, (<-answer).err)
			require.Less(t, time.Since(began), after+time.Second)
			require.ErrorIs(t, (<-unknown).err, route.ErrOutcomeUnknown)
			require.Less(t, time.Since(began), after+time.Second)
			require.Len(t, a.requests(), 2)
			require.Len(t, b.requests(), 1)
		})
	}
}

// startingPrimary refuses requests until a point in time, like a primary whose term has not begun.
func startingPrimary(ready time.Time) func(received) {
	return func(request received) {
		if time.Now().Before(ready) {
			deny(&pb.Error{Code: pb.Code_CODE_UNAVAILABLE})(request)
		} else {
			echo(request)
		}
	}
}

// A backup names the next primary before that serves. The search goes on, and must not return to the hung primary.
func TestSearchForThePrimarySkipsAHungNode(t *testing.T) {
	const startup = 50 * time.Millisecond
	for _, hang := range []struct {
		name    string
		calls   int
		mute    bool
		noticed time.Duration
	}{
		{"with free slots", 1, false, 500 * time.Millisecond},
		{"without a free slot", 2 * route.DefaultOutstandingMax, false, 500 * time.Millisecond},
		{"before the handshake", 1, true, route.DefaultConnectTimeout},
	} {
		for _, roles := range []string{"abc", "acb", "bac", "bca", "cab", "cba"} {
			testutil.RunVirtual(t, hang.name+"/"+roles, func(t *testing.T) {
				hung, backup, next := roles[:1], roles[1:2], roles[2:]
				w, _, r := start(t, hung, nil)
				ready := time.Now().Add(hang.noticed + startup)
				w.node(hung, never).mute = hang.mute
				w.node(backup, deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 2, PrimaryAddress: next}))
				w.node(next, startingPrimary(ready))
				var answers []<-chan outcome
				for i := range hang.calls {
					call := read(strconv.Itoa(i))
					call.Paced = true
					answers = append(answers, send(r, call))
				}
				for _, answer := range answers {
					require.NoError(t, (<-answer).err)
				}
				require.LessOrEqual(t, time.Since(ready), route.DefaultBackoffMax)
			})
		}
	}
}

// The coordinator reports nothing, as if its primary hung too. Until their election, the backups name the hung primary
// or are down. Wherever a request waits by then, it must not depend on the end of that stream or handshake.
func TestQueuedRequestsLeaveAHungNode(t *testing.T) {
	for seed := range uint64(testutil.Size(24, 500)) {
		testutil.RunVirtual(t, strconv.FormatUint(seed, 10), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			roles := []string{"abc", "acb", "bac", "bca", "cab", "cba"}[random.IntN(6)]
			hung, backup, next := roles[:1], roles[1:2], roles[2:]
			w, _, r := start(t, hung, func(o *route.Options) { o.StallTimeout = time.Hour })
			election := time.Duration(random.IntN(1400)) * time.Millisecond
			isDown := random.IntN(4) == 0
			if isDown {
				election *= 10 // the connect timeout grows meanwhile
			}
			elected := time.Now().Add(election)
			w.node(hung, never).mute = isDown
			stale := deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 1, PrimaryAddress: hung})
			if !isDown {
				w.node(backup, stale)
				w.node(next, stale)
			}
			var answers []<-chan outcome
			keys := 1 << (3 * random.IntN(4))
			for i := range 1 + random.IntN(2*route.DefaultOutstandingMax) {
				call := read(strconv.Itoa(i % keys))
				call.Paced, call.Deadline = true, elected.Add(3*time.Second)
				answers = append(answers, send(r, call))
			}
			time.Sleep(election)
			if isDown {
				w.node(backup, stale)
				w.node(next, stale)
			}
			w.nodes[backup].handler(deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 2, PrimaryAddress: next}))
			w.nodes[next].handler(echo)
			for _, answer := range answers {
				require.NoError(t, (<-answer).err)
			}
		})
	}
}

// The reads of a hot key that hold back the last one have expired at the hung primary, and so will never be resent.
func TestHeldReadFollowsThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "a", nil)
		a := w.node("a", never)
		w.node("b", echo)
		expiring := readInTurn("hot", 10)
		expiring.Deadline = time.Now().Add(100 * time.Millisecond)
		for range route.DefaultOutstandingMax {
			send(r, expiring)
		}
		answer := send(r, readInTurn("hot", 20))
		time.Sleep(time.Second)
		require.Less(t, len(a.requests()), route.DefaultOutstandingMax/2)
		reported := time.Now()
		coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
		require.NoError(t, (<-answer).err)
		require.Zero(t, time.Since(reported))
	})
}

// No member names the primary, so only a new connection shows that the skipped node is back.
func TestSearchForThePrimaryFindsARestartedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", nil)
		w.node("b", deny(&pb.Error{Code: pb.Code_CODE_UNAVAILABLE}))
		w.node("c", deny(&pb.Error{Code: pb.Code_CODE_UNAVAILABLE}))
		call := read("x")
		call.Deadline = time.Now().Add(6 * time.Second)
		answer := send(r, call)
		time.Sleep(5 * time.Second)
		w.node("a", echo)
		require.NoError(t, (<-answer).err)
	})
}

// The search has reached a hung node that the Router has never contacted, when the coordinator confirms the redirect.
func TestReportOfThePrimaryEndsTheSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "a", nil)
		ready := time.Now().Add(50 * time.Millisecond)
		w.node("a", deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 2, PrimaryAddress: "c"}))
		w.node("b", never).mute = true
		w.node("c", startingPrimary(ready))
		answer := send(r, read("x"))
		time.Sleep(time.Until(ready))
		coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "c")}})
		require.NoError(t, (<-answer).err)
		require.Zero(t, time.Since(ready))
	})
}

// The Router must not lose track of a node while it connects, or nothing would ever close the stream.
func TestConnectionThatCompletesAfterAFailoverIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		coordinator, a := w.node("c1", never), w.node("a", echo)
		coordinator.tell(&pb.WatchMapResponse{
			Map: theMap(1), CoordinatorPrimary: "c1", Primaries: []*pb.Primary{shardPrimary(1, "a")},
		})
		w.node("b", echo)
		r := w.router(func(o *route.Options) {
			o.Dial = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				time.Sleep(route.DefaultConnectTimeout / 4)
				return w.dial(ctx, address)
			})}
		})
		passAMinute := func() {
			for range 60 {
				time.Sleep(time.Second)
				coordinator.tell(&pb.WatchMapResponse{CoordinatorPrimary: "c1"}) // a heartbeat
			}
		}
		passAMinute()
		answer := send(r, read("x"))
		synctest.Wait()
		coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
		require.NoError(t, (<-answer).err)
		time.Sleep(time.Second)
		require.Equal(t, 1, a.open())
		passAMinute()
		require.Zero(t, a.open())
	})
}

// lingeringConnection takes as long to close as gRPC does if the peer has stopped reading.
type lingeringConnection struct{ *grpc.ClientConn }

func (c lingeringConnection) Close() error {
	time.Sleep(5 * time.Second)
	return c.ClientConn.Close()
}

func TestClosingAConnectionDelaysNoFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		first, second := w.node("c1", never), w.node("c2", never)
		first.tell(&pb.WatchMapResponse{Map: theMap(1), Primaries: []*pb.Primary{shardPrimary(1, "a")}})
		second.tell(&pb.WatchMapResponse{Map: theMap(2)})
		a := w.node("a", never)
		w.node("b", echo)
		r := w.router(func(o *route.Options) {
			o.Connect = func(address string) (route.Connection, error) {
				plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
				connection, err := grpc.NewClient("passthrough:///"+address, append(w.dialOptions(), plaintext)...)
				return lingeringConnection{connection}, err
			}
		})
		answer := send(r, read("x"))
		synctest.Wait()
		a.stop()
		first.stop()
		time.Sleep(time.Second)
		require.Len(t, answer, 1)
		require.NoError(t, (<-answer).err)
		require.Equal(t, uint64(2), r.Map().Version)
	})
}

// The node of a primary with a hung disk may still answer the requests of other groups.
func TestStuckPrimaryOnAResponsiveNodeIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "c1", nil)
		w.nodes["c1"].handler(func(request received) {
			if request.GetGroup() != 1 {
				echo(request)
			}
		})
		w.node("a", echo)
		stuck, other := read("x"), read("y")
		stuck.Deadline, stuck.Paced, other.Group = time.Now().Add(3*time.Second), true, route.CoordinatorGroup
		answer := send(r, stuck)
		for len(answer) == 0 {
			require.NoError(t, (<-send(r, other)).err)
			time.Sleep(50 * time.Millisecond)
		}
		require.NoError(t, (<-answer).err)
	})
}

// TestResponsivePrimaryIsKept: the primary responds to the group's other requests, and only this one is slow.
func TestResponsivePrimaryIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "a", nil)
		w.node("a", func(request received) {
			time.AfterFunc(150*time.Millisecond, func() { echo(request) })
		})
		b := w.node("b", echo)
		var answers []<-chan outcome
		for range 5 {
			answers = append(answers, send(r, read("x")))
			time.Sleep(40 * time.Millisecond)
		}
		coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
		for _, answer := range answers {
			require.NoError(t, (<-answer).err)
		}
		time.Sleep(route.DefaultStallTimeout)
		require.Empty(t, b.requests())
	})
}

func TestAStreamLeavesTheNodeOfAnOutdatedName(t *testing.T) {
	redirect := &pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 1, PrimaryAddress: "a"}
	unknownGroup := &pb.Error{Code: pb.Code_CODE_UNKNOWN_GROUP}
	for _, test := range []struct {
		name           string
		first, backups *pb.Error
		want           error
	}{
		{"it led to a backup", redirect, redirect, nil},
		{"it led out of the group", unknownGroup, redirect, nil},
		// Other groups share the stream, so an outage alone must not end it.
		{"the group has no primary", unknownGroup, &pb.Error{Code: pb.Code_CODE_UNAVAILABLE}, route.ErrDeadline},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _, r := start(t, "a", nil)
			w.node("a", deny(test.first))
			w.node("b", deny(test.backups))
			w.node("c", deny(test.backups))
			call := read("x")
			call.Deadline = time.Now().Add(3 * route.DefaultStallTimeout)
			answer := send(r, call)
			time.Sleep(time.Second)
			w.node("a", echo) // for new connections only
			require.ErrorIs(t, (<-answer).err, test.want, test.name)
		})
	}
}

// A primary with a slow disk answers reads at once. They must not keep the timeout too short for any write.
func TestSlowWritesSucceedBesideFastReads(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range testutil.Size(2, 10) {
		latency := time.Duration(600+random.IntN(5000)) * time.Millisecond
		readInterval := time.Duration(20+random.IntN(300)) * time.Millisecond
		synctest.Test(t, func(t *testing.T) {
			w, _, r := start(t, "a", nil)
			w.node("a", func(request received) {
				if request.GetRead() == nil {
					time.AfterFunc(latency, func() { echo(request) })
					return
				}
				echo(request)
			})
			fast, slow := read("x"), decide()
			fast.Paced, slow.Paced = true, true
			write := func() error {
				answer := send(r, slow)
				for ; len(answer) == 0; time.Sleep(readInterval) {
					require.NoError(t, (<-send(r, fast)).err)
				}
				return (<-answer).err
			}
			for attempt := 1; write() != nil; attempt++ {
				require.Less(t, attempt, 5, "latency %v, a read every %v", latency, readInterval)
			}
			for range 10 {
				require.NoError(t, write(), "latency %v, a read every %v", latency, readInterval)
			}

			for range 35 {
				time.Sleep(time.Second)
				require.NoError(t, (<-send(r, fast)).err)
			}
			require.Equal(t, 500*time.Millisecond, r.Timeout(1, 0), "without slow responses, it falls again")
		})
	}
}

// The long timeouts of an outage must not delay the next failover.
func TestTimeoutFallsAtOnceAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", nil)
		primary, call := w.node("a", echo), decide()
		w.node("b", never)
		call.Paced = true
		require.NoError(t, (<-send(r, call)).err)
		primary.handler(never)
		for range 3 {
			require.Error(t, (<-send(r, call)).err)
		}
		require.Greater(t, r.Timeout(1, 0), time.Second)
		primary.handler(echo)
		require.NoError(t, (<-send(r, read("x"))).err)
		require.NoError(t, (<-send(r, call)).err)
		require.Equal(t, 500*time.Millisecond, r.Timeout(1, 0))
	})
}
