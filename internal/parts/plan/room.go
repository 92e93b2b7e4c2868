package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/parts/plan/balance"
)

// A move stores its keys at the target before the source frees any space, so it must fit beside the clients' margin on
// every node of the target. docs/internals/MOVES.md describes the checks.
const (
	// A part takes at most 1/partRoomShare of the room, because it is in the target's log too. One that takes under
	// 1/ampleRoomShare needs no fresh reports.
	partRoomShare  = 2
	ampleRoomShare = 4
	// roomMillis is how long a part waits for checkpoints and compactions to make room.
	roomMillis = 60_000
	// keptLogBytes of a copy may stay in the target's log, which is truncated by whole segments.
	keptLogBytes = 8 << 20
)

// targetBytes estimates the disk space that all keys of a shard would take at another. Data in memory need a
// checkpoint, and 9/8 of that free for the next one. The rest is for the log and for compactions.
func (g *GroupReport) targetBytes() float64 {
	return 2.25*float64(g.fileBytes()) + 1.25*float64(g.TableBytes)
}

// freedBytes estimates what the source soon frees of that. It keeps its checkpoint until half of it is obsolete.
func (g *GroupReport) freedBytes() float64 {
	return 1.125*float64(g.fileBytes()) + 0.75*float64(g.TableBytes)
}

// roomFor returns the disk space that a node has for the data of a group.
func (h *host) roomFor(g *group) float64 {
	room := h.room(g.report.TableBytes > 0 || h.claims.TableBytes > 0)
	return float64(room - min(room, h.pendingBytes))
}

// hasRoomToBalance reports whether a node can take a replica that no group needs there.
func (r *round) hasRoomToBalance(g *group, h *host) bool {
	return g.report.targetBytes() < h.roomFor(g) // rule: BalanceLeavesMargin (true)
}

// group returns a group, which has no members if it does not exist yet.
func (r *round) group(id uint32) *group {
	at, found := slices.BinarySearchFunc(r.groups, id, func(g *group, id uint32) int { return cmp.Compare(g.ID, id) })
	if found {
		return r.groups[at]
	}
	g := &group{}
	g.ID = id
	return g
}

// futureSeats returns the replicas that a shard has, and those that found and grow are expected to add. It counts the
// latter on their nodes.
func (r *round) futureSeats(g *group) (seats []seat) {
	for _, a := range g.assignments {
		isFormer := g.report != nil && !g.report.has(a.Replica) && a.Replica <= g.report.LargestReplica
		if !a.Retired && !isFormer && !r.lost(a) {
			seats = append(seats, seat{Member: Member{Replica: a.Replica}, host: r.host(a.Node)})
		}
	}
	cost := func(h *host) []int { return []int{rank(h.report.full()), neighbors(seats, -1, h.Zone), h.cost(g)} }
	for size := r.possibleSize(); len(seats) < size; {
		var best *host
		for _, h := range r.hosts {
			if h.accepts() && !isSeated(seats, h) && (best == nil || slices.Compare(cost(h), cost(best)) < 0) {
				best = h
			}
		}
		if best == nil {
			break
		}
		best.count(g, 1)
		seats = append(seats, seat{host: best})
	}
	return seats
}

func isSeated(seats []seat, h *host) bool {
	return slices.ContainsFunc(seats, func(s seat) bool { return s.host == h })
}

// CheckRoom returns an error unless the disks have room for all flows together. Their targets need not exist yet. It
// ignores sources that have not reported their size.
func (p *Planner) CheckRoom(c Cluster, flows []balance.Flow) error {
	r := p.survey(c)
	targets := map[uint32][]seat{}
	needs := map[*host]float64{}
	logs := map[uint32]float64{}
	flows = slices.DeleteFunc(slices.Clone(flows), func(f balance.Flow) bool { return r.group(f.Source).report == nil })
	for _, flow := range flows {
		if targets[flow.Target] == nil {
			targets[flow.Target] = r.futureSeats(r.group(flow.Target))
		}
		source := r.group(flow.Source)
		logged := min(flow.Share*float64(source.report.LogicalBytes), keptLogBytes-logs[flow.Target])
		logs[flow.Target] += logged
		for _, s := range targets[flow.Target] {
			needs[s.host] += logged + flow.Share*source.report.targetBytes()
			if isSeated(source.members, s.host) {
				needs[s.host] -= flow.Share * source.report.freedBytes()
			}
		}
	}
	for _, flow := range flows {
		for _, s := range targets[flow.Target] {
			need, room := needs[s.host], s.host.roomFor(r.group(flow.Source))
			if s.Replica == 0 {
				need = max(need, 1) // a full node would not even get the empty replica
			}
			if need > room { // rule: GoalFitsRoom
				return r.noRoom(flow.Target, s.host, need, room)
			}
		}
	}
	return nil
}

// noRoom returns the refusal of a move. A shard on nodes without data can always take keys, so it asks for those.
func (r *round) noRoom(target uint32, h *host, need, room float64) error {
	empty := r.countHosts(func(h *host) bool {
		return h.accepts() && h.room(false) > 0 && !slices.ContainsFunc(r.groups, func(g *group) bool {
			return g.ID != coordinatorGroup && isSeated(g.members, h) && !r.isEmpty(g)
		})
	})
	advice := "move fewer slots, or only to a shard on the nodes without data"
	switch missing := int(r.Roster.Policy.Replicas) - empty; {
	case missing == 1:
		advice = "add 1 more node for a new shard"
	case missing > 1:
		advice = fmt.Sprintf("add %d more nodes for a new shard", missing)
	}
	return fmt.Errorf("the disk of shard %d is nearly full, or would be: the move needs about %s on %s, "+
		"which has %s to spare; provide more disk space, or %s",
		target, balance.FormatBytes(need), h.Address, balance.FormatBytes(room), advice)
}

// Part is the next part of a move.
type Part struct {
	Source, Target uint32
	// Shares has the fraction of the source's data in each slot.
	Shares []float64
	// WaitedMillis is how long it has waited for room.
	WaitedMillis uint64
}

// FitPart returns how many of a part's first slots may move now. With 0 it must wait, or give up if there is an error.
func (p *Planner) FitPart(c Cluster, part Part) (slots int, _ error) {
	r := p.survey(c)
	source, seats := r.group(part.Source), r.group(part.Target).members
	if source.report == nil || len(seats) == 0 { // the target checks each page in any case
		return len(part.Shares), nil
	}
	fullest := slices.MinFunc(seats, func(a, b seat) int {
		return cmp.Compare(a.host.roomFor(source), b.host.roomFor(source))
	}).host
	room, need := fullest.roomFor(source), 0.0
	for i, share := range part.Shares {
		need += share * source.report.targetBytes()
		if need <= room/partRoomShare || (i == 0 && need <= room) { // rule: PartFitsRoom (true)
			slots++
		}
	}
	switch {
	case need > room/ampleRoomShare && part.WaitedMillis < reportMillis: // the reports may lack the previous part
		return 0, nil
	case slots == 0 && part.WaitedMillis >= roomMillis:
		return 0, r.noRoom(part.Target, fullest, part.Shares[0]*source.report.targetBytes(), room)
	}
	return slots, nil
}
