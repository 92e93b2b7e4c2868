// Package measure asks shards for the sizes and the requests of their keys, and drives package balance with them. Both
// the coordinator and package manage use it.
package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// requestTimeout outlasts a failover.
	requestTimeout = 15 * time.Second
	// loadWindow is how long requests are recorded. A failover or another operator restarts that.
	loadWindow    = 5 * time.Second
	recordingsMax = 4
	// pauseMax limits the pause after a page, which otherwise is as long as the page took.
	pauseMax = 100 * time.Millisecond
)

// ErrSlotsChanged means that the slots of a shard have changed during a measurement.
var ErrSlotsChanged = errors.New("its slots have changed; try again when no slots move")

// Meter measures shards.
type Meter struct {
	// Call sends a request to a shard's primary, and retries it until ctx ends.
	Call func(ctx context.Context, shard uint32, request *pb.Request) (*pb.Response, error)
	Env  env.Env
	// Progress receives a description of the current work.
	Progress func(stage string)
}

// Solve measures what a problem needs, adds that to its shards, and solves it.
func (m *Meter) Solve(ctx context.Context, p *balance.Problem) (*balance.Solution, error) {
	var serving []*balance.Shard
	for i := range p.Shards {
		if slices.Contains(p.Slots[:], p.Shards[i].ID) {
			serving = append(serving, &p.Shards[i])
		}
	}
	if err := m.Totals(ctx, &p.Layout, p.By, serving...); err != nil {
		return nil, err
	}
	for {
		solution := balance.Solve(p)
		if len(solution.Unwalked) == 0 {
			return solution, nil
		}
		for _, shard := range serving {
			if !slices.Contains(solution.Unwalked, shard.ID) {
				continue
			}
			if err := m.Walk(ctx, &p.Layout, shard); err != nil {
				return nil, err
			}
		}
	}
}

// Totals sets the estimated bytes of shards. For balance.Load, it also records their requests for some seconds.
func (m *Meter) Totals(ctx context.Context, layout *balance.Layout, by balance.Measure, shards ...*balance.Shard) error {
	shares := layout.Plan.Shares(&layout.Slots)
	for attempt := range recordingsMax {
		began := m.Env.Now()
		var unfinished []*balance.Shard
		for _, shard := range shards {
			request := &pb.SampleRequest{Share: shares.Of(shard.ID), Requests: by == balance.Load, Restart: attempt == 0}
			response, err := m.request(ctx, shard.ID, request)
			if err != nil {
				return err
			}
			recorded := time.Duration(response.GetRecordedMillis()) * time.Millisecond
			shard.Total[balance.Bytes] = float64(response.GetBytes())
			shard.Total[balance.Load] = float64(response.GetRequests()) / max(recorded.Seconds(), 1)
			shard.Requests = wire.Each(response.GetRequestKeys(), func(key []byte) string { return string(key) })
			if by == balance.Load && recorded < loadWindow/2 {
				unfinished = append(unfinished, shard)
			}
		}
		if shards = unfinished; len(shards) == 0 {
			return nil
		}
		m.Progress("recording requests")
		if err := env.Sleep(ctx, m.Env, max(loadWindow-m.Env.Now().Sub(began), 0)); err != nil {
			return err
		}
	}
	return fmt.Errorf("cannot record the requests of shard %d: its primary keeps changing, or others measure it too",
		shards[0].ID)
}

// Walk has a shard examine all its keys, one page at a time, and replaces its estimated bytes.
func (m *Meter) Walk(ctx context.Context, layout *balance.Layout, shard *balance.Shard) error {
	share, placement := layout.Plan.Shares(&layout.Slots).Of(shard.ID), wire.Placement(&layout.Plan)
	walk, estimate := &balance.Walk{}, shard.Total[balance.Bytes]
	for from := []byte(nil); ; {
		m.Progress(fmt.Sprintf("measuring shard %d: %s of about %s",
			shard.ID, balance.FormatBytes(float64(walk.Bytes)), balance.FormatBytes(estimate)))
		began := m.Env.Now()
		page, err := m.request(ctx, shard.ID, &pb.SampleRequest{Share: share, Walk: true, From: from, Placement: placement})
		if err != nil {
			return err
		}
		walk.Append(wire.Each(page.GetRuns(), func(run *pb.KeyRun) balance.Run {
			return balance.Run{Key: string(run.GetKey()), Bytes: run.GetBytes()}
		})...)
		for slot := range min(len(page.GetSlotBytes()), len(walk.SlotBytes)) {
			walk.SlotBytes[slot] += page.GetSlotBytes()[slot]
		}
		if from = page.GetNext(); len(from) == 0 {
			shard.Walk, shard.Total[balance.Bytes] = walk, float64(walk.Bytes)
			return nil
		}
		if float64(walk.Bytes) >= estimate { // clients may be appending keys, which the walk must overtake
			continue
		}
		if err := env.Sleep(ctx, m.Env, min(m.Env.Now().Sub(began), pauseMax)); err != nil {
			return err
		}
	}
}

func (m *Meter) request(ctx context.Context, shard uint32, request *pb.SampleRequest) (*pb.SampleResponse, error) {
	ctx, cancel := env.WithTimeout(ctx, m.Env, requestTimeout)
	defer cancel()
	response, err := m.Call(ctx, shard, &pb.Request{Body: &pb.Request_Sample{Sample: request}})
	switch {
	case err == nil:
		return response.GetSample(), nil
	case errors.Is(err, route.ErrStale):
		err = ErrSlotsChanged
	}
	return nil, fmt.Errorf("cannot measure shard %d: %w", shard, err)
}
