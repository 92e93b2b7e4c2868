//go:build e2e && unix

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// A store with more data than memory keeps only seconds of history. It is backed up to a slow bucket while keys change.
// `make long ONLY=backups` runs it at full size.
func TestBackupOfASpilledStoreUnderWrites(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			testBackupUnderWrites(t, backend)
		})
	}
}

func testBackupUnderWrites(t *testing.T, backend string) {
	keys, rate, perFile := 400, "8", 2*time.Second
	if testutil.Long() { // then no snapshot lasts long enough to reread all changed keys
		keys, rate, perFile = 1000, "1.3", 5*time.Second
	}
	source := startStore(t, "127.0.0.1:0", "--dir", t.TempDir(), "--backend", backend, "--memory", "32MiB")
	writer, location := &numberedWriter{clerk: dialStore(t, source)}, startSlowBucket(t, perFile)
	for key := range keys {
		require.NoError(t, writer.write(t.Context(), key, false))
	}
	stop := writer.start(t, keys)
	var full, increment backup.Backup
	runProcess(t, &full, source, "backup", location, "--rate", rate)
	time.Sleep(5 * time.Second)
	runProcess(t, &increment, source, "backup", location, "--rate", rate, "--incremental")
	var status struct{ Replicas []operator.Replica }
	runProcess(t, &status, source, "status")
	stop()

	shard := status.Replicas[len(status.Replicas)-1]
	require.NotZero(t, shard.Counters["spilled"])
	require.NotZero(t, shard.Counters["history_shortened"])
	require.True(t, increment.Incremental)
	for _, saved := range []backup.Backup{full, increment} {
		target := startStore(t, "127.0.0.1:0", "--dir", t.TempDir(), "--backend", backend, "--for-restore")
		runProcess(t, &struct{}{}, target, "restore", location, "--at", fmt.Sprint(uint64(saved.Timestamp)))
		require.Equal(t, writer.stateAt(saved.Timestamp), readNumbers(t, dialStore(t, target)))
	}
}

func dialStore(t *testing.T, store *startedStore) *clerk.Clerk {
	c, err := clerk.Dial(t.Context(), clerk.Options{Coordinators: []string{store.Address}})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// startSlowBucket returns the location of a bucket that takes a fixed time for each file of a backup.
func startSlowBucket(t *testing.T, perFile time.Duration) string {
	memory := s3mem.New()
	require.NoError(t, memory.CreateBucket("backups"))
	bucket := gofakes3.New(memory).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".part") {
			time.Sleep(perFile)
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return "s3://backups?endpoint=" + server.URL
}

// runProcess runs a command in its own process, and decodes its output.
func runProcess(t *testing.T, output any, store *startedStore, arguments ...string) {
	t.Helper()
	binary, err := os.Executable()
	require.NoError(t, err)
	command := exec.CommandContext(t.Context(), binary, append(arguments, "--coordinators", store.Address, "-o", "json")...)
	command.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
	command.Stderr = os.Stderr
	out, err := command.Output()
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(out, output))
}

// numberedWriter numbers its commits, and derives each value from that number.
type numberedWriter struct {
	clerk   *clerk.Clerk
	commits []numberedCommit
}

type numberedCommit struct {
	at      txn.Timestamp
	key     string
	deletes bool
}

func numberedValue(number int) []byte {
	value := make([]byte, 100_000)
	rand.NewChaCha8([32]byte{byte(number)}).Read(value)
	binary.BigEndian.PutUint32(value, uint32(number))
	return value
}

func (w *numberedWriter) write(ctx context.Context, key int, deletes bool) error {
	commit := numberedCommit{key: fmt.Sprint(key), deletes: deletes}
	var last *clerk.Txn
	err := w.clerk.Update(ctx, func(tx *clerk.Txn) error {
		last = tx
		if deletes {
			return tx.Delete(commit.key)
		}
		return tx.Put(commit.key, numberedValue(len(w.commits)))
	})
	if err != nil {
		return err
	}
	commit.at = last.Timestamp()
	w.commits = append(w.commits, commit)
	return nil
}

// start changes about 20 keys a second. The number of changes is limited, so that a backup ends on any machine.
func (w *numberedWriter) start(t *testing.T, keys int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		random := rand.New(rand.NewPCG(1, 0))
		for n := 0; n < 10*keys && ctx.Err() == nil; n++ {
			assert.NoError(t, w.write(context.WithoutCancel(ctx), random.IntN(keys), n%10 == 0))
			time.Sleep(50 * time.Millisecond)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// stateAt returns the number of each key's value.
func (w *numberedWriter) stateAt(at txn.Timestamp) map[string]int {
	state := map[string]int{}
	for number, commit := range w.commits {
		switch {
		case commit.at > at:
		case commit.deletes:
			delete(state, commit.key)
		default:
			state[commit.key] = number
		}
	}
	return state
}

func readNumbers(t *testing.T, c *clerk.Clerk) map[string]int {
	state := map[string]int{}
	require.NoError(t, c.View(t.Context(), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(t.Context(), clerk.Range{}, clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			state[object.OID] = int(binary.BigEndian.Uint32(object.Value))
			require.True(t, bytes.Equal(numberedValue(state[object.OID]), object.Value), object.OID)
		}
		return nil
	}))
	return state
}
