// Package main builds the files of a release; `make release` runs it in this directory. They depend only on the
// commit and the version of Go.
//
// It is a separate module, so that programs that import viewline do not inherit its dependencies.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// checkout is the root of the repository.
const checkout = ".."

type options struct {
	out, platforms, tag, maintainer string
	quick                           bool
}

func main() {
	var o options
	flag.StringVar(&o.out, "out", checkout+"/dist", "the output `directory`")
	flag.StringVar(&o.platforms, "platforms", "linux/amd64,linux/arm64,darwin/amd64,darwin/arm64", "what to build for")
	flag.StringVar(&o.tag, "tag", "", "fail unless this is the tag of the source's version, and the checkout is clean")
	flag.StringVar(&o.maintainer, "maintainer", "The viewline maintainers", "of the Debian package: NAME <ADDRESS>")
	flag.BoolVar(&o.quick, "quick", false,
		"build only archives, with the GOFLAGS of the environment to reuse compiled packages; not reproducible")
	flag.Parse()
	log.SetFlags(0)
	if flag.NArg() > 0 {
		log.Fatalf("packaging: unexpected argument %q; --help lists the flags", flag.Arg(0))
	}
	if err := release(o); err != nil {
		log.Fatal("packaging: ", err)
	}
}

func release(o options) error {
	src, err := readSource()
	if err != nil {
		return err
	}
	if err := src.checkTag(o.tag); err != nil {
		return err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	var checksums []byte
	for platform := range strings.SplitSeq(o.platforms, ",") {
		goos, goarch, _ := strings.Cut(platform, "/")
		if goos == "" || goarch == "" {
			return fmt.Errorf("write the platform %q as OS/ARCH, such as linux/amd64", platform)
		}
		t := target{source: src, os: goos, arch: goarch, maintainer: o.maintainer, quick: o.quick}
		artifacts, err := t.build()
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		for _, artifact := range artifacts {
			if err := os.WriteFile(filepath.Join(o.out, artifact.name), artifact.data, 0o644); err != nil {
				return err
			}
			checksums = fmt.Appendf(checksums, "%x  %s\n", sha256.Sum256(artifact.data), artifact.name)
			log.Print(artifact.name)
		}
	}
	return os.WriteFile(filepath.Join(o.out, "SHA256SUMS"), checksums, 0o644)
}

// target is the build for one platform.
type target struct {
	source
	os, arch, maintainer string
	quick                bool

	staging                  string // a temporary directory
	binary, license, notices []byte
}

func (t *target) name() string { return fmt.Sprintf("viewline_%s_%s_%s", t.version, t.os, t.arch) }

func (t *target) build() (artifacts []file, err error) {
	if t.staging, err = os.MkdirTemp("", "viewline-release-"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.staging)) }()
	if t.binary, err = t.compile(); err != nil {
		return nil, err
	}
	if t.license, err = os.ReadFile(checkout + "/LICENSE"); err != nil {
		return nil, err
	}
	if t.notices, err = t.collectNotices(); err != nil {
		return nil, err
	}
	formats := []func() (file, error){t.archive}
	if t.os == "linux" && !t.quick {
		formats = append(formats, t.debianPackage, t.image)
	}
	for _, format := range formats {
		artifact, err := format()
		if err != nil {
			return nil, err
		}
		artifacts = append(artifacts, artifact)
	}
	return artifacts, nil
}

func (t *target) compile() ([]byte, error) {
	path, revision := filepath.Join(t.staging, "viewline"), t.commit
	if t.dirty {
		revision += "+dirty"
	}
	ldflags := "-ldflags=-s -w -X github.com/viewline/viewline/internal/base/buildinfo.linkedRevision=" + revision
	if _, err := t.runGo("build", "-buildvcs=false", ldflags, "-o", path, "./cmd/viewline"); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// runGo runs the go command for the target's platform, and overrides the user's usual build settings.
func (t *target) runGo(args ...string) (string, error) {
	env := []string{"GOOS=" + t.os, "GOARCH=" + t.arch, "CGO_ENABLED=0"}
	if !t.quick {
		env = append(env, "GOFLAGS=-trimpath -buildvcs=false", "GOAMD64=v1", "GOARM64=v8.0", "GOWORK=off")
	}
	return run(checkout, env, "go", args...)
}

// run returns the output of a program that runs in directory, with additional environment variables.
func run(directory string, env []string, program string, args ...string) (string, error) {
	command := exec.Command(program, args...)
	command.Dir, command.Stderr = directory, os.Stderr
	command.Env = append(command.Environ(), env...)
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, args[0], err)
	}
	return strings.TrimSpace(string(output)), nil
}
