package route_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The Router of startSlots has openSlots for the reads of a group, and sends laneMax of one key.
const openSlots, laneMax = 4, 2

// startSlots returns a Router and the primary of its shard, which announces room for many requests.
func startSlots(t *testing.T, handle func(received)) (*route.Router, *fakeNode, *fakeNode) {
	w, coordinator, r := start(t, "a", func(o *route.Options) { o.OutstandingMax, o.ReservedForEnd = openSlots+1, 1 })
	a := w.node("a", handle)
	a.requestsMax = 1000
	return r, a, coordinator
}

// readInTurn returns a read that can wait for its turn at a key.
func readInTurn(key string, priority uint64) route.Call {
	call := read(key)
	call.Request.Priority = priority
	call.Keys = []string{key}
	return call
}

// park reports that a request waits for its turn at the key "hot".
func park(q received) {
	report := &pb.ParkedRequests{Ids: []uint64{q.GetId()}, KeyHashes: []uint32{wire.KeyHash("hot")}}
	q.answer(&pb.Response{Body: &pb.Response_Parked{Parked: report}})
}

func sendReads(r *route.Router, count int) {
	for i := range count {
		send(r, read(fmt.Sprint(i)))
	}
	synctest.Wait()
}

func TestParkedRequestsTakeNoSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a, _ := startSlots(t, park)
		omit.Of("route.RuleParkedTakesNoSlot").Apply(r)
		sendReads(r, 100)
		require.Equal(t, !omit.Enabled, len(a.requests()) == 100)
		if omit.Enabled {
			return
		}
		a.handler(never)
		sendReads(r, 100)
		require.Len(t, a.requests(), 100+openSlots)
	})
}

func TestRequestsThatContinueAWaitTakeNoSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handedBack := map[string]bool{}
		r, a, _ := startSlots(t, func(q received) {
			if !handedBack[name(q.Request)] {
				handedBack[name(q.Request)] = true
				expired := &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_DEADLINE}}
				q.answer(&pb.Response{AwaitedDecision: true, Body: expired})
			}
		})
		omit.Of("route.RuleRepeatedWaitTakesNoSlot").Apply(r)
		sendReads(r, 10)
		time.Sleep(route.DefaultBackoffMax)
		require.Equal(t, !omit.Enabled, len(a.requests()) == 20)
	})
	synctest.Test(t, func(t *testing.T) {
		r, a, _ := startSlots(t, never)
		for range 10 {
			call := read("blocked")
			call.Waits = true
			send(r, call)
		}
		sendReads(r, 10)
		require.Len(t, a.requests(), 10+openSlots)
	})
}

// The coordinator and the shard have one node. Its own limit applies to all groups together.
func TestHungGroupLeavesSlotsToOthers(t *testing.T) {
	for requestsMax, sent := range map[uint32]int{1000: 2 * openSlots, openSlots + 1: openSlots} {
		synctest.Test(t, func(t *testing.T) {
			r, a, coordinator := startSlots(t, never)
			a.requestsMax = requestsMax
			shared := theMap(2)
			shared.Shards = append(shared.Shards, &pb.Group{Id: 2, Members: shared.GetShards()[0].GetMembers()})
			primaries := []*pb.Primary{{Group: 2, View: 1, Replica: 1, Address: "a"}}
			coordinator.tell(&pb.WatchMapResponse{Map: shared, Primaries: primaries})
			synctest.Wait()
			sendReads(r, 10)
			for range 10 {
				call := read("other")
				call.Group = 2
				send(r, call)
			}
			synctest.Wait()
			require.Len(t, a.requests(), sent)
		})
	}
}

func TestRequestBeyondTheLimitOfWaitsIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a, _ := startSlots(t, deny(&pb.Error{Code: pb.Code_CODE_OVERLOADED, LimitName: wire.ParkedLimit}))
		_, err := r.Do(t.Context(), read("x"))
		require.ErrorIs(t, err, route.ErrFull)
		require.ErrorIs(t, err, route.ErrOverloaded)
		require.True(t, route.Certain(err))
		require.Len(t, a.requests(), 1)
	})
}

func TestEndOfALongQueueIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waiting := make(chan received, 100)
		r, a, _ := startSlots(t, func(q received) {
			park(q)
			waiting <- q
		})
		omit.Of("route.RuleLongQueueIsHeld").Apply(r)
		sent := func() (priorities []uint64) {
			synctest.Wait()
			for _, request := range a.requests() {
				priorities = append(priorities, request.GetPriority())
			}
			return priorities
		}
		for _, priority := range []uint64{20, 30, 70, 50, 60, 40} {
			send(r, readInTurn("hot", priority))
		}
		require.Equal(t, !omit.Enabled, len(sent()) == laneMax)
		if omit.Enabled {
			return
		}

		// An older transaction, a read without a priority, and another key are not held.
		send(r, readInTurn("hot", 10))
		send(r, readInTurn("hot", 0))
		send(r, readInTurn("other", 80))
		require.Equal(t, []uint64{20, 30, 10, 0, 80}, sent())
		for range 4 {
			echo(<-waiting)
			synctest.Wait()
		}
		require.Equal(t, []uint64{20, 30, 10, 0, 80, 40, 50}, sent())
	})
}

func TestLongQueueDoesNotHoldItsOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a, _ := startSlots(t, park)
		omit.Of("route.RuleParkedLeavesOtherLanes").Apply(r)
		for priority := range uint64(3 * laneMax) {
			call := readInTurn("hot", 10+priority)
			call.Keys = []string{"config", "hot"}
			send(r, call)
		}
		send(r, readInTurn("config", 99))
		synctest.Wait()
		send(r, readInTurn("config", 98))
		synctest.Wait()
		isOfConfig := func(request *pb.Request) bool { return request.GetPriority() == 98 }
		require.Equal(t, !omit.Enabled, slices.ContainsFunc(a.requests(), isOfConfig))
		require.LessOrEqual(t, len(a.requests()), laneMax+2, "the end of the queue is held")
	})
}

// A node with a low limit has no room for a full lane of each key.
func TestLanesLeaveRoomAtANodeWithALowLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a, _ := startSlots(t, never)
		a.requestsMax = openSlots + 1
		for priority := range uint64(10) {
			send(r, readInTurn("a", 10+priority))
			send(r, readInTurn("b", 10+priority))
		}
		send(r, read("other"))
		synctest.Wait()
		sent := a.requests()
		require.Equal(t, "other", name(sent[len(sent)-1]))
	})
}
