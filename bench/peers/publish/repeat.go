package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

const (
	// repetitionsMax is how often a sweep repeats its unsettled settings. After that, they keep their warning.
	repetitionsMax = 2
	// unsettledText is the part of sweep.Warning that doubts the throughput.
	unsettledText = "too short for the throughput to settle"
)

// runUntilSettled makes a measurement, and repeats the settings of a sweep whose throughput has not settled, together
// with those that they are compared with. It never looks at which setting is faster.
func (p *pipeline) runUntilSettled(ctx context.Context, m measurement) error {
	for {
		if err := p.runOrMark(ctx, m); err != nil || m.tool != toolSweep {
			return err
		}
		runs, err := p.storedRuns(m)
		if err != nil {
			return err
		}
		settings := unsettled(runs)
		if len(settings) == 0 || len(p.earlierAttempts(m)) >= repetitionsMax {
			return nil
		}
		fmt.Fprintf(os.Stderr, "== %s: repeating the skews of the unsettled settings %v\n", m.name, settings)
		if err := p.discard(m, withSameSkews(runs, settings)); err != nil {
			return err
		}
	}
}

// unsettled returns the knobs of the settings that give a sweep its warning of an unsettled throughput.
func unsettled(runs []sweep.Run) (settings []map[string]string) {
	isUnsettled := func(runs []sweep.Run) bool { return strings.Contains(sweep.Warning(runs), unsettledText) }
	if !isUnsettled(runs) {
		return nil
	}
	for _, run := range runs {
		isOther := func(other sweep.Run) bool { return !maps.Equal(other.Knobs, run.Knobs) }
		if run.Repeat == 1 && isUnsettled(slices.DeleteFunc(slices.Clone(runs), isOther)) {
			settings = append(settings, run.Knobs)
		}
	}
	return settings
}

// withSameSkews returns all settings that have the skew of one of these. Ratios compare the settings of one skew, so
// those must stay interleaved, or the ratios would include the machine's drift.
func withSameSkews(runs []sweep.Run, settings []map[string]string) (all []map[string]string) {
	isRepeated := map[float64]bool{}
	for _, run := range runs {
		if hasKnobs(settings, run.Knobs) {
			isRepeated[run.Load.Theta] = true
		}
	}
	for _, run := range runs {
		if run.Repeat == 1 && isRepeated[run.Load.Theta] {
			all = append(all, run.Knobs)
		}
	}
	return all
}

func hasKnobs(settings []map[string]string, knobs map[string]string) bool {
	return slices.ContainsFunc(settings, func(other map[string]string) bool { return maps.Equal(other, knobs) })
}

// attemptFile names a sweep's file as it was before a repetition, relative to the pipeline's directory.
func (m measurement) attemptFile(number int) string {
	return filepath.Join(m.name, fmt.Sprintf("attempt-%d.jsonl", number))
}

// earlierAttempts returns the attempt files that exist.
func (p *pipeline) earlierAttempts(m measurement) (files []string) {
	for {
		file := m.attemptFile(len(files) + 1)
		if _, err := os.Stat(p.path(file)); err != nil {
			return files
		}
		files = append(files, file)
	}
}

// discard removes the runs of some settings from a sweep's file, so that the sweep repeats them when it resumes.
func (p *pipeline) discard(m measurement, settings []map[string]string) error {
	path := p.path(m.runsFile())
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var kept []byte
	for line := range bytes.Lines(text) {
		var run struct {
			Knobs map[string]string `json:"knobs"` // absent in the header
		}
		if err := json.Unmarshal(line, &run); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if !hasKnobs(settings, run.Knobs) {
			kept = append(kept, line...)
		}
	}
	if err := os.WriteFile(p.path(m.attemptFile(len(p.earlierAttempts(m))+1)), text, 0o644); err != nil {
		return err
	}
	return fsutil.WriteFile(path, path+".new", kept, 0o644)
}
