package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// voidMax is the number of consecutive void runs that ends the comparison.
const voidMax = 5

// recordKey identifies a step.
type recordKey struct {
	Scenario string `json:"scenario"`
	Backend  string `json:"backend"`
	Round    int    `json:"round"`
}

func keyOf(s step) recordKey { return recordKey{s.Setting.name, s.Setting.backend, s.Round} }

// record is the result of a step.
type record struct {
	recordKey
	Fingerprint  string             `json:"fingerprint"`
	Commit       string             `json:"commit"`
	Trial        bool               `json:"trial"`
	At           time.Time          `json:"at"`
	Interference hostload.Usage     `json:"interference"`
	Void         int                `json:"void"` // void attempts before this one
	BusyRetries  int                `json:"busy_retries,omitempty"`
	Policy       string             `json:"policy,omitempty"`
	Groups       []backends.Figures `json:"groups"`
}

// measurer runs a plan with one build.
type measurer struct {
	rig                 backends.Rig
	plan                plan
	fingerprint, commit string
	busyRetries         int
	progress            io.Writer
}

// measure runs the steps that the file lacks, and returns the records of all steps.
func (m measurer) measure(ctx context.Context, path string) ([]record, error) {
	stored := map[recordKey]*record{}
	file, err := runner.OpenRecords(path, func(r *record) error {
		if r.Fingerprint != m.fingerprint || r.Trial != m.plan.trial {
			return errors.New("this run has another build or another value of --trial; remove the file to start again")
		}
		stored[r.recordKey] = r
		return nil
	})
	if err != nil {
		return nil, err
	}
	steps, attempts := m.plan.steps(), map[recordKey]int{}
	records, err := runner.Run(ctx, runner.Job[setting, record]{
		Steps: steps, File: file, Void: backends.ErrVoid, VoidMax: voidMax, RetryVoid: true,
		Stolen: func(r record) float64 { return r.Interference.Stolen }, BusyRetries: m.busyRetries,
		Stored: func(s step) (*record, error) { return stored[keyOf(s)], nil },
		Run: func(ctx context.Context, s step, number int) (record, error) {
			fmt.Fprintf(m.progress, "run %d of %d: %v\n", number, len(steps), s)
			r, err := m.runStep(ctx, s)
			r.Void, r.BusyRetries = attempts[keyOf(s)]-s.BusyRetries, s.BusyRetries
			attempts[keyOf(s)]++
			return r, err
		},
	})
	return records, errors.Join(err, file.Close())
}

func (m measurer) runStep(ctx context.Context, at step) (r record, err error) {
	r = record{recordKey: keyOf(at), Fingerprint: m.fingerprint, Commit: m.commit, Trial: m.plan.trial, At: time.Now()}
	before := hostload.Read()
	switch s := at.Setting; {
	case s.load != nil:
		r.Groups = make([]backends.Figures, 1)
		r.Groups[0], err = m.rig.Throughput(ctx, s.backend, *s.load)
	case s.failure != nil:
		r.Groups, err = m.rig.Failover(ctx, s.backend, *s.failure, s.groups)
	default:
		r.Policy, err = m.rig.Probe(ctx, s.backend)
	}
	r.Interference = hostload.Read().Since(before)
	return r, err
}
