package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/runner"
)

// pipeline makes measurements with one build.
type pipeline struct {
	root      string // of the repository
	directory string // has the build and all runs
	etcd      string
	postgres  string
	build     *build
	// busyRetries is 0 in a trial.
	busyRetries int
}

const (
	// With the last attempt of runOrMark, a run is repeated at most three times.
	busyRetriesDefault = 2
	// disturbedNote marks a result file whose runs may be disturbed.
	disturbedNote = "# Warning: the host kept stealing over 5 % of the CPU time, so disturbed runs were kept.\n"
)

// isDisturbed reports whether a measurement has used up the retries of a run. A file records that for a later resume.
func (p *pipeline) isDisturbed(m measurement) bool {
	_, err := os.Stat(p.disturbedPath(m))
	return err == nil
}

func (p *pipeline) disturbedPath(m measurement) string { return p.path(m.name + ".disturbed") }

// busyRetriesOf returns how often a disturbed run of m may be repeated.
func (p *pipeline) busyRetriesOf(m measurement) int {
	if p.isDisturbed(m) {
		return 0
	}
	return p.busyRetries
}

func (p *pipeline) path(name string) string { return filepath.Join(p.directory, name) }

// measure makes the runs that are not stored yet. After a failure it goes on with the next measurement, because nobody may be watching.
func (p *pipeline) measure(ctx context.Context, measurements []measurement) (err error) {
	// The clusters of a killed pipeline have left their data here. PostgreSQL may run as another user.
	if err := errors.Join(os.RemoveAll(p.path("tmp")), os.Mkdir(p.path("tmp"), 0o711)); err != nil {
		return err
	}
	for i, m := range measurements {
		fmt.Fprintf(os.Stderr, "== %s, %d of %d: about %v, and %v to the end, less the stored runs\n", m.name, i+1, len(measurements), estimate(m), estimate(measurements[i:]...))
		began := time.Now()
		measure := p.runUntilSettled
		if m.tool == toolBaselines {
			measure = p.measureBaselines
		}
		if failure := measure(ctx, m); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", m.name, failure))
		}
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(os.Stderr, "== %s took %v\n", m.name, time.Since(began).Round(time.Second))
	}
	if err != nil {
		return fmt.Errorf("%w\nthe completed runs are saved in %s; the same command resumes", err, p.directory)
	}
	return nil
}

// runOrMark makes a measurement. If the host stays busy, it marks the measurement, and completes it without retries.
func (p *pipeline) runOrMark(ctx context.Context, m measurement) error {
	if err := p.run(ctx, m); !errors.Is(err, runner.ErrInconclusive) {
		return err
	}
	if err := os.WriteFile(p.disturbedPath(m), nil, 0o644); err != nil {
		return err
	}
	return p.run(ctx, m)
}

func (p *pipeline) run(ctx context.Context, m measurement) error {
	viewline := p.path(viewlineProgram)
	command := exec.Command(p.path(m.tool), "--results", p.path(m.name+".jsonl"), "--csv", p.path(m.name+".csv"))
	switch m.tool {
	case toolSweep:
		command = exec.Command(viewline, "bench", "sweep", p.path(m.name))
	case toolCompare:
		command.Args = append(command.Args, "--new", p.path(buildDirectory), "--etcd", p.etcd, "--postgres", p.postgres)
	case toolProtocols:
		command.Args = append(command.Args, "--commit", p.build.Commit)
	}
	command.Args = append(command.Args, "--"+runner.BusyRetriesFlag, strconv.Itoa(p.busyRetriesOf(m)))
	var printed strings.Builder
	p.prepare(command, m).Stderr = io.MultiWriter(os.Stderr, &printed)
	err := runner.Execute(ctx, command)
	// The exit codes of viewline have none for this case.
	if err != nil && strings.Contains(printed.String(), runner.ErrInconclusive.Error()) {
		return runner.ErrInconclusive
	}
	return err
}

// prepare adds a measurement's flags and environment to the command of its tool.
func (p *pipeline) prepare(command *exec.Cmd, m measurement) *exec.Cmd {
	command.Args = append(command.Args, m.arguments()...)
	command.Dir, command.Env = p.root, append(proc.EnvironWithout("VIEWLINE_"), "TMPDIR="+p.path("tmp"))
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	return command
}

// summarize returns the result file of each name, and writes the report of each sweep.
func (p *pipeline) summarize(ctx context.Context, measurements []measurement) (map[string]string, error) {
	files := map[string]string{}
	for _, m := range measurements {
		text, err := p.resultFile(ctx, m)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		files[m.name] = text
	}
	return files, nil
}

func (p *pipeline) resultFile(ctx context.Context, m measurement) (string, error) {
	if m.tool == toolBaselines {
		return p.baselinesFile(m)
	}
	figures, err := p.figures(ctx, m)
	return p.notes(m, figures) + figures, err
}

// notes returns the comment lines that a tool's result file lacks.
func (p *pipeline) notes(m measurement, figures string) (notes string) {
	if m.tool != toolProtocols { // that tool names its build itself
		notes = fmt.Sprintf("# Command: %v\n%s%s.\n", m, buildNote, p.build.Commit)
		notes += releaseNote + buildinfo.Version + ".\n" // openBuild has checked that the build has this code
		if machine := sweep.CurrentMachine(""); !strings.Contains(figures, machineNote) {
			notes += fmt.Sprintf("%s%s, %d cores, %.0f GiB, %s\n",
				machineNote, machine.CPU, machine.Cores, float64(machine.MemoryBytes)/(1<<30), machine.System)
		}
	}
	if attempts := p.earlierAttempts(m); len(attempts) > 0 {
		notes += "# Skews with unsettled settings were repeated; the earlier runs are in " +
			strings.Join(attempts, " and ") + ".\n"
	}
	if p.isDisturbed(m) {
		notes += disturbedNote
	}
	return notes
}

// figures returns the result file of a completed measurement.
func (p *pipeline) figures(ctx context.Context, m measurement) (string, error) {
	bench := func(arguments ...string) (string, error) {
		text, err := repository.Output(ctx, p.root, p.path(viewlineProgram), append([]string{"bench"}, arguments...)...)
		return text + "\n", err
	}
	if m.tool != toolSweep {
		text, err := os.ReadFile(p.path(m.name + ".csv"))
		return string(text), err
	}
	if _, err := bench("report", p.path(m.name)); err != nil {
		return "", err
	}
	return bench("report", "--csv", p.path(m.name))
}

// publish writes the result files below root, and regenerates the documents.
func publish(root string, files map[string]string) (err error) {
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(resultPath(root, name), []byte(text), 0o644))
	}
	if err != nil {
		return err
	}
	return writeDocs(root)
}

// copyDocs replaces the directory to with a copy of the documents below root.
func copyDocs(root, to string) error {
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	return errors.Join(err, os.RemoveAll(to), os.CopyFS(filepath.Join(to, "docs"), os.DirFS(filepath.Join(root, "docs"))),
		os.WriteFile(filepath.Join(to, "README.md"), readme, 0o644))
}
