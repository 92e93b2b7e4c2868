package main

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/bench/sweep"
)

const runsDirectory = "docs/results/runs"

// runsFile returns the path of a measurement's runs, both in a pipeline's directory and in docs/results/runs. A sweep
// keeps its directory, which `viewline bench report` reads.
func (m measurement) runsFile() string {
	if m.tool == toolSweep || m.tool == toolBaselines {
		return filepath.Join(m.name, sweep.FileName)
	}
	return m.name + ".jsonl"
}

// publishRuns copies the runs of completed measurements below root, so that anyone can recompute their results.
func (p *pipeline) publishRuns(root string, measurements []measurement) error {
	var files []string
	for _, m := range measurements {
		files = append(files, m.runsFile())
		files = append(files, p.earlierAttempts(m)...)
		// The attempts of an earlier publication must not remain beside these runs.
		if err := os.RemoveAll(filepath.Join(root, runsDirectory, m.name)); err != nil {
			return err
		}
	}
	for _, file := range files {
		runs, err := os.ReadFile(p.path(file))
		if err != nil {
			return err
		}
		target := filepath.Join(root, runsDirectory, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, runs, 0o644)); err != nil {
			return err
		}
	}
	return nil
}
