package alternate

import (
	"context"
	"slices"
	"time"
)

// Side is a running system with its callers.
type Side interface {
	// Turn runs a turn, usually with RunTurn.
	Turn(ctx context.Context, request Request) (Response, error)
	// CPUTime is the total of the side's processes so far, or 0 if it is not known.
	CPUTime() time.Duration
}

// Totals are the sums over the turns of one side.
type Totals struct {
	// Timed operations took Elapsed. Completed also counts the others, and is the divisor of costs such as CPU.
	Timed     int           `json:"timed"`
	Elapsed   time.Duration `json:"elapsed_ns"`
	Completed int           `json:"completed"`
	// CPU includes RestCPU, which the side used during Rest, the other side's turns.
	CPU     time.Duration `json:"cpu_ns"`
	RestCPU time.Duration `json:"rest_cpu_ns"`
	Rest    time.Duration `json:"rest_ns"`
	// Latencies are those of all turns, sorted.
	Latencies []time.Duration `json:"-"`
}

// Rate returns the operations per second.
func (t Totals) Rate() float64 { return float64(t.Timed) / t.Elapsed.Seconds() }

// Percentile returns the latency that this percentage of the operations did not exceed.
func (t Totals) Percentile(percent int) time.Duration {
	return t.Latencies[(len(t.Latencies)*percent+99)/100-1]
}

// RestCores returns the mean number of cores that the side used during the other side's turns.
func (t Totals) RestCores() float64 { return float64(t.RestCPU) / float64(max(t.Rest, 1)) }

// Pair alternates between two sides. It does not suspend the resting side, whose leases and election timers could
// expire, but measures its CPU time; see RestWarning.
type Pair struct {
	Sides [2]Side
	// Callers is the number of callers of each side.
	Callers int
	// Round selects the order of the turns.
	Round int
	// EqualWork gives both sides the same number of operations instead of the same time, so that the faster one does not
	// accumulate more versions, log entries and checkpoints. It suits sides of similar speed.
	EqualWork bool

	speeds [2]speed // from which the next turns are sized
}

// Run runs whole blocks of turns, at least one, for about this long on each side. A warm-up is a call of its own.
func (p *Pair) Run(ctx context.Context, duration time.Duration) (totals [2]Totals, err error) {
	cpu := [2]time.Duration{p.Sides[0].CPUTime(), p.Sides[1].CPUTime()}
	end := time.Now().Add(2 * duration)
	for more := true; more; more = time.Until(end) >= turnTime {
		requests := p.nextRequests(min(turnTime, time.Until(end)/blockTurns))
		for _, side := range turnOrder(p.Round) {
			if err := p.runTurn(ctx, side, requests[side], &totals); err != nil {
				return totals, err
			}
		}
	}
	for side := range totals {
		totals[side].CPU = p.Sides[side].CPUTime() - cpu[side]
		slices.Sort(totals[side].Latencies)
	}
	return totals, nil
}

// nextRequests sizes the turns of a block.
func (p *Pair) nextRequests(length time.Duration) (requests [2]Request) {
	for side, s := range p.speeds {
		if p.EqualWork {
			s = s.plus(p.speeds[1-side])
		}
		requests[side] = s.turnSize(p.Callers, length)
	}
	return requests
}

// runTurn adds a turn of one side to totals.
func (p *Pair) runTurn(ctx context.Context, side int, request Request, totals *[2]Totals) error {
	restCPU := p.Sides[1-side].CPUTime()
	began := time.Now()
	response, err := p.Sides[side].Turn(ctx, request)
	if err != nil {
		return err
	}
	active, resting := &totals[side], &totals[1-side]
	resting.RestCPU += p.Sides[1-side].CPUTime() - restCPU
	resting.Rest += time.Since(began)
	active.Timed += request.Timed
	active.Elapsed += response.Elapsed
	active.Completed += response.Completed
	active.Latencies = append(active.Latencies, response.Latencies...)
	p.speeds[side] = p.speeds[side].plus(speed{request.Timed, response.Elapsed + response.Paused})
	return nil
}
