package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/peers/internal/builds"
	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/bench/peers/internal/worker"
	"github.com/viewline/viewline/internal/measure/runner"
)

// traversable is the mode of the directories above the data, because PostgreSQL may run as another user.
const traversable = 0o711

// sides finds or builds the programs of a comparison, and starts them.
type sides struct {
	options
	root, work string // directories

	versions []string // of all systems, for the report
	terms    string   // the programs and options that the pairs of a results file must share
}

// build returns the directory of a side's build. Peers use the worker of the new one.
func (s *sides) build(name string) string {
	if name == side.Old {
		return filepath.Join(s.work, "old-build")
	}
	return filepath.Join(s.work, "new-build")
}

// prepare finds the peers first, because a missing one should not cost the time of a build.
func (s *sides) prepare(ctx context.Context, settings []*setting) error {
	builder := builds.Builder{Root: s.root}
	var others []string
	for _, each := range settings {
		builder.WithCosts = builder.WithCosts || each.group == groupCosts
		if !slices.Contains(others, each.other()) {
			others = append(others, each.other())
		}
	}
	var peers []string
	for _, name := range others {
		version, err := s.findPeer(ctx, name)
		if err != nil {
			return err
		}
		if version != "" {
			peers = append(peers, version)
		}
	}
	if err := s.addBuild(ctx, builder, side.Viewline, s.new); err != nil {
		return err
	}
	if s.comparesBuilds() {
		if err := s.addBuild(ctx, builder, side.Old, s.with); err != nil {
			return err
		}
	}
	s.versions = append(s.versions, peers...)
	s.terms += fmt.Sprintf("peers %q, %d cores, %d clients, seed %d, setup %s, warm-up %v, duration %v, flags %q, %q, %q",
		peers, runtime.NumCPU(), s.clients, s.seed, s.setup, s.warmUp, s.duration, s.loadFlags, s.newFlags, s.newEnv)
	if changes := strings.TrimSpace(s.newFlags + " " + s.newEnv); changes != "" {
		s.versions[0] += " with " + changes
	}
	if len(s.loadFlags) > 0 {
		s.versions = append(s.versions, "load flags "+strings.Join(s.loadFlags, " "))
	}
	return s.setNewEnv()
}

// findPeer returns the version of another system, or "" for a side that is viewline or a floor.
func (s *sides) findPeer(ctx context.Context, name string) (version string, err error) {
	switch name {
	case side.Etcd:
		if s.etcd, err = loads.FindEtcd(s.etcd); err != nil {
			return "", err
		}
		return firstLine(ctx, s.etcd, "--version")
	case side.Postgres:
		if s.postgres, err = loads.FindPostgres(s.postgres); err != nil {
			return "", err
		}
		return firstLine(ctx, filepath.Join(s.postgres, "postgres"), "--version")
	case side.Badger:
		return "Badger Version: " + moduleVersion("github.com/dgraph-io/badger/v4"), nil
	case side.Bbolt:
		return "bbolt Version: " + moduleVersion("go.etcd.io/bbolt"), nil
	default:
		return "", nil
	}
}

func firstLine(ctx context.Context, program, argument string) (string, error) {
	output, err := repository.Output(ctx, "", program, argument)
	line, _, _ := strings.Cut(output, "\n")
	return line, err
}

// moduleVersion returns the version of a library that this program links, as the workers do.
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == path {
				return strings.TrimPrefix(module.Version, "v")
			}
		}
	}
	return "unknown"
}

func (s *sides) addBuild(ctx context.Context, builder builds.Builder, name, source string) error {
	origin := cmp.Or(source, "this tree")
	fmt.Fprintln(os.Stderr, "building", origin)
	if err := builder.Copy(ctx, source, s.build(name)); err != nil {
		return err
	}
	for _, program := range []string{side.Viewline, worker.Program} {
		fingerprint, err := runner.Fingerprint(filepath.Join(s.build(name), program))
		if err != nil {
			return err
		}
		s.terms += fmt.Sprintf("%s/%s %s, ", name, program, fingerprint)
	}
	version, err := firstLine(ctx, filepath.Join(s.build(name), side.Viewline), "version")
	if name == side.Old {
		version = side.Old + ": " + version
	}
	if !filepath.IsAbs(source) { // a published result should not name the directories of a machine
		version += " from " + origin
	}
	s.versions = append(s.versions, version)
	return err
}

// setNewEnv replaces the programs of the new build with scripts that set --new-env, because workers and nodes inherit
// no VIEWLINE_ variables.
func (s *sides) setNewEnv() (err error) {
	if s.newEnv == "" {
		return nil
	}
	script := "#!/bin/sh\nexec env"
	for variable := range strings.FieldsSeq(s.newEnv) {
		script += " '" + strings.ReplaceAll(variable, "'", `'\''`) + "'"
	}
	script += ` "$0.real" "$@"` + "\n"
	for _, name := range []string{side.Viewline, worker.Program} {
		program := filepath.Join(s.build(side.Viewline), name)
		err = errors.Join(err, os.Rename(program, program+".real"), os.WriteFile(program, []byte(script), 0o755))
	}
	return err
}

// start is the startFunc for real systems.
func (s *sides) start(ctx context.Context, job worker.Job) (subject, error) {
	job.Build = s.build(job.Name)
	job.Directory = filepath.Join(s.work, job.Name)
	job.Etcd, job.Postgres = s.etcd, s.postgres
	if err := os.MkdirAll(job.Directory, traversable); err != nil {
		return nil, err
	}
	process, err := worker.Start(ctx, job)
	if err != nil {
		return nil, err
	}
	return process, nil
}
