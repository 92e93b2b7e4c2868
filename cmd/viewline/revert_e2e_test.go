//go:build e2e && linux

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// A shard with ten times its memory loses half of its keys, and gets wrong values for the others. The revert is killed
// once.
func TestRevertOfASpilledShardInBoundedMemory(t *testing.T) {
	for _, backend := range []string{"vr", "raft"}[:testutil.Size(1, 2)] {
		t.Run(backend, func(t *testing.T) { testRevertOfASpilledShard(t, backend) })
	}
}

func testRevertOfASpilledShard(t *testing.T, backend string) {
	const memoryMiB, valueBytes = 32, 4 << 10
	const dataMiB = 10 * memoryMiB
	const keys = dataMiB << 20 / valueBytes
	t.Chdir(t.TempDir())
	store := startStore(t, "127.0.0.1:0", "--dir", "db", "--backend", backend, "--memory", fmt.Sprint(memoryMiB, "MiB"))
	c, err := clerk.Dial(t.Context(), clerk.Options{Coordinators: []string{store.Address}})
	require.NoError(t, err)
	defer c.Close()
	keyOf := func(n int) string { return fmt.Sprintf("k/%06d", n) }
	valueOf := func(n int) []byte {
		value := make([]byte, valueBytes)
		rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(n >> 16)}).Read(value)
		return value
	}
	writer := bulk.NewWriter(t.Context(), c, 0)
	for n := range keys {
		require.NoError(t, writer.Put(keyOf(n), valueOf(n), 0))
	}
	require.NoError(t, writer.Flush())
	tables, _ := filepath.Glob("db/shard-*/data/rows/*/*.sst")
	require.NotEmpty(t, tables, "the shard has spilled")
	store.run(t, "backup", "backups", "--rate", "0", "--timeout", "0")
	for n := 0; n < keys; n += 2 {
		require.NoError(t, writer.Delete(keyOf(n)))
		require.NoError(t, writer.Put(keyOf(n+1), valueOf(n), 0))
	}
	require.NoError(t, writer.Close())

	var report revert.Report
	hasReached := func(done int64) bool {
		state, _ := os.ReadFile("fix/revert.json")
		return json.Unmarshal(state, &report) == nil && report.Done() >= done
	}
	first := revertUntil(t, store, func() bool { return hasReached(keys / 3) },
		"--all", "--backup=backups", "--save=fix")
	second := revertUntil(t, store, func() bool { return hasReached(keys) }, "--resume=fix")
	node := peakResidentMiB(store.Process)
	t.Logf("%+v; peak MiB: revert %d, resumed %d, node %d", report, first, second, node)
	require.EqualValues(t, keys, report.Reverted)
	require.Less(t, max(first, second), dataMiB*2/3)
	require.Less(t, node, dataMiB)

	for n := 0; n < keys; n += 1024 {
		var batch []string
		for i := range 1024 {
			batch = append(batch, keyOf(n+i))
		}
		values, err := c.GetMulti(t.Context(), batch...)
		require.NoError(t, err)
		for i, value := range values {
			require.True(t, bytes.Equal(valueOf(n+i), value.Bytes), batch[i])
		}
	}
}

// revertUntil runs viewline revert as a process, kills it once a condition holds, and returns its peak memory in MiB.
func revertUntil(t *testing.T, store *startedStore, condition func() bool, flags ...string) (peak int) {
	arguments := append([]string{"revert", "--apply", "--timeout=0", "--coordinators", store.Address}, flags...)
	command := exec.Command(store.Binary, arguments...)
	command.Env = append(os.Environ(), "GOGC=100")
	process, err := proc.Start(command, proc.Options{Log: "revert.log"})
	require.NoError(t, err)
	defer process.Close()
	for {
		wasRunning := process.Running()
		peak = max(peak, peakResidentMiB(process))
		if condition() {
			require.Positive(t, peak)
			return peak
		}
		require.True(t, wasRunning, process.LogTail(4096))
		time.Sleep(20 * time.Millisecond)
	}
}

// peakResidentMiB returns 0 if the process has exited. Its rusage would include the memory of its parent.
func peakResidentMiB(process *proc.Process) (peak int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", process.Pid()))
	_, rest, _ := strings.Cut(string(status), "\nVmHWM:")
	fmt.Sscan(rest, &peak)
	return peak >> 10
}
