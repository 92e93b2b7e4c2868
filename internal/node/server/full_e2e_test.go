//go:build e2e && linux

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/loopdisk"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// logText collects what is logged.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logText) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

// fill fills a file system, and returns a function that frees the space.
func fill(t *testing.T, directory string) (free func()) {
	t.Helper()
	path := filepath.Join(directory, "ballast")
	file, err := os.Create(path)
	require.NoError(t, err)
	for _, size := range []int{64 << 10, 4 << 10, 1} {
		for err = nil; err == nil; {
			_, err = file.Write(make([]byte, size))
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
	}
	require.NoError(t, file.Close())
	return func() { require.NoError(t, os.Remove(path)) }
}

// A replica stops if its disk fills up without warning, and is reopened when there is free space. The other replicas of
// its process keep running.
func TestFullDiskRestartsOnlyItsReplica(t *testing.T) {
	// The coordinator writes too little to use up the space that a wal has preallocated.
	for kind, groups := range map[string][]uint32{"bbolt": {config.CoordinatorGroup, 1}, "wal": {1}} {
		for _, group := range groups {
			testutil.RunVirtual(t, groupname.Label(group)+", "+kind, func(t *testing.T) {
				testFullDiskRestartsOnlyItsReplica(t, group, kind)
			})
		}
	}
}

func testFullDiskRestartsOnlyItsReplica(t *testing.T, group uint32, logKind string) {
	network := memnet.New()
	layout, err := config.LayoutOn(network, t.TempDir(), 1, 2, 1)
	require.NoError(t, err)
	layout.ShareNodes()
	layout.Backend, layout.Log = config.BackendRaft, logKind
	small := filepath.Join(layout.Directory, config.NodeName(group, 1))
	require.NoError(t, os.MkdirAll(small, 0o700))
	if err := syscall.Mount("viewline", small, "tmpfs", 0, "size=24m"); err != nil {
		t.Skipf("a small tmpfs cannot be mounted: %v; it needs root", err)
	}
	t.Cleanup(func() { loopdisk.Unmount(t, small) })
	set, err := provision.Initialise(layout)
	require.NoError(t, err)

	log, ended := &logText{}, make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		ended <- RunReplicas(ctx, readAll(t, set.Nodes...), NodeOptions{
			Network: network, Logger: slog.New(slog.NewTextHandler(log, nil)), test: testSwitches{diskSpace: &fakeDisk{}},
		}, time.Second)
	}()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	limited, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	connected, err := clerk.Dial(limited, clerk.Options{DialOptions: DialThrough(network, ""), Coordinators: []string{layout.Coordinator[0].Address}})
	require.NoError(t, err)
	defer func() { require.NoError(t, connected.Close()) }()
	putAll := func() (failed error) {
		for n := range 12 {
			brief, over := context.WithTimeout(limited, 300*time.Millisecond)
			failed = errors.Join(failed, connected.Put(brief, fmt.Sprint("object", n), make([]byte, 10_000)))
			over()
		}
		return failed
	}
	working := func() {
		for putAll() != nil {
			require.NoError(t, limited.Err())
		}
	}
	working()
	free := fill(t, small)
	for log.count("the replica has stopped; it restarts") == 0 {
		require.NoError(t, limited.Err())
		_ = putAll()
	}
	free()
	working()
	for _, name := range []string{"coordinator-1", "shard-1-1", "shard-2-1"} {
		want := 0
		if name == config.NodeName(group, 1) {
			want = 1
		}
		require.Equal(t, want, log.count(`msg="the replica has restarted" node=`+name), name)
	}
	require.Zero(t, log.count("node closed"))
}
