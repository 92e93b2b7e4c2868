//go:build e2e && linux

package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var smallMegabytes = flag.Int("small-megabytes", 2000, "the data that TestSmallMachines loads and overwrites")

const (
	smallValueBytes = 10_000
	// smallQuiet is how long a store is idle before it moves.
	smallQuiet = 310 * time.Second
)

// smallMachine is one node with default settings. A private mount of /proc/meminfo tells it how much memory it has.
// Nothing enforces that, so that the test can report by how much it is exceeded.
type smallMachine struct {
	*loadedFleet
	mebibytes int
}

func newSmallMachine(t *testing.T, backend string, shards, megabytes int) *smallMachine {
	m := &smallMachine{loadedFleet: &loadedFleet{fleet: &fleet{TB: t}, valueBytes: smallValueBytes}}
	m.keys = megabytes * 1e6 / m.valueBytes
	m.add("--backend", backend, "--shards", strconv.Itoa(shards)).Binary = os.Getenv("VIEWLINE_TEST_BINARY")
	return m
}

// boot starts the node on a machine of a given size.
func (m *smallMachine) boot(mebibytes int) {
	meminfo := filepath.Join(m.TempDir(), "meminfo")
	require.NoError(m, os.WriteFile(meminfo, fmt.Appendf(nil, "MemTotal: %d kB\n", mebibytes<<10), 0o600))
	m.node(0).Options.Launch = func(command *exec.Cmd) (err error) {
		script := `mount --bind "$0" /proc/meminfo && unset GOGC GOMEMLIMIT && exec "$@"`
		command.Args = slices.Concat([]string{"unshare", "-rm", "sh", "-c", script, meminfo}, command.Args)
		if command.Path, err = exec.LookPath("unshare"); err != nil {
			return err
		}
		return command.Start()
	}
	m.start(m.node(0))
	m.mebibytes, m.clerk = mebibytes, m.dial(clerk.Hooks{})
}

// valueOf returns the incompressible value of a key in a round of writes.
func (m *smallMachine) valueOf(key int, round byte) []byte {
	seed, value := [32]byte{round}, make([]byte, m.valueBytes)
	copy(seed[1:], benchKey(key))
	_, _ = rand.NewChaCha8(seed).Read(value)
	return value
}

// write writes all keys as viewline import does, and returns the megabytes per second.
func (m *smallMachine) write(round byte) float64 {
	writer, began := bulk.NewWriter(m.Context(), m.clerk, time.Minute), time.Now()
	for key := range m.keys {
		require.NoError(m, writer.Put(benchKey(key), m.valueOf(key, round), 0))
	}
	require.NoError(m, writer.Close())
	return float64(m.keys*m.valueBytes) / 1e6 / time.Since(began).Seconds()
}

// verify reads all keys.
func (m *smallMachine) verify(round byte) {
	readers, ctx := errgroup.WithContext(m.Context())
	readers.SetLimit(4)
	for first, batch := 0, max(bulk.BatchBytes/(m.valueBytes+100), 1); first < m.keys; first += batch {
		readers.Go(func() error { return m.verifyKeys(ctx, first, min(first+batch, m.keys), round) })
	}
	require.NoError(m, readers.Wait())
}

func (m *smallMachine) verifyKeys(ctx context.Context, first, end int, round byte) error {
	var keys []string
	for key := first; key < end; key++ {
		keys = append(keys, benchKey(key))
	}
	return m.clerk.View(ctx, func(tx *clerk.Snapshot) error {
		values, err := tx.GetMulti(ctx, keys...)
		for i, read := range values {
			if !slices.Equal(read.Bytes, m.valueOf(first+i, round)) {
				return fmt.Errorf("%s has a wrong value", keys[i])
			}
		}
		return err
	})
}

// checkPeak requires that the resident memory has stayed under 90 % of the machine's, and describes it.
func (m *smallMachine) checkPeak() string {
	peak := m.peakMiB(0)
	result := fmt.Sprintf("peak %.0f of %d MiB (%.0f %%)", peak, m.mebibytes, 100*peak/float64(m.mebibytes))
	require.Less(m, peak, 0.9*float64(m.mebibytes), result)
	return result
}

func overwriteOnSmallMachine(t *testing.T, backend string, shards int) string {
	m := newSmallMachine(t, backend, shards, *smallMegabytes)
	m.boot(512)
	loaded, overwritten := m.write(1), m.write(2)
	m.verify(2)
	return fmt.Sprintf("%s; loaded at %.0f MB/s, overwritten at %.0f MB/s", m.checkPeak(), loaded, overwritten)
}

func moveToSmallMachine(t *testing.T, backend string, shards int) string {
	m := newSmallMachine(t, backend, shards, 420)
	m.boot(16 << 10)
	m.write(1)
	time.Sleep(smallQuiet)
	require.Zero(t, m.shard(0).GetCounters()["spilled"])
	m.kill(0)
	m.boot(384)
	m.verify(1)
	time.Sleep(5 * time.Second) // for the first checkpoint
	result := m.checkPeak()
	m.kill(0)
	m.boot(384)
	m.verify(1)
	return result + "; at the next start, " + m.checkPeak()
}

func TestSmallMachines(t *testing.T) {
	testutil.SkipUnlessLong(t, "small-machines")
	run := func(name, backend string, shards int, measure func(*testing.T, string, int) string) {
		name = fmt.Sprintf("%s/%s/shards=%d", name, backend, shards)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Log(measure(t, backend, shards))
		})
	}
	for _, backend := range []string{"vr", "raft"} {
		for _, shards := range []int{1, 8, 32} {
			run("overwrite", backend, shards, overwriteOnSmallMachine)
		}
		for _, shards := range []int{1, 8} {
			run("move", backend, shards, moveToSmallMachine)
		}
	}
}
