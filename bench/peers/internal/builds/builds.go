// Package builds compiles the programs that one side of a comparison needs, from this tree or from a commit. A build is
// a directory with viewline, the worker, the Python client, and on request the programs of package costs.
package builds

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/viewline/viewline/bench/peers/internal/costs"
	"github.com/viewline/viewline/bench/peers/internal/features"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/bench/peers/internal/worker"
)

// peers is the directory of this module.
const peers = "bench/peers"

// Builder makes builds in a repository.
type Builder struct {
	Root      string // an absolute path
	WithCosts bool
}

// Copy puts a build into a new directory. The source is a commit, a viewline program that gets this tree's worker, the
// directory of a build, or empty for this tree.
func (b Builder) Copy(ctx context.Context, source, directory string) error {
	info, err := os.Stat(source)
	isProgram := err == nil && !info.IsDir()
	built := source
	switch {
	case source == "" || isProgram:
		built = b.cache("tree")
		err = b.Compile(ctx, built)
	case !exists(filepath.Join(source, worker.Program)): // a branch may have the name of a directory
		built, err = b.compileCommit(ctx, source)
	}
	if err != nil {
		return err
	}
	// With a copy, another comparison can build while this one runs.
	if err := os.CopyFS(directory, os.DirFS(built)); err != nil || !isProgram {
		return err
	}
	return copyFile(source, filepath.Join(directory, side.Viewline))
}

// cache returns the directory that keeps a build, so that the go command can skip programs that are up to date.
func (b Builder) cache(name string) string { return filepath.Join(b.Root, "bin", "builds", name) }

// Compile builds this tree into a directory.
func (b Builder) Compile(ctx context.Context, directory string) error {
	if err := Go(ctx, b.Root, "./cmd/viewline", filepath.Join(directory, side.Viewline)); err != nil {
		return err
	}
	return b.compileWorker(ctx, b.Root, directory)
}

// compileCommit builds a commit with this tree's worker, and returns the directory of the build.
func (b Builder) compileCommit(ctx context.Context, name string) (directory string, err error) {
	commit, err := repository.Output(ctx, b.Root, "git", "rev-parse", "--verify", "--quiet", name+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("%q is not a commit, a program or the directory of a build", name)
	}
	directory = b.cache(commit)
	tree, err := os.MkdirTemp("", "viewline-source-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tree)) }()
	if err := b.extract(ctx, commit, tree); err != nil {
		return "", err
	}
	if err := Go(ctx, tree, "./cmd/viewline", filepath.Join(directory, side.Viewline)); err != nil {
		return "", err
	}
	// Both sides must run the same loads. The module file remains the commit's, with the versions of its libraries.
	shared := []string{
		peers + "/compare", peers + "/internal", "bench/internal/alternate", "internal/measure/benchload/metadata",
	}
	for _, folder := range shared {
		if err := replaceFolder(filepath.Join(b.Root, folder), filepath.Join(tree, folder)); err != nil {
			return "", err
		}
	}
	return directory, b.compileWorker(ctx, tree, directory, "-mod=mod")
}

func (b Builder) extract(ctx context.Context, commit, tree string) error {
	archive := filepath.Join(tree, "source.tar")
	if _, err := repository.Output(ctx, b.Root, "git", "archive", "--output", archive, commit); err != nil {
		return err
	}
	_, err := repository.Output(ctx, tree, "tar", "xf", archive)
	return err
}

// compileWorker adds everything but viewline to a build.
func (b Builder) compileWorker(ctx context.Context, tree, directory string, flags ...string) error {
	module := filepath.Join(tree, peers)
	if err := Go(ctx, module, "./compare/worker", filepath.Join(directory, worker.Program), flags...); err != nil {
		return err
	}
	if b.WithCosts {
		stripped := append([]string{"-ldflags=-s -w"}, flags...)
		for _, store := range costs.Stores() {
			program := filepath.Join(directory, costs.Program(store))
			if err := Go(ctx, module, "./internal/costs/"+store, program, stripped...); err != nil {
				return err
			}
		}
	}
	script := filepath.Join(directory, features.PythonScript)
	client := filepath.Join(filepath.Dir(script), "viewline")
	if err := replaceFolder(filepath.Join(tree, "clients/python/src/viewline"), client); err != nil {
		return err
	}
	return copyFile(filepath.Join(b.Root, "scripts", filepath.Base(script)), script)
}

// Go compiles a package of a module. Without paths and revisions, the same source gives the same program. Like a
// release, it has no C code, unless the environment asks for that.
func Go(ctx context.Context, module, pkg, program string, flags ...string) error {
	command := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-o", program)
	command.Args = append(command.Args, flags...)
	command.Args = append(command.Args, pkg)
	command.Dir = module
	command.Env = append(os.Environ(), "CGO_ENABLED="+cmp.Or(os.Getenv("CGO_ENABLED"), "0"))
	command.Stderr = os.Stderr
	if err := command.Run(); err != nil {
		return fmt.Errorf("building %s in %s: %w", pkg, module, err)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func replaceFolder(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return os.CopyFS(to, os.DirFS(from))
}

func copyFile(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, content, 0o755)
}
