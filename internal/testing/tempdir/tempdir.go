// Package tempdir creates the temporary directories of tests that may run in virtual time.
package tempdir

import (
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/testing/bubble"
)

const (
	tmpfs = "/dev/shm"
	// tmpfsFreeMin excludes the small tmpfs of a container, which the nodes would report as a full disk.
	tmpfsFreeMin = 3 << 30
)

// T is the part of testing.TB that New needs.
type T interface {
	TempDir() string
	Cleanup(f func())
	Errorf(format string, arguments ...any)
}

// New is like t.TempDir. In a testing/synctest bubble, where an fsync takes no virtual time and only slows the test
// down, the directory is on tmpfs, unless that lacks space or the environment names a temporary directory.
func New(t T) string {
	onDisk := t.TempDir()
	free, total, _ := diskspace.Measure(tmpfs)
	if !bubble.Inside() || free < max(tmpfsFreeMin, total/2) || os.Getenv("TMPDIR") != "" || os.Getenv("GOTMPDIR") != "" {
		return onDisk
	}
	// As with t.TempDir, a test's directories share a parent, which is removed after the later cleanups have run.
	parent := filepath.Join(tmpfs, "viewline-"+filepath.Base(filepath.Dir(onDisk)))
	if err := os.Mkdir(parent, 0o700); err == nil {
		t.Cleanup(func() {
			if err := os.RemoveAll(parent); err != nil {
				t.Errorf("remove the temporary directory: %v", err)
			}
		})
	}
	directory, err := os.MkdirTemp(parent, "")
	if err != nil {
		return onDisk
	}
	return directory
}
