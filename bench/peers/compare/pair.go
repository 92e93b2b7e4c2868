package main

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/bench/peers/internal/worker"
	"github.com/viewline/viewline/internal/measure/hostload"
)

// subject is a side that has started.
type subject interface {
	side.Subject
	alternate.Side
}

// startFunc starts a side, and returns when it is ready.
type startFunc func(ctx context.Context, job worker.Job) (subject, error)

// outcome is the result of one side of a pair.
type outcome struct {
	Figures      side.Figures   `json:"figures"`
	Warning      string         `json:"warning,omitempty"`
	Interference hostload.Usage `json:"interference"`
}

// pair measures a setting once, on new systems.
type pair struct {
	*setting
	round int
	start startFunc

	outcomes [2]outcome
}

func (p *pair) measure(ctx context.Context) error {
	if p.inTurns {
		return p.with(ctx, []int{ours, theirs}, p.takeTurns)
	}
	first := alternate.First(p.round)
	for _, i := range []int{first, 1 - first} {
		runAlone := func(ctx context.Context, subjects [2]subject) (err error) {
			host := hostload.Read()
			p.outcomes[i].Figures, err = subjects[i].Run(ctx)
			p.outcomes[i].Interference = hostload.Read().Since(host)
			return err
		}
		if err := p.with(ctx, []int{i}, runAlone); err != nil {
			return err
		}
	}
	return nil
}

// with calls use while some sides are running, and then audits them. They start concurrently, so that they have the
// same age.
func (p *pair) with(ctx context.Context, which []int, use func(context.Context, [2]subject) error) (err error) {
	var subjects [2]subject
	defer func() {
		for _, s := range subjects {
			if s != nil {
				err = errors.Join(err, s.Close())
			}
		}
	}()
	starting, startContext := errgroup.WithContext(ctx)
	for _, i := range which {
		job := p.jobs[i]
		job.Round = p.round
		starting.Go(func() (err error) {
			subjects[i], err = p.start(startContext, job)
			return err
		})
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	if err := use(ctx, subjects); err != nil {
		return err
	}
	for _, i := range which {
		if p.outcomes[i].Warning, err = subjects[i].Audit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// takeTurns warms both sides up, and measures them in short turns.
func (p *pair) takeTurns(ctx context.Context, subjects [2]subject) error {
	turns := alternate.Pair{
		Sides: [2]alternate.Side{subjects[ours], subjects[theirs]}, Callers: p.callers, Round: p.round,
		EqualWork: p.group == groupLoads && p.other() == side.Old,
	}
	if _, err := turns.Run(ctx, p.jobs[ours].WarmUp); err != nil {
		return err
	}
	before, err := readCounters(ctx, subjects)
	if err != nil {
		return err
	}
	host := hostload.Read()
	totals, err := turns.Run(ctx, p.jobs[ours].Duration)
	if err != nil {
		return err
	}
	interference := hostload.Read().Since(host)
	after, err := readCounters(ctx, subjects)
	for i, t := range totals {
		figures := side.Figures{
			side.Rate: t.Rate(), side.RestCores: t.RestCores(),
			side.P50: side.InMillis(t.Percentile(50)), side.P99: side.InMillis(t.Percentile(99)),
		}
		if p.group != groupLoads {
			figures.SetTime(t.Elapsed / time.Duration(t.Timed))
		}
		figures.SetCosts(before[i], after[i], float64(t.Completed))
		p.outcomes[i] = outcome{Figures: figures, Interference: interference}
	}
	return err
}

func readCounters(ctx context.Context, subjects [2]subject) (counters [2]side.Counters, err error) {
	for i, s := range subjects {
		if counters[i], err = s.Counters(ctx); err != nil {
			break
		}
	}
	return counters, err
}
