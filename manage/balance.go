package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/plan/measure"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Measure is a quantity by which shards are compared.
type Measure string

// The measures.
const (
	// Bytes is the size of the keys and their newest values.
	Bytes Measure = "bytes"
	// Load is the rate of requests during a few seconds.
	Load Measure = "load"
)

// Shards count as even within these fractions of the mean. Load is noisier.
const (
	bytesTolerance = 0.1
	loadTolerance  = 0.2
)

// BalanceOptions configure Balance. Only By is required.
type BalanceOptions struct {
	ChangeOptions
	By Measure
	// Add is the number of shards to add, as in AddShards, and Remove has those to remove, as in RemoveShards.
	Add    int
	Remove []uint32
	// Progress, if set, receives descriptions of the measurement, for people.
	Progress func(stage string)
}

// Forecast is the expected result of Balance.
type Forecast struct {
	Shards    []ShardForecast `json:"shards"`
	CopyBytes uint64          `json:"copy_bytes"`
	// Reason says, for people, why the shards will remain uneven. It is empty if they will be even.
	Reason string `json:"reason,omitempty"`
}

// ShardForecast has the figures of a shard before and after the moves. The loads are 0 unless the measure is Load.
type ShardForecast struct {
	ID        uint32 `json:"id"`
	Bytes     uint64 `json:"bytes"`
	GoalBytes uint64 `json:"goal_bytes"`
	Load      uint64 `json:"load"`
	GoalLoad  uint64 `json:"goal_load"`
}

// Balance gives the shards about equal bytes or load, and splits ranges where that is necessary. Slots with pinned keys
// stay. It is refused while slots move. The shards that take part first examine all their keys, which takes minutes for
// many gigabytes; nothing changes until then. The Layout has a Forecast.
func (c *Client) Balance(ctx context.Context, options BalanceOptions) (*Layout, error) {
	if options.By != Bytes && options.By != Load {
		return nil, fmt.Errorf("%w: the measure is %q, need %s or %s", ErrRefused, options.By, Bytes, Load)
	}
	if options.Add != 0 {
		if err := c.enableOnDemand(ctx, options.ChangeOptions, options.resize); err != nil {
			return nil, err
		}
	}
	d, err := c.editDraft(ctx, options.ChangeOptions, (*draft).checkResting, options.resize)
	if err != nil {
		return nil, err
	}
	problem := d.problem(options.By)
	solution, err := c.meter(options.Progress).Solve(ctx, problem)
	if err != nil {
		return nil, convertMeasureError(err)
	}
	split := func(d *draft) error {
		err := d.checkLayout(problem.Layout)
		d.plan, d.slots, d.goal = solution.Plan, slices.Clone(solution.Slots[:]), slices.Clone(solution.Slots[:])
		d.rangesChanged = true
		return err
	}
	measured := d.staying()
	move := func(d *draft) error {
		if err := cmp.Or(d.checkLayout(solution.Layout), options.resize(d)); err != nil {
			return err
		}
		if !slices.Equal(d.staying(), measured) {
			return errChangedMeanwhile
		}
		d.goal = slices.Clone(solution.Goal[:])
		d.vacate() // the slots without a range
		return nil
	}
	edits := []func(*draft) error{move}
	switch {
	case solution.Plan.Equal(&problem.Plan):
	case options.DryRun:
		edits = slices.Insert(edits, 0, split)
	default:
		if _, err := c.changeSlots(ctx, options.ChangeOptions, split); err != nil {
			return nil, err
		}
	}
	layout, err := c.changeSlots(ctx, options.ChangeOptions, edits...)
	if err == nil {
		layout.Forecast = newForecast(problem, solution)
	}
	return layout, err
}

// resize adds and removes the shards.
func (o *BalanceOptions) resize(d *draft) (err error) {
	if o.Add != 0 {
		err = d.add(o.Add)
	}
	if err == nil && len(o.Remove) > 0 {
		err = d.remove(o.Remove)
	}
	if o.Force {
		d.forced = o.Remove
	}
	return err
}

var errChangedMeanwhile = errors.New("another command has changed the shards while they were measured; try again")

func (d *draft) checkResting() error {
	if d.isMoving() {
		return errors.New("shards cannot be measured while slots move; wait, or run viewline shard cancel")
	}
	return nil
}

// checkLayout returns an error unless the slots still have the meaning and the shards that a solution assumes.
func (d *draft) checkLayout(assumed balance.Layout) error {
	if d.isMoving() || !d.plan.Equal(&assumed.Plan) || !slices.Equal(d.slots, assumed.Slots[:]) {
		return errChangedMeanwhile
	}
	return nil
}

func (d *draft) keyLayout() balance.Layout {
	return balance.Layout{Plan: d.plan, Slots: [placement.SlotCount]uint32(d.slots)}
}

func (d *draft) problem(by Measure) *balance.Problem {
	problem := &balance.Problem{Layout: d.keyLayout(), Tolerance: bytesTolerance}
	if by == Load {
		problem.By, problem.Tolerance = balance.Load, loadTolerance
	}
	for _, id := range d.shards {
		problem.Shards = append(problem.Shards, balance.Shard{ID: id, Leaving: slices.Contains(d.removing, id)})
	}
	return problem
}

func rounded(amount float64) uint64 { return uint64(math.Round(max(amount, 0))) }

func newForecast(problem *balance.Problem, solution *balance.Solution) *Forecast {
	forecast := &Forecast{CopyBytes: rounded(solution.CopyBytes), Reason: solution.Reason}
	for i, shard := range problem.Shards {
		before, after := shard.Total, solution.After[i]
		forecast.Shards = append(forecast.Shards, ShardForecast{
			ID: shard.ID, Bytes: rounded(before[balance.Bytes]), GoalBytes: rounded(after[balance.Bytes]),
			Load: rounded(before[balance.Load]), GoalLoad: rounded(after[balance.Load]),
		})
	}
	return forecast
}

func (c *Client) meter(progress func(string)) *measure.Meter {
	if progress == nil {
		progress = func(string) {}
	}
	call := func(ctx context.Context, shard uint32, request *pb.Request) (*pb.Response, error) {
		return c.router.Do(ctx, route.Call{Group: shard, Request: request, Resend: true})
	}
	return &measure.Meter{Call: call, Env: env.Machine(), Progress: progress}
}

// shardUnavailableError is an ErrUnavailable whose cause is not the coordinator.
type shardUnavailableError struct{ cause error }

func (e shardUnavailableError) Error() string   { return "manage: " + e.cause.Error() }
func (e shardUnavailableError) Unwrap() []error { return []error{ErrUnavailable, e.cause} }

// convertMeasureError is convertError for requests that have no effect.
func convertMeasureError(err error) error {
	if errors.Is(err, measure.ErrSlotsChanged) {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if converted := convertError(err); errors.Is(converted, ErrRefused) {
		return converted
	}
	return shardUnavailableError{err}
}
