package balance

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/txn"
)

// autoTolerance is the distance from the mean at which Auto acts.
const autoTolerance = 0.25

// Tuning scales Auto for tests. The zero value has the defaults.
type Tuning struct {
	// MeanBytesMin is as in Problem. The default is 256 MiB.
	MeanBytesMin float64
	// Wait follows each move, and is ten minutes by default. The other waits are multiples of it.
	Wait time.Duration
}

// calm is how long the nodes and replicas must be unchanged, so that nodes which join in turn cause one step.
func (t Tuning) calm() time.Duration { return t.Wait / 10 }

// rest follows an operator's change, and a measurement that has found nothing to move.
func (t Tuning) rest() time.Duration { return 6 * t.Wait }

// Cluster is what Auto observes.
type Cluster struct {
	Layout
	// Shards have the sizes from the heartbeats. Those that are being removed are omitted.
	Shards    []Shard
	NextShard uint32
	// Nodes counts those that accept replicas, and Replicas is the size of a group.
	Nodes, Replicas int
	// ShortOfDisk is set if one of those nodes has under half of its disk to spare. Auto then prefers smaller steps.
	ShortOfDisk bool
	// CheckRoom returns why the disks have no room for some moves, or nil.
	CheckRoom func([]Flow) error
	// Moving is set while there is a goal. Failure is why the last move was cancelled.
	Moving  bool
	Failure string
	// Obstacle is the planner's work that comes first, or empty.
	Obstacle string
}

// ShardsWanted returns the number of shards that uses all nodes.
func (c *Cluster) ShardsWanted() int {
	if c.Nodes <= c.Replicas { // every node has all data anyway
		return 1
	}
	return min(c.Nodes, txn.ParticipantsMax)
}

// hasRoomForShard reports whether enough nodes for a whole group have no data.
func (c *Cluster) hasRoomForShard() bool { return len(c.Shards) < c.Nodes/c.Replicas }

// Auto decides when shards are added and balanced without a command. It has only timers, so each primary of the
// coordinator begins with a new one.
type Auto struct {
	tuning        Tuning
	nodes, shards int
	// Nothing starts before readyAt, calmAt and pausedUntil. Before restUntil, only new shards are a cause to start.
	readyAt, calmAt, pausedUntil, restUntil time.Time
	// finding is why the last measurement has failed or left the shards uneven.
	finding string
}

// NewAuto returns an Auto that waits as after a move, because the previous primary may just have finished one.
func NewAuto(tuning Tuning, now time.Time) *Auto {
	tuning.MeanBytesMin, tuning.Wait = cmp.Or(tuning.MeanBytesMin, 256<<20), cmp.Or(tuning.Wait, 10*time.Minute)
	return &Auto{tuning: tuning, readyAt: now.Add(tuning.Wait)}
}

// Resume ends all waits but that for a calm cluster.
func (a *Auto) Resume() { *a = Auto{tuning: a.tuning} }

// Pause follows an operator's change of the slots.
func (a *Auto) Pause(now time.Time) { a.pausedUntil = now.Add(a.tuning.rest()) }

// Observe advances the timers. It must be called regularly.
func (a *Auto) Observe(c *Cluster, now time.Time) {
	// A node that has joined may replace another, which the operator has yet to drain.
	if a.nodes > 0 && c.Nodes > a.nodes { // rule: AwaitDrain
		a.readyAt = now.Add(a.tuning.Wait)
	}
	if c.Obstacle != "" || c.Nodes != a.nodes { // rule: AwaitCalm
		a.nodes, a.calmAt = c.Nodes, now.Add(a.tuning.calm())
	}
	if len(c.Shards) != a.shards { // rule: NewShardsEndRest
		a.shards, a.restUntil = len(c.Shards), time.Time{}
	}
	if c.Moving { // rule: WaitAfterMove
		a.readyAt = now.Add(a.tuning.Wait)
	}
	if c.Moving && now.Before(a.pausedUntil) { // the pause begins when the operator's moves end
		a.Pause(now)
	}
}

// Measured records the result of a Decision's problem.
func (a *Auto) Measured(solution *Solution, err error, now time.Time) {
	a.calmAt, a.restUntil, a.finding = now.Add(a.tuning.calm()), time.Time{}, ""
	switch {
	case err != nil:
		a.readyAt, a.finding = now.Add(a.tuning.Wait), err.Error()
	case solution.Goal == solution.Slots: // rule: RestAfterNothing
		a.restUntil, a.finding = now.Add(a.tuning.rest()), solution.Reason
	}
}

// Decision is what Auto does next.
type Decision struct {
	// Problem is set if it is to be solved now. It includes the new shards of Adding.
	Problem *Problem
	Adding  []uint32
	// Pending is set if a step is due, now or after a wait. Detail describes it, or else says why there is none.
	Pending bool
	Detail  string
	// Blocked is set if that step needs more nodes or disk space.
	Blocked bool
}

// Next returns the decision for a cluster. It changes nothing.
func (a *Auto) Next(c *Cluster, now time.Time) Decision {
	until := func(at time.Time) time.Duration { return (at.Sub(now) + time.Second - 1).Truncate(time.Second) }
	switch {
	case now.Before(a.pausedUntil): // rule: YieldToOperator
		return Decision{Detail: fmt.Sprintf("paused for %v after a viewline shard command; "+
			"viewline plan --shards auto resumes", until(a.pausedUntil))}
	case c.Moving && c.Failure != "":
		return Decision{Pending: true, Detail: "slots are moving; the last attempt: " + c.Failure}
	case c.Moving:
		return Decision{Pending: true, Detail: "slots are moving; viewline shard shows the progress"}
	}
	problem := &Problem{
		Layout: c.Layout, Shards: slices.Clone(c.Shards), Tolerance: autoTolerance, MeanBytesMin: a.tuning.MeanBytesMin,
		merges: true,
	}
	even := newSolver(problem).isEven() || a.differsOnlyInSlots(c)
	d := Decision{Pending: true, Detail: "even out " + describeSizes(c.Shards)}
	for n := range uint32(max(a.nextCount(c, even)-len(c.Shards), 0)) {
		d.Adding, problem.Shards = append(d.Adding, c.NextShard+n), append(problem.Shards, Shard{ID: c.NextShard + n})
	}
	switch {
	case len(d.Adding) > 0:
		d.Detail = fmt.Sprintf("grow from %s to %d, for %d nodes", describeSizes(c.Shards), len(problem.Shards), c.Nodes)
	case even || now.Before(a.restUntil) && a.finding == "":
		return Decision{Detail: "nothing to move with " + describeSizes(c.Shards)}
	case now.Before(a.restUntil):
		return Decision{Detail: fmt.Sprintf("cannot %s: %s; the next check is in %v",
			d.Detail, a.finding, until(a.restUntil))}
	}
	if err := c.CheckRoom(evenFlows(problem.Shards)); err != nil && c.Obstacle == "" {
		return Decision{Pending: true, Blocked: true, Detail: fmt.Sprintf("cannot %s: %v", d.Detail, err)}
	}
	wait := max(until(a.readyAt), until(a.calmAt))
	if c.hasRoomForShard() { // rule: EmptyNodesDoNotWait
		wait = until(a.calmAt)
	}
	switch {
	case c.Obstacle != "":
		d.Detail += "; waiting because " + c.Obstacle
	case wait > 0:
		d.Detail += fmt.Sprintf("; starts in %v", wait)
		if failure := cmp.Or(a.finding, c.Failure); failure != "" {
			d.Detail += "; the last attempt: " + failure
		}
	default:
		problem.mergeRanges() // rule: MergeRanges
		d.Problem = problem
	}
	return d
}

// differsOnlyInSlots reports whether every shard has some slots, and about the mean bytes.
func (a *Auto) differsOnlyInSlots(c *Cluster) bool {
	var mean float64
	for _, shard := range c.Shards {
		mean += shard.Total[Bytes] / float64(len(c.Shards))
	}
	differs := func(shard Shard) bool {
		distance := math.Abs(shard.Total[Bytes] - mean)
		return distance > autoTolerance*max(mean, a.tuning.MeanBytesMin) || !slices.Contains(c.Slots[:], shard.ID)
	}
	return !slices.ContainsFunc(c.Shards, differs) // rule: SlotsAloneStartNothing
}

// nextCount returns the number of shards after the next step.
func (a *Auto) nextCount(c *Cluster, even bool) int {
	// A shard with a replica on a full node cannot take data. So those that fit on the empty nodes come first.
	if c.ShortOfDisk && (c.hasRoomForShard() || !even && c.Failure != "") { // rule: EmptyNodesFirst
		return min(c.Nodes/c.Replicas, c.ShardsWanted())
	}
	// While keys move between shards that share nodes, some nodes have more than before.
	if c.ShortOfDisk && len(c.Shards)*c.Replicas%c.Nodes == 0 { // rule: EvenNodesKeepTheirShards
		return len(c.Shards)
	}
	return c.ShardsWanted()
}

// mergeRanges joins the adjacent ranges of each shard.
func (l *Layout) mergeRanges() {
	for _, split := range slices.Backward(l.Plan.Splits) {
		_ = l.Plan.Merge(split, l.Slots[:]) // it refuses ranges of different shards, and keeps the last split
	}
}

func describeSizes(shards []Shard) string {
	compare := func(a, b Shard) int { return cmp.Compare(a.Total[Bytes], b.Total[Bytes]) }
	largest := FormatBytes(slices.MaxFunc(shards, compare).Total[Bytes])
	if len(shards) == 1 {
		return "1 shard of " + largest
	}
	smallest := FormatBytes(slices.MinFunc(shards, compare).Total[Bytes])
	return fmt.Sprintf("%d shards of %s to %s", len(shards), smallest, largest)
}

// FormatBytes formats the size of a shard.
func FormatBytes(bytes float64) string {
	if bytes >= 1e9 {
		return fmt.Sprintf("%.1f GB", bytes/1e9)
	}
	return fmt.Sprintf("%.1f MB", max(bytes, 0)/1e6)
}
