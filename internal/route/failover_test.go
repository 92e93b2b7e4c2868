package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/route"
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
