package loads

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// suitsTurns reports whether a row can be measured in short turns. On hot keys, the peers retry a transaction until it
// wins, and their callers collect there over seconds. Each turn would release them, and so measure an easier load.
func suitsTurns(r benchload.Row) bool {
	isSkewed := r.Theta > 0 || r.Keys < r.Callers
	return r.Kind != benchload.Queue && (r.Kind != benchload.Txn || !isSkewed)
}

// side is the alternate.Side of a load.
type side struct {
	*load
	callers   []alternate.Caller
	probe     alternate.Probe // replaces the callers, unless it is nil
	clientCPU time.Duration   // during its turns
}

func newSide(l *load, seed uint64) (*side, error) {
	s := &side{load: l}
	if l.watcher != nil {
		s.probe = l.eventProbe(seed)
		return s, nil
	}
	drawers, err := l.drawers(seed)
	for _, draw := range drawers {
		// A failed operation does not complete. Its time counts toward the operation that replaces it.
		s.callers = append(s.callers, func(ctx context.Context, _ bool) error {
			for {
				err := draw()(ctx)
				if err == nil || ctx.Err() != nil {
					return err
				}
				l.fail(err)
			}
		})
	}
	return s, err
}

// Turn implements alternate.Side.
func (s *side) Turn(ctx context.Context, request alternate.Request) (response alternate.Response, err error) {
	before := clientCPU()
	if s.probe != nil {
		response, err = alternate.RunProbes(ctx, s.probe, request)
	} else {
		response, err = alternate.RunTurn(ctx, s.callers, request)
	}
	s.clientCPU += clientCPU() - before
	if err != nil {
		err = errors.Join(err, s.failure)
	}
	return response, err
}

// CPUTime is that of the servers, because the sides share the client's process.
func (s *side) CPUTime() time.Duration {
	total, _ := s.serverCPU() // result reports a server that has exited
	return total
}

// result computes the figures, or fails if the run is void.
func (s *side) result(t alternate.Totals, interference hostload.Usage) (run, error) {
	if _, err := s.serverCPU(); err != nil {
		return run{}, err
	}
	millis := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	return s.withCosts(run{
		PerSecond: t.Rate(), P50: millis(t.Percentile(50)), P99: millis(t.Percentile(99)),
		RestCores: t.RestCores(), Interference: interference,
	}, float64(t.Completed), t.CPU, s.clientCPU)
}

// measureInTurns runs two closed-loop loads in short turns.
func measureInTurns(ctx context.Context, loads [2]*load, round int, warmUp, duration time.Duration) ([2]run, error) {
	var sides [2]*side
	var runs [2]run
	var err error
	for i, l := range loads {
		if sides[i], err = newSide(l, uint64(round)); err != nil {
			return runs, err
		}
	}
	pair := alternate.Pair{Sides: [2]alternate.Side{sides[0], sides[1]}, Callers: loads[0].row.Callers, Round: round}
	if _, err := pair.Run(ctx, warmUp); err != nil {
		return runs, err
	}
	for _, s := range sides {
		s.clientCPU = 0
	}
	host := hostload.Read()
	totals, err := pair.Run(ctx, duration)
	interference := hostload.Read().Since(host)
	for i := 0; err == nil && i < len(sides); i++ {
		runs[i], err = sides[i].result(totals[i], interference)
	}
	return runs, err
}
