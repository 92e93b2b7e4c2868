//go:build e2e && linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// volumeCase is a cluster with one node on each volume. The sizes are in MiB.
type volumeCase struct {
	sizes  []int
	shards int
	memory string
}

// Each case fills its volumes, is killed and restarted, deletes half of its keys, and writes again.
func TestSmallVolumes(t *testing.T) {
	testutil.SkipUnlessLong(t, "small-volumes")
	for _, c := range []volumeCase{
		{[]int{128}, 1, "auto"},
		{[]int{128}, 4, "auto"},
		{[]int{128}, 1, "32MiB"},
		{[]int{128, 128, 128}, 1, "auto"},
		{[]int{1024, 128, 128}, 3, "auto"},
		{[]int{128, 1024, 1024}, 1, "auto"},
		{[]int{1024}, 1, "auto"},
		{[]int{1024}, 2, "32MiB"},
		{[]int{1024, 1024, 1024}, 1, "auto"},
	} {
		for _, backend := range []string{"vr", "raft"} {
			name := fmt.Sprintf("%s volumes %v shards %d memory %s", backend, c.sizes, c.shards, c.memory)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				t.Log(c.run(t, backend))
			})
		}
	}
}

// addOnVolume adds a machine with a file system of its own.
func (f *fleet) addOnVolume(mebibytes int, flags ...string) *startedStore {
	volume := f.TempDir()
	require.NoError(f, syscall.Mount("viewline", volume, "tmpfs", 0, fmt.Sprintf("size=%dm", mebibytes)), "it needs root")
	f.Cleanup(func() { require.NoError(f, syscall.Unmount(volume, syscall.MNT_DETACH)) })
	s := f.add(flags...)
	s.Directory = filepath.Join(volume, "data")
	return s
}

func (c volumeCase) run(t *testing.T, backend string) string {
	f := &fleet{TB: t}
	for _, size := range c.sizes {
		f.addOnVolume(size, "--memory", c.memory)
	}
	flags := []string{"--backend", backend, "--shards", fmt.Sprint(c.shards)}
	if len(c.sizes) == 1 {
		f.start(f.node(0), flags...)
	} else {
		f.startTogether(flags...)
		f.settle(f.node(0))
	}
	v := &volumeData{fleet: f, clerk: f.dial(clerk.Hooks{})}
	result := v.fill()
	for range 3 {
		full := len(v.keys)
		v.restart()
		v.deleteHalf()
		result += "; " + v.fill()
		// The space of a spilled shard returns only with a compaction.
		testutil.Eventually(t, "most of the space can be used again", func() bool {
			if len(v.keys) < full*3/4 {
				t.Log(v.fill())
				time.Sleep(time.Second)
			}
			return len(v.keys) >= full*3/4
		})
	}
	v.restart()
	return result
}

// volumeData are the keys that a cluster has acknowledged.
type volumeData struct {
	*fleet
	clerk *clerk.Clerk
	keys  []int64
	next  atomic.Int64
}

const volumeValueBytes = 100_000

func volumeValue(key int64) []byte {
	value := make([]byte, volumeValueBytes)
	rand.NewChaCha8([32]byte{byte(key), byte(key >> 8), byte(key >> 16)}).Read(value)
	return value
}

// fill writes until every writer is refused, and describes the result.
func (v *volumeData) fill() string {
	var writers sync.WaitGroup
	var mu sync.Mutex
	failures := make([]error, 16)
	for i := range failures {
		writers.Go(func() {
			for failures[i] == nil {
				key := v.next.Add(1)
				ctx, cancel := context.WithTimeout(v.Context(), time.Minute)
				failures[i] = v.clerk.Put(ctx, fmt.Sprint(key), volumeValue(key))
				cancel()
				mu.Lock()
				if failures[i] == nil {
					v.keys = append(v.keys, key)
				}
				mu.Unlock()
			}
		})
	}
	writers.Wait()
	var free []uint64
	for _, s := range v.List() {
		bytes, _, _ := diskspace.Measure(s.Directory)
		free = append(free, bytes>>20)
	}
	for _, err := range failures {
		require.ErrorIs(v, err, txn.ErrDiskFull, "%d keys; MiB free: %v", len(v.keys), free)
	}
	return fmt.Sprintf("%d MiB stored, %v free", len(v.keys)*volumeValueBytes>>20, free)
}

// restart kills all nodes, starts them, and checks the keys.
func (v *volumeData) restart() {
	for _, s := range v.List() {
		require.NoError(v, s.Kill())
	}
	for _, s := range v.List() {
		require.NoError(v, v.Start(s))
	}
	for _, s := range v.List() {
		s.awaitReady(v)
	}
	ctx, cancel := context.WithTimeout(v.Context(), 5*time.Minute)
	defer cancel()
	for _, key := range v.keys {
		value, err := v.clerk.Get(ctx, fmt.Sprint(key))
		require.NoError(v, err)
		require.True(v, bytes.Equal(volumeValue(key), value), "key %d", key)
	}
}

func (v *volumeData) deleteHalf() {
	ctx, cancel := context.WithTimeout(v.Context(), 5*time.Minute)
	defer cancel()
	rand.Shuffle(len(v.keys), func(i, j int) { v.keys[i], v.keys[j] = v.keys[j], v.keys[i] })
	var err error
	for _, key := range v.keys[len(v.keys)/2:] {
		err = errors.Join(err, v.clerk.Delete(ctx, fmt.Sprint(key)))
	}
	require.NoError(v, err)
	v.keys = v.keys[:len(v.keys)/2]
}

// Three full nodes grow to six, with no command after viewline plan --shards auto. A writer keeps trying throughout.
func TestFullClusterGrows(t *testing.T) {
	testutil.SkipUnlessLong(t, "full-cluster")
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			f := &fleet{TB: t}
			for range 3 {
				f.addOnVolume(512)
			}
			f.startTogether("--backend", backend)
			f.settle(f.node(0))
			f.run("plan", "--shards", "auto")
			v := &volumeData{fleet: f, clerk: f.dial(clerk.Hooks{})}
			t.Log(v.fill())
			for range 3 {
				f.start(f.addOnVolume(512))
			}
			v.writeUntilSpread()
			v.restart()
		})
	}
}

// writeUntilSpread writes until writes succeed and the plan has ended. No node may then have over 60 % of the data.
func (v *volumeData) writeUntilSpread() {
	began, accepted, last := time.Now(), 0, ""
	for ; ; time.Sleep(2 * time.Second) {
		require.Less(v, time.Since(began), 40*time.Minute)
		key := v.next.Add(1)
		ctx, cancel := context.WithTimeout(v.Context(), time.Minute)
		err := v.clerk.Put(ctx, fmt.Sprint(key), volumeValue(key))
		cancel()
		if err == nil {
			v.keys, accepted = append(v.keys, key), accepted+1
		} else {
			require.ErrorIs(v, err, txn.ErrDiskFull)
			accepted = 0
		}
		status, largest := decode[manage.Status](v.fleet, "nodes"), 0
		for _, node := range status.Nodes {
			largest = max(largest, 100*int(node.Bytes)/(len(v.keys)*volumeValueBytes))
		}
		state := fmt.Sprintf("a node has %d %%, writable: %t, steps: %d", largest/5*5, err == nil, len(status.Steps))
		if state != last {
			v.Logf("%v: %s %v", time.Since(began).Round(time.Second), state, status.Steps)
			last = state
		}
		if accepted >= 20 && status.Settled() {
			v.Log(v.run("nodes"), v.run("shard"), v.run("plan"))
			require.Less(v, largest, 60)
			require.Len(v, status.Nodes, 6)
			return
		}
	}
}
