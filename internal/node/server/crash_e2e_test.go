//go:build e2e && linux && amd64

package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

const (
	crashRootVariable = "VIEWLINE_TEST_CRASH_ROOT"
	// Each run of the child writes one value, which is enough for a checkpoint. The third one spills.
	crashRuns, crashValueBytes, crashMemory = 4, 100_000, 330_000
)

func crashValue(run int) []byte { return bytes.Repeat([]byte{byte(run + 1)}, crashValueBytes) }

// A child process creates a store, and opens and closes it several times. Before each of its calls on a file, the test
// copies what a kill would leave. Each copy must open, with a clock that is decades behind, and have all acknowledged
// writes and higher timestamps. The second run exits without a shutdown, so that the third starts with checkpoints.
func TestACrashAtEveryStepOfOpeningAndClosing(t *testing.T) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			if root := os.Getenv(crashRootVariable); root != "" {
				runCrashChild(t, root, backend)
				return
			}
			images := collectCrashImages(t)
			require.Greater(t, len(images), 100)
			t.Logf("%d different states", len(images))
			for i, image := range images {
				testutil.RunVirtual(t, fmt.Sprint(i), func(t *testing.T) { checkCrashImage(t, image, backend) })
			}
		})
	}
}

func crashProgram(root, backend string) embeddingProgram {
	return embeddingProgram{directory: filepath.Join(root, "store"), backend: backend, memory: crashMemory}
}

// acknowledged returns a timestamp for each run whose write has returned.
func acknowledged(t *testing.T, root string) (timestamps []txn.Timestamp) {
	entries, err := os.ReadDir(root)
	require.NoError(t, err)
	for _, entry := range entries {
		var ts txn.Timestamp
		if _, err := fmt.Sscanf(entry.Name(), "acknowledged-%d", &ts); err == nil {
			timestamps = append(timestamps, ts)
		}
	}
	return timestamps
}

func runCrashChild(t *testing.T, root, backend string) {
	run := len(acknowledged(t, root))
	crashProgram(root, backend).run(t, func(_ *Store, c *clerk.Clerk) {
		require.NoError(t, c.Put(t.Context(), fmt.Sprint(run), crashValue(run)))
		name := fmt.Sprintf("acknowledged-%d", uint64(currentTimestamp(t, c)))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), nil, 0o600))
		if run == 1 {
			os.Exit(0)
		}
	})
}

func checkCrashImage(t *testing.T, image fstest.MapFS, backend string) {
	root := tempdir.New(t)
	require.NoError(t, os.CopyFS(root, image))
	crashProgram(root, backend).run(t, func(_ *Store, c *clerk.Clerk) {
		now := currentTimestamp(t, c)
		for run, ts := range acknowledged(t, root) {
			require.Greater(t, now, ts)
			value, err := c.Get(t.Context(), fmt.Sprint(run))
			require.NoError(t, err)
			require.True(t, bytes.Equal(crashValue(run), value))
		}
		require.NoError(t, c.Put(t.Context(), "after", nil))
	})
}

func collectCrashImages(t *testing.T) []fstest.MapFS {
	binary, err := os.Executable()
	require.NoError(t, err)
	program, err := blocker.Load(binary)
	require.NoError(t, err)
	root, err := filepath.EvalSymlinks(tempdir.New(t))
	require.NoError(t, err)
	images := []fstest.MapFS{{}}
	b := &blocker.Blocker{Program: program, Directory: root}
	b.Block(func(blocker.Call) bool {
		// Earlier calls of other threads may still be running, so a change must be seen twice.
		last := images[len(images)-1]
		for seen := last; ; {
			image, err := readImage(root, seen)
			if err == nil && maps.Equal(image, seen) {
				if !maps.Equal(image, last) {
					images = append(images, image)
				}
				return false
			}
			seen = image
		}
	})
	runtime.LockOSThread() // the child ends with this thread
	defer runtime.UnlockOSThread()
	for range crashRuns {
		var output bytes.Buffer
		child := exec.CommandContext(t.Context(), binary, "-test.run", t.Name())
		child.Env = append(os.Environ(), crashRootVariable+"="+root, "VIEWLINE_PORTABLE_IO=1")
		child.Stdout = &output
		if err = b.Start(child); errors.Is(err, blocker.ErrUnavailable) {
			t.Skip(err)
		}
		require.NoError(t, err)
		require.NoError(t, child.Wait(), "%s", &output)
		b.Wait()
	}
	return images
}

// readImage reads a directory. The result shares the unchanged files of an earlier one.
func readImage(root string, earlier fstest.MapFS) (fstest.MapFS, error) {
	image, directory := fstest.MapFS{}, os.DirFS(root)
	return image, fs.WalkDir(directory, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		file := &fstest.MapFile{Mode: entry.Type()}
		if !entry.IsDir() {
			file.Data, err = fs.ReadFile(directory, path)
		}
		if known := earlier[path]; known != nil && bytes.Equal(known.Data, file.Data) {
			file = known
		}
		image[path] = file
		return err
	})
}
