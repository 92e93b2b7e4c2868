package server

import (
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
)

const (
	historyBenchKeys    = 100_000
	historyBenchRounds  = 7
	historyBenchCallers = 16
	// historyBenchLag replaces the two minutes of the regular history.
	historyBenchLag = time.Second
)

// BenchmarkFullHistory compares a node of 4 GiB whose extra history is full with one that has none. They run in turns,
// so that neither pays for the other's heap. It reports medians, and a ratio below 1 means that the history slows the
// node down. Run it with -benchtime 1x.
func BenchmarkFullHistory(b *testing.B) {
	for _, backend := range []string{config.BackendVR, config.BackendRaft} {
		b.Run(backend, func(b *testing.B) {
			full, none := newHistoryBench(b, backend, true), newHistoryBench(b, backend, false)
			order := []*historyBench{full, none}
			for range historyBenchRounds * b.N {
				for _, h := range order {
					h.withNode(h.measure)
				}
				slices.Reverse(order)
			}
			median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
			for _, load := range []string{"puts", "scans", "queue-head"} {
				var ratios []float64
				for i, rate := range full.samples[load] {
					ratios = append(ratios, rate/none.samples[load][i])
				}
				b.Logf("%s: %.0f/s without history; ratios %.2f", load, median(none.samples[load]), ratios)
				b.ReportMetric(median(ratios), load+"-ratio")
			}
			for _, name := range []string{"restart-s", "heap-MiB"} {
				b.ReportMetric(median(full.samples[name]), "full-"+name)
				b.ReportMetric(median(none.samples[name]), "none-"+name)
			}
		})
	}
}

// historyBench is one node of BenchmarkFullHistory.
type historyBench struct {
	*testing.B
	options StoreOptions
	opened  time.Time
	samples map[string][]float64
}

// newHistoryBench writes more than the history holds. It then deletes a prefix, and the head of a queue, up to nine
// tenths of the limit on gaps.
func newHistoryBench(b *testing.B, backend string, extra bool) *historyBench {
	h := &historyBench{B: b, samples: map[string][]float64{}, options: StoreOptions{
		Directory: b.TempDir(), Listen: anyLoopbackPort, Settings: map[string]string{"memory": "4GiB"},
		Layout: provision.StoreLayout{Backend: backend},
		Node:   WithMemoryBudget(NodeOptions{Tuning: Tuning{VersionHorizonLag: historyBenchLag}}, 4<<30),
	}}
	h.options.Node.test.extraHistory = extra
	h.withNode(func(store *Store, c *clerk.Clerk) {
		h.options.Listen = store.Address
		for version := range 14 {
			putThousands(b, c, "live/", historyBenchKeys, version)
		}
		putThousands(b, c, "deleted/", historyBenchKeys, 0)
		_, err := c.DeleteRange(b.Context(), clerk.Prefix("deleted/"))
		require.NoError(b, err)
		putThousands(b, c, "queue/", 9000, 0)
		for i := range 8000 {
			require.NoError(b, c.Delete(b.Context(), keyUnder("queue/", i)))
		}
	})
	return h
}

func (h *historyBench) withNode(use func(*Store, *clerk.Clerk)) {
	runtime.GC()
	ctx, cancel := context.WithCancel(h.Context())
	defer cancel()
	h.opened = time.Now()
	store, err := OpenStore(ctx, h.options)
	require.NoError(h, err)
	ended := make(chan error, 1)
	go func() { ended <- store.Run(ctx, time.Second) }()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{store.Address}})
	require.NoError(h, err)
	use(store, c)
	require.NoError(h, c.Close())
	cancel()
	require.NoError(h, <-ended)
}

func (h *historyBench) record(name string, value float64) {
	h.samples[name] = append(h.samples[name], value)
}

func (h *historyBench) measure(store *Store, c *clerk.Clerk) {
	ctx := h.Context()
	anyKey := func() string { return keyUnder("live/", rand.IntN(historyBenchKeys)) }
	put := func() error { return c.Put(ctx, anyKey(), make([]byte, 100)) }
	scan := func(from string, limit int) error {
		return c.View(ctx, func(s *clerk.Snapshot) error {
			for _, err := range s.Scan(ctx, clerk.Range{From: from}, clerk.ScanOptions{Limit: limit}) {
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(h, put())
	h.record("restart-s", time.Since(h.opened).Seconds())
	time.Sleep(2 * time.Second) // the primary counts its history
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	h.record("heap-MiB", float64(memory.HeapAlloc>>20))
	h.record("scans", h.rate(time.Second, func() error { return scan(anyKey(), 100) }))
	h.record("queue-head", h.rate(time.Second, func() error { return scan("queue/", 1) }))
	h.record("puts", h.rate(3*historyBenchLag, put))
	require.GreaterOrEqual(h, shardCounter(store, "extra_history_bytes"),
		shardCounter(store, "extra_history_room_bytes")/2)
}

// rate returns the calls per second.
func (h *historyBench) rate(duration time.Duration, call func() error) float64 {
	var calls atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for range historyBenchCallers {
		callers.Go(func() {
			for time.Since(began) < duration && assert.NoError(h, call()) {
				calls.Add(1)
			}
		})
	}
	callers.Wait()
	return float64(calls.Load()) / time.Since(began).Seconds()
}
