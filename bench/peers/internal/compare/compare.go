package compare

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/internal/testkit/benchload"
)

// system is viewline or a peer.
type system string

const (
	isViewline system = "viewline"
	isEtcd     system = "etcd"
	isPostgres system = "postgres"
)

// pair is one run of each system, back to back and with the same seed.
type pair struct {
	First    system `json:"first"`
	Viewline run    `json:"viewline"`
	Peer     run    `json:"peer"`
}

// comparison is a row with its results.
type comparison struct {
	Row     string   `json:"row"`
	What    string   `json:"what"`
	Callers int      `json:"callers"`
	Figures []figure `json:"figures"`
	Pairs   []pair   `json:"pairs"`
}

// figure compares one property of the runs.
type figure struct {
	Name string `json:"name"`
	// The medians of the runs.
	Viewline float64 `json:"viewline"`
	Peer     float64 `json:"peer"`
	// Ratio is the median of the pairs' ratios viewline/peer. Interval is its distribution-free 95 % confidence
	// interval, or empty with fewer than six pairs.
	Ratio    float64   `json:"ratio"`
	Interval []float64 `json:"ratio_interval,omitempty"`

	intervals [3]runner.Interval // of viewline, the peer and their ratio
}

// candidate is a row on one of the systems.
type candidate struct {
	row    *benchload.Row
	system system
}

// String identifies the candidate in progress messages and errors.
func (c candidate) String() string { return fmt.Sprintf("%s, %s", c.row.Name, c.system) }

// measureFunc measures one system once. Equal seeds choose equal keys.
type measureFunc func(ctx context.Context, s system, r benchload.Row, seed uint64) (run, error)

// measurePairs measures a pair of every row in each round, except for the stored runs. With an error, it returns the complete pairs.
func measurePairs(
	ctx context.Context, peer system, chosen []benchload.Row, pairs, busyRetries int, stored *storedRuns,
	measureOnce measureFunc,
) (all []*comparison, err error) {
	var groups [][]candidate
	byRow := map[*benchload.Row]*comparison{}
	for i, r := range chosen {
		groups = append(groups, []candidate{{&chosen[i], isViewline}, {&chosen[i], peer}})
		byRow[&chosen[i]] = &comparison{Row: r.Name, What: r.Description, Callers: r.Callers}
		all = append(all, byRow[&chosen[i]])
	}
	steps := runner.Schedule(groups, pairs, rand.New(rand.NewPCG(1, 0))) // a resumed comparison has the same order
	records, err := runner.Run(ctx, runner.Job[candidate, record]{
		Steps: steps, File: stored.file,
		Stolen: func(r record) float64 { return r.Run.Interference.Stolen }, BusyRetries: busyRetries,
		Stored: func(s runner.Step[candidate]) (*record, error) { return stored.records[keyOf(s)], nil },
		Run: func(ctx context.Context, s runner.Step[candidate], number int) (record, error) {
			fmt.Fprintf(os.Stderr, "run %d of %d: %v\n", number, len(steps), s)
			measured, err := measureOnce(ctx, s.Setting.system, *s.Setting.row, uint64(s.Round))
			measured.BusyRetries = s.BusyRetries
			return record{runKey: keyOf(s), Terms: stored.terms, At: time.Now().UTC(), Run: measured}, err
		},
	})
	done := map[runKey]run{}
	for _, r := range records {
		done[r.runKey] = r.Run
	}
	for i := 0; i < len(steps); i += 2 {
		first, hasFirst := done[keyOf(steps[i])]
		second, hasSecond := done[keyOf(steps[i+1])]
		if !hasFirst || !hasSecond {
			continue
		}
		p := pair{First: steps[i].Setting.system, Viewline: first, Peer: second}
		if p.First == peer {
			p.Viewline, p.Peer = p.Peer, p.Viewline
		}
		c := byRow[steps[i].Setting.row]
		c.Pairs = append(c.Pairs, p)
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
	ratio := runner.Summarize(runner.Values(pairs, func(p pair) float64 { return of(p.Viewline) / of(p.Peer) }))
	f := figure{Name: name, Viewline: ours.Median, Peer: theirs.Median, Ratio: ratio.Median, intervals: [3]runner.Interval{ours, theirs, ratio}}
	if ratio.Confident() {
		f.Interval = []float64{ratio.Low, ratio.High}
	}
	return f
}

// measureOnce starts a new cluster, writes all keys, runs the load and stops the cluster.
func (s *settings) measureOnce(ctx context.Context, which system, r benchload.Row, seed uint64) (_ run, err error) {
	data := bench.NewKeyspace(bench.RangedPrefix, r.Keys, shardsOf(r))
	starting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var cluster store
	if which == isViewline {
		cluster, err = startViewline(starting, s.viewline, r, data)
	} else {
		cluster, err = s.peer.start(starting, r)
	}
	if err != nil {
		return run{}, err
	}
	defer func() { err = errors.Join(err, cluster.close()) }()
	switch {
	case r.Kind == benchload.Bounded:
		err = cluster.(bank).openAccounts(starting, data.OIDs())
	case r.Kind == benchload.Metadata:
		err = treeOf(r).Fill(starting, cluster.runMetadata, fillBatch)
	case keysPerOperation(r.Kind) > 0:
		err = fill(starting, cluster, data.OIDs())
	}
	if err != nil {
		return run{}, err
	}
	if r.HTTP {
		if cluster, err = startGateway(starting, s.viewline, cluster); err != nil {
			return run{}, err
		}
	}
	clients := []store{cluster}
	for len(clients) < min(s.clients, r.Callers) {
		client, failure := cluster.connect(starting)
		if failure != nil {
			return run{}, failure
		}
		defer func() { err = errors.Join(err, client.close()) }()
		clients = append(clients, client)
	}
	l := &load{row: r, clients: clients, data: data}
	done, err := measure(ctx, l, seed, s.warmUp, s.duration)
	if err == nil && r.Kind == benchload.Metadata {
		err = l.auditTree(ctx)
	}
	if err == nil && r.Kind == benchload.Bounded {
		err = auditBank(ctx, cluster.(bank), data.OIDs())
	}
	if err == nil {
		fmt.Fprintf(os.Stderr, "  %-8s %8.0f/s\n", which, done.PerSecond)
	}
	return done, err
}
