package alternate

import (
	"context"
	"errors"
	"time"
)

// Seat connects a benchmark that prepares, measures and checks one system to the benchmark of the other.
type Seat struct {
	arrivals chan arrival // closed when the benchmark has returned
	results  chan result
}

// arrival is a call of Seat.Run.
type arrival struct {
	side     Side
	callers  int
	duration time.Duration
}

type result struct {
	totals Totals
	err    error
}

// ErrAbandoned means that the other side's benchmark has ended without taking its turns.
var ErrAbandoned = errors.New("alternate: the other side has ended")

type seatKey struct{}

// SeatOf returns the seat in a context of Together, or nil.
func SeatOf(ctx context.Context) *Seat {
	seat, _ := ctx.Value(seatKey{}).(*Seat)
	return seat
}

// Run waits until the other side calls it too, and then is Pair.Run for this side. The context of Together ends it.
func (s *Seat) Run(side Side, callers int, duration time.Duration) (Totals, error) {
	s.arrivals <- arrival{side, callers, duration}
	r := <-s.results
	return r.totals, r.err
}

// Together runs the benchmarks of both sides concurrently, each with a Seat in its context. It returns the totals of
// their last call of Seat.Run, and their errors.
func Together(
	ctx context.Context, round int, benchmark func(ctx context.Context, side int) error,
) (totals [2]Totals, errs [2]error) {
	var seats [2]*Seat
	for side := range seats {
		seat := &Seat{arrivals: make(chan arrival), results: make(chan result)}
		seats[side] = seat
		go func() {
			defer close(seat.arrivals)
			errs[side] = benchmark(context.WithValue(ctx, seatKey{}, seat), side)
		}()
	}
	pair := Pair{Round: round}
	for {
		first, hasFirst := <-seats[0].arrivals
		second, hasSecond := <-seats[1].arrivals
		if !hasFirst && !hasSecond {
			return totals, errs
		}
		err := ErrAbandoned
		if hasFirst && hasSecond {
			pair.Sides = [2]Side{first.side, second.side}
			pair.Callers = max(first.callers, second.callers)
			totals, err = pair.Run(ctx, max(first.duration, second.duration))
		}
		for side, isWaiting := range []bool{hasFirst, hasSecond} {
			if isWaiting {
				seats[side].results <- result{totals[side], err}
			}
		}
	}
}
