package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/parts/callopt"
)

const (
	backoffKnob = "backoff+backoff-limit"
	// searchDirectory has a sweep for each baseline. It is hidden, so that its parent can hold a sweep too.
	searchDirectory = ".search"
)

// backoffCandidates returns values of backoffKnob. The first suits many mildly contended keys, and the others a few hot
// ones. There is none in between, because it would cost OCC a fifth of its throughput on hot keys, which one short run
// cannot tell from noise. No limit exceeds the default warm-up, or a run would measure a load from which the losers
// have vanished.
func backoffCandidates() []string { return []string{"1ms+30ms", "200ms+500ms", "500ms+500ms"} }

// searchBackoffs chooses the backoff of each baseline at each skew, and takes its time from the budget. It omits a mode
// that turns out not to support the workload. The stored runs determine the choice, so a resumed sweep gets the same.
func (a *app) searchBackoffs(ctx context.Context, c *contention) error {
	root := filepath.Join(c.directory, searchDirectory)
	if err := os.MkdirAll(c.directory, 0o755); err != nil {
		return fmt.Errorf("%w: %w", sweep.ErrDirectory, err)
	}
	entries, _ := os.ReadDir(c.directory) // the sweep reports the error
	if _, err := os.Stat(root); err != nil && len(entries) > 0 {
		return fmt.Errorf("%w: %s has other files; name an empty directory or a new one",
			sweep.ErrDirectory, c.directory)
	}
	search := c.sweepFlags
	search.stopping, search.repeats = stopping{}, 1
	fixed := maps.Clone(c.fixed)
	fixed["seed"] = []string{fmt.Sprint(c.Seed + 1)} // no choice is fitted to a counted placement of the keys
	var all []sweep.Run
	for _, mode := range benchmode.Baselines() {
		if !slices.Contains(c.modes, mode) {
			continue
		}
		axes := append(slices.Clone(c.skews),
			sweep.Axis{Knob: "concurrency", Values: []string{mode}},
			sweep.Axis{Knob: backoffKnob, Values: backoffCandidates()})
		fmt.Fprintf(a.Err, "choosing the backoff of %s\n", mode)
		err := a.measureSweep(ctx, &search, fixed, axes, filepath.Join(root, mode),
			func(_ *sweep.Header, runs []sweep.Run) error {
				all = append(all, runs...)
				return nil
			})
		if errors.Is(err, callopt.ErrUnlockable) {
			c.omit(mode, errUnlockable)
		} else if err != nil {
			return err
		}
	}
	c.backoffs = fastestBackoffs(all)
	for _, run := range all {
		if c.budget > 0 {
			c.budget = max(c.budget-run.Took, 1) // 0 would be no limit
		}
	}
	return nil
}

var errUnlockable = errors.New("with locks, a transaction must read the keys that it writes with GetForUpdate, " +
	"and must have no scans, conditions or stamped writes")

// fastestBackoffs returns the value of backoffKnob with the highest throughput, by the other knobs.
func fastestBackoffs(runs []sweep.Run) map[string]string {
	chosen, rates := map[string]string{}, map[string]float64{}
	for _, run := range runs {
		others := maps.Clone(run.Knobs)
		delete(others, backoffKnob)
		setting := sweep.KnobsOf(others)
		if chosen[setting] == "" || run.Result.CommitsPerSecond > rates[setting] {
			chosen[setting], rates[setting] = run.Knobs[backoffKnob], run.Result.CommitsPerSecond
		}
	}
	return chosen
}
