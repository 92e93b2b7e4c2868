package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/bench/peers/internal/builds"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/bench/peers/internal/worker"
	"github.com/viewline/viewline/internal/measure/runner"
)

// These precede the commit, its version and the machine in the comments of a result file.
const (
	buildNote   = "# Build: commit "
	releaseNote = "# Release: "
	machineNote = "# Machine: "
)

// buildDirectory has the programs that command compare needs for viewline's side.
const (
	buildDirectory  = "build"
	viewlineProgram = buildDirectory + "/viewline"
)

// programs returns the path of each program in a pipeline's directory.
func programs() []string {
	return []string{viewlineProgram, buildDirectory + "/" + worker.Program, toolCompare, toolProtocols}
}

// build is the one build that makes all measurements of a directory.
type build struct {
	Commit       string            `json:"commit"`
	Fingerprints map[string]string `json:"fingerprints"` // by program
}

// openBuild locks the directory, and returns its build. If it has none, compile makes one from the repository at root. Unless
// this is a trial, the repository's code must equal the build's commit.
func openBuild(ctx context.Context, root, directory string, trial bool, compile compileFunc) (b *build, lock *runner.File, err error) {
	lock, err = runner.Open(filepath.Join(directory, "build.jsonl"), func(line []byte) error { return json.Unmarshal(line, &b) })
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", directory, err)
	}
	if b == nil {
		if b, err = newBuild(ctx, root, directory, trial, compile); err == nil {
			err = lock.Append(b)
		}
	} else if err = b.verify(ctx, root, directory, trial); err != nil {
		err = fmt.Errorf("%w\nall results must come from one build: restore commit %s to resume, or remove %s to start again", err, b.Commit, directory)
	}
	if err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	return b, lock, nil
}

func newBuild(ctx context.Context, root, directory string, trial bool, compile compileFunc) (*build, error) {
	commit, err := repository.Output(ctx, root, "git", "rev-parse", "--short", "HEAD")
	if err == nil && !trial {
		err = requireCode(ctx, root, commit)
	}
	if err == nil {
		err = compile(ctx, root, directory)
	}
	if err != nil {
		return nil, err
	}
	b := &build{Commit: commit, Fingerprints: map[string]string{}}
	for _, program := range programs() {
		if b.Fingerprints[program], err = runner.Fingerprint(filepath.Join(directory, program)); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// verify fails if the programs or the repository's code have changed since the build.
func (b *build) verify(ctx context.Context, root, directory string, trial bool) error {
	for program, want := range b.Fingerprints {
		have, err := runner.Fingerprint(filepath.Join(directory, program))
		if err != nil {
			return err
		}
		if have != want {
			return fmt.Errorf("%s has been replaced", filepath.Join(directory, program))
		}
	}
	if trial {
		return nil
	}
	return requireCode(ctx, root, b.Commit)
}

// requireCode fails if the code of the programs differs from a commit. Documents, tests and this command may differ.
func requireCode(ctx context.Context, root, commit string) error {
	paths := []string{"--", "*.go", "*go.mod", "*go.sum", ":!*_test.go", ":!bench/peers/publish"}
	changed, err := repository.Output(ctx, root, "git", append([]string{"diff", "--name-only", commit}, paths...)...)
	if err != nil {
		return err
	}
	added, err := repository.Output(ctx, root, "git", append([]string{"ls-files", "--others", "--exclude-standard"}, paths...)...)
	if files := strings.Fields(changed + " " + added); len(files) > 0 {
		return fmt.Errorf("the code differs from commit %s, for example in %s", commit, files[0])
	}
	return err
}

// compileFunc builds the programs from the repository at root into a directory.
type compileFunc func(ctx context.Context, root, directory string) error

func compilePrograms(ctx context.Context, root, directory string) error {
	fmt.Fprintln(os.Stderr, "building")
	if err := (builds.Builder{Root: root}).Compile(ctx, filepath.Join(directory, buildDirectory)); err != nil {
		return err
	}
	for _, tool := range []string{toolCompare, toolProtocols} {
		if err := builds.Go(ctx, filepath.Join(root, "bench/peers"), "./"+tool, filepath.Join(directory, tool)); err != nil {
			return err
		}
	}
	return nil
}
