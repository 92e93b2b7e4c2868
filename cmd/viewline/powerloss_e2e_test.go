//go:build e2e && linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/testing/loopdisk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// onEachIOPath runs a test on both backends, with nodes that use these paths.
func onEachIOPath(t *testing.T, paths []string, test func(t *testing.T, backend, path string)) {
	for _, backend := range []string{"vr", "raft"} {
		for _, path := range paths {
			t.Run(backend+"/"+path, func(t *testing.T) {
				t.Setenv(fastio.PortableVariable, strconv.FormatBool(path == "portable"))
				if path == "io_uring" && !usesRing(t) {
					t.Skip("no io_uring")
				}
				test(t, backend, path)
			})
		}
	}
}

func usesRing(t *testing.T) bool {
	file, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	require.NoError(t, err)
	defer file.Close()
	before, _ := fastio.SyncedWrites()
	require.NoError(t, fastio.NewFile(file).WriteAndSync([]byte{1}, 0, 2))
	after, _ := fastio.SyncedWrites()
	return after > before
}

// logWrites returns the number of synced writes on a path, from the node with this admin port.
func logWrites(t *testing.T, admin, path string) float64 {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+admin+"/metrics", nil)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	match := regexp.MustCompile(`viewline_node_log_writes_total\{path="` + path + `"\} (\S+)`).FindSubmatch(text)
	require.NotNil(t, match, "the metric for %s", path)
	writes, err := strconv.ParseFloat(string(match[1]), 64)
	require.NoError(t, err)
	return writes
}

// putLoad writes new keys, and remembers the acknowledged ones.
type putLoad struct {
	stop func()
	mu   sync.Mutex
	keys []string
}

func startPutLoad(t *testing.T, c *clerk.Clerk) *putLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	l := &putLoad{stop: func() {
		cancel()
		callers.Wait()
	}}
	t.Cleanup(l.stop)
	for range 8 {
		callers.Go(func() {
			for ctx.Err() == nil {
				if key := rand.Text(); c.Put(ctx, key, []byte(key)) == nil {
					l.mu.Lock()
					l.keys = append(l.keys, key)
					l.mu.Unlock()
				}
			}
		})
	}
	return l
}

func (l *putLoad) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.keys)
}

func (l *putLoad) awaitMore(t *testing.T) {
	want := len(l.acknowledged()) + 200
	testutil.Eventually(t, "puts are acknowledged", func() bool { return len(l.acknowledged()) >= want })
}

// requireIOPath checks that most writes of the load use the path. A node with io_uring uses it for some under any load.
func (l *putLoad) requireIOPath(t *testing.T, admin, path string) {
	ringLead := func() float64 { return logWrites(t, admin, "io_uring") - logWrites(t, admin, "portable") }
	testutil.Eventually(t, "the load uses the path", func() bool {
		before := ringLead()
		l.awaitMore(t)
		return (ringLead() > before) == (path == "io_uring")
	})
	require.Equal(t, path == "io_uring", logWrites(t, admin, "io_uring") > 0)
}

func (l *putLoad) requireKept(t *testing.T, c *clerk.Clerk) {
	ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	for _, key := range l.acknowledged() {
		value, err := c.Get(ctx, key)
		require.NoError(t, err, "the acknowledged key %s", key)
		require.Equal(t, key, string(value))
	}
}

// The device stops under load, and the node restarts from what has reached it. An acknowledgement that precedes its
// sync would arrive in between, and its key would be missing. With four shards the logs share a journal.
func TestNoAcknowledgementPrecedesItsSync(t *testing.T) {
	onEachIOPath(t, []string{"io_uring", "portable"}, func(t *testing.T, backend, path string) {
		for _, shards := range []string{"1", "4"} {
			t.Run(shards, func(t *testing.T) { testPowerLoss(t, backend, path, shards) })
		}
	})
}

func testPowerLoss(t *testing.T, backend, path, shards string) {
	disk, f, admin := loopdisk.New(t), &fleet{TB: t}, freeAddress(t)
	node := f.add("--admin", admin)
	node.Directory = filepath.Join(disk.Directory, "data")
	f.start(node, "--backend", backend, "--shards", shards)
	defer disk.Resume()
	for range testutil.Size(1, 4) {
		load := startPutLoad(t, f.dial(clerk.Hooks{}))
		load.requireIOPath(t, admin, path)
		disk.Hang()
		time.Sleep(200 * time.Millisecond) // a correct node passes with any duration
		load.stop()
		disk.LosePower(func() { require.NoError(t, node.Kill()) })
		f.start(node)
		load.requireKept(t, f.dial(clerk.Hooks{}))
	}
}

// The sick disks of the chaos test hold back system calls, which requests in an io_uring are not. This device hangs.
func TestPrimaryLeavesAHungDevice(t *testing.T) {
	paths := testutil.Size([]string{"io_uring"}, []string{"io_uring", "portable"})
	onEachIOPath(t, paths, func(t *testing.T, backend, path string) {
		disk, f, admin := loopdisk.New(t), &fleet{TB: t}, freeAddress(t)
		sick := f.add("--admin", admin)
		sick.Directory = filepath.Join(disk.Directory, "data")
		f.start(sick, "--backend", backend, "--shards", "1")
		f.grow(3)
		type status struct {
			Replicas   []operator.Replica
			Assessment operator.Assessment
		}
		testutil.Eventually(t, "the node is the shard's primary", func() bool {
			var current status // its exit code is not 0 while the last transfer is under way
			output := execute(t, "", "status", "-o", "json", "--coordinators", sick.Address)
			if json.Unmarshal([]byte(output.out), &current) != nil {
				return false
			}
			replicas := current.Replicas
			r := replicas[slices.IndexFunc(replicas, func(r operator.Replica) bool {
				return r.Group == 1 && r.Address == sick.Address
			})]
			if !r.Serving {
				execute(t, "", "transfer", "1", fmt.Sprint(r.Replica), "--coordinators", sick.Address)
			}
			return r.Serving
		})
		c := f.dial(clerk.Hooks{})
		load := startPutLoad(t, c)
		load.requireIOPath(t, admin, path)

		disk.Hang()
		defer disk.Resume()
		testutil.Eventually(t, "status names the disk", func() bool {
			got := execute(t, "", "status", "--coordinators", strings.Join(f.Coordinators(), ","))
			return regexp.MustCompile(regexp.QuoteMeta(sick.Address) + ` [^.]*disk`).MatchString(got.out)
		})
		load.awaitMore(t)
		load.stop()
		disk.Resume()
		testutil.Eventually(t, "the cluster is healthy", func() bool {
			return execute(t, "", "status", "--coordinators", sick.Address).code == 0
		})
		load.requireKept(t, c)
	})
}
