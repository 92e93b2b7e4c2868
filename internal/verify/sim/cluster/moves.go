package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn/history"
)

// Moves counts the moves of slots, according to the logs.
type Moves struct {
	Done      uint64 `json:"done"`
	Cancelled uint64 `json:"cancelled"` // after the source had released the slots
	Resplits  uint64 `json:"resplits"`  // ranges that were split or merged
	// Crashes counts the crashes that were injected into each step: copy, export, release, take and drop.
	Crashes [5]uint64 `json:"crashes"`
}

func (m *Moves) add(other *Moves) {
	m.Done, m.Cancelled, m.Resplits = m.Done+other.Done, m.Cancelled+other.Cancelled, m.Resplits+other.Resplits
	for i := range m.Crashes {
		m.Crashes[i] += other.Crashes[i]
	}
}

// count counts the effect of an operation on a shard that was in a phase before it.
func (m *Moves) count(operation history.Operation, before history.MovePhase, state *history.State) {
	if _, began := operation.(history.BeginTerm); !began || state.Move().Phase != history.MoveSettled {
		return
	}
	switch before {
	case history.MoveImporting:
		m.Done++
	case history.MoveReleased:
		m.Cancelled++
	case history.MoveSettled, history.MoveDropping:
	}
}

// startMoves starts an operator who changes the slots until the faults are healed. In half of the seeds the last shard
// begins without slots, like one that was added.
func (c *cluster) startMoves() {
	if c.params.MoveEvery == 0 {
		return
	}
	if c.random.Below(2) == 0 {
		for slot, shard := range c.layout.GetSlots() {
			c.layout.Slots[slot] = min(shard, uint32(c.params.Shards-1))
		}
	}
	c.operator.Go(func() {
		for c.mover = c.connect(c.operator); !c.healing && !c.stopMoves; c.sleep(c.random.Span(0, 2*c.params.MoveEvery)) {
			if current := c.readMoves(); current != nil && !c.healing {
				change := c.randomChange(current)
				if c.changeSlots(change) != nil && change.GetPlacement() != nil {
					c.moves.Resplits++
				}
			}
		}
		c.movesStopped = true
	})
}

// readMoves returns nil after any error.
func (c *cluster) readMoves() *pb.MovesResponse {
	return c.callCoordinator(&pb.Request{Body: &pb.Request_Moves{Moves: &pb.MovesRequest{}}}).GetMoves()
}

// changeSlots returns nil after any error.
func (c *cluster) changeSlots(change *pb.ChangeSlotsRequest) *pb.MovesResponse {
	return c.callCoordinator(&pb.Request{Body: &pb.Request_ChangeSlots{ChangeSlots: change}}).GetMoves()
}

// randomChange splits or merges a range, cancels the goal, or gives the slots of some keys to other shards.
func (c *cluster) randomChange(current *pb.MovesResponse) *pb.ChangeSlotsRequest {
	change := &pb.ChangeSlotsRequest{Seen: current.GetState().GetVersion(), Slots: slices.Clone(current.GetMap().GetSlots())}
	plan, _ := wire.ParsePlacement(current.GetMap().GetPlacement()) // the coordinator has validated it
	goal := current.GetState().GetGoal()
	switch {
	case len(plan.Splits) > 0 && c.random.Below(3) == 0:
		if key := c.listKeys[c.random.Below(len(c.listKeys))]; slices.Contains(plan.Splits, key) {
			_ = plan.Merge(key, change.Slots) // after an error the request changes nothing
		} else {
			_ = plan.Split(key, change.Slots) // likewise
		}
		change.Placement = wire.Placement(&plan)
	case len(goal) > 0 && c.random.Below(8) == 0:
		change.Slots = nil
	case len(goal) > 0:
		change.Slots = goal
	default:
		keys := slices.Concat(c.randomKeys(3), c.numericKeys[:c.random.Below(len(c.numericKeys)+1)], c.lastEntry())
		for _, key := range keys {
			change.Slots[plan.Slot(key)] = uint32(c.random.Between(1, c.params.Shards))
		}
	}
	return change
}

// shardCaller returns the function with which a coordinator's process calls shards. It crashes the primary of the
// coordinator, the source or the target around some requests.
func (n *node) shardCaller(p *virtual.Process) func(context.Context, uint32, *pb.Request) (*pb.Response, error) {
	c := n.cluster
	var router *route.Router
	return func(ctx context.Context, shard uint32, request *pb.Request) (*pb.Response, error) {
		if router == nil {
			router = n.connect(p)
		}
		if move := request.GetMove(); isStepOfMove(request) && c.faulty(c.params.CrashInMove) {
			step, victim := move.GetStep(), c.groups[[]uint32{0, shard, move.GetSource()}[c.random.Below(3)]].primary()
			if step == pb.MoveStep_MOVE_STEP_COPY && victim != nil && victim.group.id == move.GetSource() {
				step = pb.MoveStep_MOVE_STEP_EXPORT
			}
			c.operator.AfterFunc(c.random.Span(0, 4*c.params.Network.LatencyMax), func() {
				if victim != nil && !c.healing {
					victim.machine.Tracef("crashes in %v", step)
					c.moves.Crashes[step-1]++
					victim.crash()
					victim.restartIn(c.random.Span(0, c.params.AwayMax))
				}
			})
		}
		return router.Do(ctx, route.Call{Group: shard, Request: request, Resend: true})
	}
}

// isStepOfMove reports whether a request has an entry in Moves.Crashes. The coordinator also sends other requests.
func isStepOfMove(request *pb.Request) bool {
	step := request.GetMove().GetStep()
	return step >= pb.MoveStep_MOVE_STEP_COPY && step <= pb.MoveStep_MOVE_STEP_DROP
}

// movesEnded reports whether the map has reached the last goal, and then records that map.
func (c *cluster) movesEnded() bool {
	if c.params.MoveEvery == 0 || !c.movesStopped {
		return c.params.MoveEvery == 0
	}
	current := c.readMoves()
	if current == nil || current.GetState().GetCurrent() != nil || len(current.GetState().GetGoal())+len(current.GetState().GetRemoving()) > 0 {
		return false
	}
	c.finalMap = current.GetMap()
	return true
}

// checkSlots checks that a shard serves what the final map gives it, and has no other key.
func (c *cluster) checkSlots(shard uint32, state *history.State) {
	if c.finalMap == nil || state.Applied() == 0 { // a shard may be removed before it is founded
		return
	}
	plan, _ := wire.ParsePlacement(c.finalMap.GetPlacement()) // the coordinator has validated it
	if owners := [placement.SlotCount]uint32(c.finalMap.GetSlots()); state.Share() != plan.Shares(&owners).Of(shard) {
		c.problem("shard %d serves other slots than the map gives it", shard)
	}
	if move := state.Move(); move.Phase != history.MoveSettled {
		c.problem("shard %d is still in phase %d of move %d", shard, move.Phase, move.Number)
	}
	_ = state.Snapshot().Each(func(record history.Record) error { // the function returns no error
		if object, is := record.(history.Object); is && !state.Owns(object.OID) {
			c.problem("shard %d has kept %s, which belongs to shard %d", shard, object.OID, c.finalMap.GetSlots()[plan.Slot(object.OID)])
		}
		return nil
	})
}

// The profiles with moves.

func moveProfiles() []func(*Params) {
	return []func(*Params){briefMoves, movingScans, movingChains, movingHistory}
}

// briefMoves adds a move or two to the base parameters, with many crashes in them.
func briefMoves(p *Params) {
	if p.Scans+p.Ago+p.Changes == 0 {
		p.Scans, p.Changes = 300, 200
	}
	p.Shards, p.Steady = max(p.Shards, 2), false
	p.Objects, p.MoveEvery, p.CrashInMove = max(p.Objects, p.Shards+1), 30*time.Millisecond, 80
	p.PauseMax, p.Calls, p.FaultEvery = max(p.PauseMax, 120*time.Millisecond), max(p.Calls, 4), max(p.FaultEvery, 200*time.Millisecond)
}

// withMoves adds several moves to a profile.
func withMoves(p *Params) {
	briefMoves(p)
	p.Trouble, p.FaultEvery = max(p.Trouble, 2*time.Second), max(p.FaultEvery, 400*time.Millisecond)
	p.PauseMax, p.Calls = max(p.PauseMax, 200*time.Millisecond), max(p.Calls, 12)
}

// movingScans: slots move during scans, watches and stale reads.
func movingScans(p *Params) {
	shards, replicas := p.Shards, p.Replicas
	watchedKeys(p)
	p.Shards, p.Replicas, p.Watchers, p.Ago, p.Views, p.Scans, p.Changes = shards, replicas, 1, 300, 400, 600, 300
	withMoves(p)
}

// movingChains: slots move while transactions depend on each other, and requests are delayed and repeated.
func movingChains(p *Params) {
	atomicChains(p)
	p.Delays.Copies, p.Delays.Max = 100, 500*time.Millisecond
	withMoves(p)
}

// movingHistory: slots move while both shards compact, and replicas restart from checkpoints.
func movingHistory(p *Params) {
	restartsFromFiles(p)
	withMoves(p)
	p.Replicas, p.Views, p.Pondering, p.MoveEvery, p.Trouble, p.Calls = [4]int{1, 1, 3, 1}, 200, 2*time.Second, 300*time.Millisecond, 6*time.Second, 10
}
