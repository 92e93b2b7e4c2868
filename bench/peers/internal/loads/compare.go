package loads

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// system is viewline or a peer.
type system string

const (
	isViewline system = "viewline"
	isEtcd     system = "etcd"
	isPostgres system = "postgres"
)

// pair is one run of each system with the same seed.
type pair struct {
	First system `json:"first"`
	// InTurns is set if the systems took short turns. Otherwise they ran back to back.
	InTurns  bool `json:"in_turns,omitempty"`
	Viewline run  `json:"viewline"`
	Peer     run  `json:"peer"`
}

// comparison is a row with its results.
type comparison struct {
	Row     string
	What    string
	Callers int
	Figures []figure
	Pairs   []pair
}

// figure compares one property of the runs. It has that of viewline, that of the peer, and their ratio.
type figure [3]runner.Figure

// measureFunc measures a row on both systems. The round is its seed.
type measureFunc func(ctx context.Context, r benchload.Row, round int) (pair, error)

// measurePairs measures a pair of every row in each round, except for the stored ones. With an error, it returns the
// complete pairs.
func measurePairs(
	ctx context.Context, chosen []benchload.Row, pairs, busyRetries int, stored *storedRuns, measurePair measureFunc,
) (all []*comparison, err error) {
	byName := map[string]*comparison{}
	for _, r := range chosen {
		byName[r.Name] = &comparison{Row: r.Name, What: r.Description, Callers: r.Callers}
		all = append(all, byName[r.Name])
	}
	// A resumed comparison has the same order.
	steps := runner.Schedule([][]benchload.Row{chosen}, pairs, rand.New(rand.NewPCG(1, 0)))
	records, err := runner.Run(ctx, runner.Job[benchload.Row, record]{
		Steps: steps, File: stored.file, BusyRetries: busyRetries,
		Stolen: func(r record) float64 {
			return max(r.Pair.Viewline.Interference.Stolen, r.Pair.Peer.Interference.Stolen)
		},
		Stored: func(s runner.Step[benchload.Row]) (*record, error) { return stored.records[keyOf(s)], nil },
		Run: func(ctx context.Context, s runner.Step[benchload.Row], number int) (record, error) {
			fmt.Fprintf(os.Stderr, "pair %d of %d: %v\n", number, len(steps), s)
			p, err := measurePair(ctx, s.Setting, s.Round)
			p.Viewline.BusyRetries = s.BusyRetries
			p.Peer.BusyRetries = s.BusyRetries
			return record{pairKey: keyOf(s), Terms: stored.terms, At: time.Now().UTC(), Pair: p}, err
		},
	})
	for _, r := range records {
		c := byName[r.Row]
		c.Pairs = append(c.Pairs, r.Pair)
		c.Figures = figuresOf(c.Pairs)
	}
	return all, err
}

func figuresOf(pairs []pair) []figure {
	return []figure{
		figureOf("operations/s", pairs, func(r run) float64 { return r.PerSecond }),
		figureOf("p50 ms", pairs, func(r run) float64 { return r.P50 }),
		figureOf("p99 ms", pairs, func(r run) float64 { return r.P99 }),
		figureOf("servers' CPU s/1000", pairs, func(r run) float64 { return r.ServerCPU }),
		figureOf("client's CPU s/1000", pairs, func(r run) float64 { return r.ClientCPU }),
	}
}

func figureOf(name string, pairs []pair, of func(run) float64) figure {
	ours := runner.Summarize(runner.Values(pairs, func(p pair) float64 { return of(p.Viewline) }))
	theirs := runner.Summarize(runner.Values(pairs, func(p pair) float64 { return of(p.Peer) }))
	ratios := runner.RatioOf(name, runner.Values(pairs, func(p pair) float64 { return of(p.Viewline) / of(p.Peer) }))
	return figure{{Name: name, Interval: ours}, {Name: name, Interval: theirs}, ratios}
}

// measurePair is the measureFunc for real systems.
func (s *settings) measurePair(ctx context.Context, r benchload.Row, round int) (pair, error) {
	start := func(side int) (*load, error) { return s.start(ctx, s.systems()[side], r) }
	p := pair{First: s.systems()[alternate.First(round)], InTurns: suitsTurns(r)}
	runs, err := s.measureBoth(ctx, start, round, p.InTurns)
	if err != nil {
		return p, err
	}
	p.Viewline, p.Peer = runs[0], runs[1]
	fmt.Fprintf(os.Stderr, "  viewline %.0f/s, %s %.0f/s\n", p.Viewline.PerSecond, s.peer.system(), p.Peer.PerSecond)
	return p, nil
}

// systems returns the system on each side.
func (s *settings) systems() [2]system { return [2]system{isViewline, s.peer.system()} }

// measureBoth measures and audits a new cluster on each side. Without turns, only one runs at a time.
func (s *settings) measureBoth(
	ctx context.Context, start func(side int) (*load, error), round int, inTurns bool,
) (runs [2]run, err error) {
	var loads [2]*load
	// with calls use while a side's cluster is running.
	with := func(side int, use func() error) (err error) {
		if loads[side], err = start(side); err != nil {
			return err
		}
		if err = use(); err == nil {
			err = loads[side].audit(ctx)
		}
		return errors.Join(err, loads[side].close())
	}
	first := alternate.First(round)
	if inTurns {
		err = with(first, func() error {
			return with(1-first, func() (err error) {
				runs, err = measureInTurns(ctx, loads, round, s.warmUp, s.duration)
				return err
			})
		})
		return runs, err
	}
	for _, side := range []int{first, 1 - first} {
		err = with(side, func() (err error) {
			runs[side], err = measure(ctx, loads[side], uint64(round), s.warmUp, s.duration)
			return err
		})
		if err != nil {
			break
		}
	}
	return runs, err
}
