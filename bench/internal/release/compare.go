package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The indexes of the two builds.
const (
	oldBuild = iota
	newBuild
)

func buildName(build int) string { return [...]string{oldBuild: "old", newBuild: "new"}[build] }

// comparison describes the pairs of clusters to measure.
type comparison struct {
	directories      [2]string // by build
	rows             []benchload.Row
	pairs            int
	busyRetries      int
	warmUp, duration time.Duration // for each cluster
	flags, newFlags  []string      // of both drivers, and of the new build's only
	results          string        // a path, or ""
}

// record is one pair of clusters, and a line of the results file.
type record struct {
	Row  string `json:"row"`
	Pair int    `json:"pair"`
	// Terms are the programs and flags that all records of a file share.
	Terms       string `json:"terms"`
	LoadAverage string `json:"load_average"`
	BusyRetries int    `json:"busy_retries,omitempty"`
	measurement
}

// pairFunc measures a row on a new pair of clusters.
type pairFunc func(ctx context.Context, r benchload.Row, number int) (measurement, error)

// driverFlags gives both builds of a pair the same seed, and therefore the same keys.
func (c *comparison) driverFlags(r benchload.Row, pair, build int) []string {
	flags := strings.Fields(fmt.Sprintf("--kind %s --callers %d --keys %d --theta %v --shards %d --spread %d",
		r.Kind, r.Callers, r.Keys, r.Theta, r.Shards, r.Spread()))
	if r.Mix != "" {
		flags = append(flags, "--mix", string(r.Mix))
	}
	if r.SuccessiveGets > 0 {
		flags = append(flags, "--sequential", "--reads", strconv.Itoa(r.SuccessiveGets), "--writes", "1")
	}
	if r.Speculative {
		flags = append(flags, "--speculative")
	}
	if r.WatchAll {
		flags = append(flags, "--watch-all")
	}
	if r.IdleWatches > 0 {
		flags = append(flags, "--idle-watches", strconv.Itoa(r.IdleWatches))
	}
	if r.Ranged {
		flags = append(flags, "--placement", "range")
	}
	flags = slices.Concat(flags, []string{"--backend", r.Backend, "--seed", strconv.Itoa(pair)}, c.flags)
	if build == newBuild {
		flags = append(flags, c.newFlags...)
	}
	return flags
}

func (c *comparison) terms() (string, error) {
	var terms strings.Builder
	for build, directory := range c.directories {
		node, nodeErr := runner.Fingerprint(filepath.Join(directory, nodeProgram))
		driver, driverErr := runner.Fingerprint(filepath.Join(directory, driverProgram))
		if err := errors.Join(nodeErr, driverErr); err != nil {
			return "", err
		}
		fmt.Fprintf(&terms, "%s %s/%s, ", buildName(build), node, driver)
	}
	fmt.Fprintf(&terms, "warm-up %v, duration %v, flags %v, new flags %v", c.warmUp, c.duration, c.flags, c.newFlags)
	return terms.String(), nil
}

// measure runs the pairs that the results file lacks. It returns all completed pairs, also with an error.
func (c *comparison) measure(ctx context.Context, run pairFunc, progress io.Writer) (_ []record, err error) {
	terms, err := c.terms()
	if err != nil {
		return nil, err
	}
	job := runner.Job[benchload.Row, record]{Steps: runner.Schedule([][]benchload.Row{c.rows}, c.pairs, nil)}
	job.Stolen, job.BusyRetries = record.stolen, c.busyRetries
	var stored []record
	if c.results != "" {
		job.File, err = runner.OpenRecords(c.results, func(r *record) error {
			if r.Terms != terms {
				return fmt.Errorf("measured with %q, not %q: remove the file or use another", r.Terms, terms)
			}
			stored = append(stored, *r)
			return nil
		})
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, job.File.Close()) }()
	}
	job.Stored = func(s runner.Step[benchload.Row]) (*record, error) {
		i := slices.IndexFunc(stored, func(r record) bool { return r.Row == s.Setting.Name && r.Pair == s.Round })
		if i < 0 {
			return nil, nil
		}
		return &stored[i], nil
	}
	job.Run = func(ctx context.Context, s runner.Step[benchload.Row], number int) (r record, err error) {
		began := time.Now()
		r = record{Row: s.Setting.Name, Pair: s.Round, Terms: terms, LoadAverage: runner.LoadAverage()}
		r.BusyRetries = s.BusyRetries
		if r.measurement, err = run(ctx, s.Setting, s.Round); err == nil {
			fmt.Fprintf(progress, "pair %d of %d: %v: old %.0f, new %.0f commits/s, %.1f %% stolen (%.0f s)\n",
				number, len(job.Steps), s, r.Builds[oldBuild].Rate(), r.Builds[newBuild].Rate(), 100*r.stolen(),
				time.Since(began).Seconds())
		}
		return r, err
	}
	return runner.Run(ctx, job)
}
