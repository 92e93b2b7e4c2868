//go:build e2e && linux

package server

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

const (
	// limitedNodeVariable makes the test binary run a node. It has the backend, directory, address and nodes to join.
	limitedNodeVariable = "VIEWLINE_TEST_LIMITED_NODE"
	openFilesLimit      = 256
	tableKeys           = 400 // about one to a table
)

// runLimitedNode runs a node with tiny tables and few open files, and prints its address.
func runLimitedNode(t *testing.T, fields []string) {
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: openFilesLimit, Max: openFilesLimit}))
	node := WithMemoryBudget(NodeOptions{
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), test: testSwitches{tableBytes: 2 << 10},
		Tuning: Tuning{ThresholdLag: time.Second, VersionHorizonLag: 2 * time.Second},
	}, 4<<20)
	store, err := OpenStore(t.Context(), StoreOptions{
		Layout: provision.StoreLayout{Backend: fields[0]}, Directory: fields[1], Listen: fields[2], Join: fields[3:],
		Node: node,
	})
	require.NoError(t, err)
	fmt.Println(store.Address)
	require.NoError(t, store.Run(t.Context(), time.Second))
}

type limitedNode struct {
	*proc.Process
	directory, address string
}

func (n *limitedNode) start(t *testing.T, backend string, join ...string) {
	if n.directory == "" {
		n.directory, n.address = filepath.Join(tempdir.New(t), "data"), "127.0.0.1:0"
	}
	command := exec.Command(os.Args[0], "-test.run=^TestMoreTablesThanOpenFiles$")
	fields := append([]string{backend, n.directory, n.address}, join...)
	command.Env = append(os.Environ(), limitedNodeVariable+"="+strings.Join(fields, "\n"))
	process, err := proc.Start(command, proc.Options{Pipes: true, Log: n.directory + ".log"})
	require.NoError(t, err)
	n.Process = process
	t.Cleanup(func() {
		process.Close()
		if t.Failed() {
			t.Log(n.log(t))
		}
	})
	_, err = fmt.Fscanln(process.Stdout, &n.address)
	require.NoError(t, err)
}

func (n *limitedNode) log(t *testing.T) string {
	text, err := os.ReadFile(n.directory + ".log")
	require.NoError(t, err)
	return string(text)
}

func (n *limitedNode) hasMoreTablesThanFiles() bool {
	paths, _ := filepath.Glob(filepath.Join(n.directory, "shard-*", "data", "rows", "*", "*.sst"))
	return len(paths) > openFilesLimit
}

func (n *limitedNode) setLimit(t *testing.T, files uint64) {
	require.NoError(t, unix.Prlimit(n.Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: openFilesLimit}, nil))
}

// scanTables reads all keys in many concurrent scans.
func scanTables(t *testing.T, c *clerk.Clerk) {
	const step = 10
	ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	var scans sync.WaitGroup
	for from := 0; from < tableKeys; from += step {
		scans.Go(func() {
			assert.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
				next, within := from, clerk.Range{From: spilledKey(from), To: spilledKey(from + step)}
				for entry, err := range tx.Scan(ctx, within, clerk.ScanOptions{}) {
					if err != nil {
						return err
					}
					assert.Equal(t, spilledValue(next), entry.Value)
					next++
				}
				assert.Equal(t, from+step, next)
				return nil
			}))
		})
	}
	scans.Wait()
	require.False(t, t.Failed())
}

func TestMoreTablesThanOpenFiles(t *testing.T) {
	if fields := os.Getenv(limitedNodeVariable); fields != "" {
		runLimitedNode(t, strings.Split(fields, "\n"))
		return
	}
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			testMoreTablesThanOpenFiles(t, backend)
		})
	}
}

func testMoreTablesThanOpenFiles(t *testing.T, backend string) {
	var first, second, third limitedNode
	first.start(t, backend)
	options := clerk.Options{Coordinators: []string{first.address}}
	c, err := clerk.Dial(t.Context(), options)
	require.NoError(t, err)
	defer c.Close()
	loading, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	for n := range tableKeys {
		require.NoError(t, c.Put(loading, spilledKey(n), spilledValue(n)))
	}
	testutil.Eventually(t, "the shard has spilled", first.hasMoreTablesThanFiles)
	scanTables(t, c)
	runOutOfFiles(t, &first, c)
	require.NoError(t, first.Close())
	require.NoError(t, os.Remove(first.directory+".log"))
	first.start(t, backend)
	scanTables(t, c)

	manager, err := manage.Dial(t.Context(), manage.Options{Coordinators: options.Coordinators})
	require.NoError(t, err)
	defer manager.Close()
	_, err = manager.Status(t.Context()) // it connects before the node is full
	require.ErrorIs(t, err, manage.ErrNotManaged)
	testutil.Eventually(t, "the node refuses clients", func() bool {
		_, err := dialUntilRefused(t, options, time.Second)
		return strings.Contains(err.Error(), "limit of 256 open files")
	})
	second.start(t, backend, first.address)
	third.start(t, backend, first.address)
	scanTables(t, c)
	testutil.Eventually(t, "the tables are copied", func() bool {
		status, err := manager.Status(t.Context())
		return err == nil && status.Settled() && second.hasMoreTablesThanFiles() && third.hasMoreTablesThanFiles()
	})
	scanTables(t, c)
	for _, n := range []*limitedNode{&first, &second, &third} {
		require.NotContains(t, n.log(t), "too many open files")
	}
}

// runOutOfFiles takes all descriptors from a node for a while, as a program that embeds it could.
func runOutOfFiles(t *testing.T, node *limitedNode, c *clerk.Clerk) {
	next := 0
	put := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		next = (next + 1) % tableKeys
		return c.Put(ctx, spilledKey(next), spilledValue(next)) == nil
	}
	require.NotContains(t, node.log(t), "too many open files")
	node.setLimit(t, 3)
	testutil.Eventually(t, "the shard stops", func() bool {
		put()
		return strings.Contains(node.log(t), "the replica has stopped")
	})
	node.setLimit(t, openFilesLimit)
	testutil.Eventually(t, "the shard restarts", put)
	require.NotRegexp(t, "damage|verif", node.log(t))
}
