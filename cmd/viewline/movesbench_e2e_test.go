//go:build e2e && linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/workload"
	"github.com/viewline/viewline/manage"
)

// The sizes of BenchmarkMoves.
const (
	movesKeys    = 15_000 // and ten times as many
	movesCallers = 64
	movesPairs   = 4
	movesPhase   = 2 * time.Second
)

// movesBench is a cluster of three nodes and two shards, with keys of 100 bytes.
type movesBench struct {
	*fleet
	clerk   *clerk.Clerk
	manager *manage.Client
}

func benchKey(n int) string { return fmt.Sprintf("key/%08d", n) }

func newMovesBench(b *testing.B, backend string) *movesBench {
	m := &movesBench{fleet: newFleet(b, backend)}
	m.grow(3)
	m.run("upgrade", "--moves")
	var err error
	m.manager, err = manage.Dial(b.Context(), manage.Options{Coordinators: m.addresses()})
	require.NoError(b, err)
	b.Cleanup(func() { m.manager.Close() })
	m.clerk = m.dial(clerk.Hooks{})
	return m
}

func (m *movesBench) fill(keys int) {
	const batch = 500
	for first := 0; first < keys; first += batch {
		require.NoError(m, m.clerk.Update(m.Context(), func(tx *clerk.Txn) (err error) {
			for n := first; n < first+batch && err == nil; n++ {
				err = tx.Put(benchKey(n), make([]byte, 100))
			}
			return err
		}))
	}
}

// move moves the slots from first up to end, and calls poll until that is done. It polls more often than WaitForMoves, to
// leave no gap between two moves.
func (m *movesBench) move(first, end int, to uint32, poll func()) {
	var slots []int
	for slot := first; slot < end; slot++ {
		slots = append(slots, slot)
	}
	layout, err := m.manager.MoveSlots(m.Context(), slots, to, manage.ChangeOptions{})
	for ; err == nil && layout.Moving(); layout, err = m.manager.Layout(m.Context()) {
		poll()
		time.Sleep(20 * time.Millisecond)
	}
	require.NoError(m, err)
	require.Empty(m, layout.Failure)
}

func (m *movesBench) update(ctx context.Context, keys ...string) error {
	return m.clerk.Update(ctx, func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(ctx, keys...)
		for _, key := range keys {
			err = errors.Join(err, tx.Put(key, make([]byte, 100)))
		}
		return err
	})
}

// phases are the sums of several periods of a load.
type phases struct {
	took           time.Duration
	commits, moves int64
	longest        time.Duration // of the updates of the moving key
}

func (p *phases) rate() float64 { return float64(p.commits) / p.took.Seconds() }

// compare runs a load with and without moves, alternately. The moves take an eighth of the slots to the other shard and back.
// The callers update two random keys each, and one more updates a key that moves.
func (m *movesBench) compare(callers, pairs int) (with, without phases) {
	place, err := m.clerk.WhoServes(m.Context(), "moving")
	require.NoError(m, err)
	first := int(place.Slot) / 128 * 128
	var commits, longest atomic.Int64
	driver, clerks := workload.NewDriver(m.Context()), []*clerk.Clerk{m.clerk}
	defer func() { require.NoError(m, driver.Finish()) }()
	driver.Start(func(ctx context.Context, _ *workload.Client) error {
		began := time.Now()
		err := m.update(ctx, "moving")
		longest.Store(max(longest.Load(), int64(time.Since(began))))
		return err
	}, workload.Options{Clerks: clerks, Pause: time.Millisecond})
	if callers > 0 {
		driver.Start(func(ctx context.Context, c *workload.Client) error {
			defer commits.Add(1)
			return m.update(ctx, benchKey(c.Random.IntN(movesKeys/2)), benchKey(movesKeys/2+c.Random.IntN(movesKeys/2)))
		}, workload.Options{Clerks: clerks, Clients: callers})
		time.Sleep(movesPhase) // warm up
	}
	for n := range 2 * pairs {
		moving, p := n%4 == 1 || n%4 == 2, &without // this order cancels a drift of the rate
		began, before := time.Now(), commits.Load()
		longest.Store(0)
		for ; moving && time.Since(began) < movesPhase; p.moves += 2 {
			p = &with
			m.move(first, first+128, 3-place.Shard, func() {})
			m.move(first, first+128, place.Shard, func() {})
		}
		time.Sleep(movesPhase - time.Since(began))
		p.took, p.commits = p.took+time.Since(began), p.commits+commits.Load()-before
		p.longest = max(p.longest, time.Duration(longest.Load()))
	}
	return with, without
}

// residentMiB returns the mean resident memory of the nodes.
func (m *movesBench) residentMiB() (mean float64) {
	for _, node := range m.nodes {
		statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", node.command.Process.Pid))
		require.NoError(m, err)
		var size, resident int
		_, err = fmt.Fscan(strings.NewReader(string(statm)), &size, &resident)
		require.NoError(m, err)
		mean += float64(resident*os.Getpagesize()) / (1 << 20) / float64(len(m.nodes))
	}
	return mean
}

// BenchmarkMoves is `make bench-moves`. Each benchmark runs once.
func BenchmarkMoves(b *testing.B) {
	milliseconds := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	for _, backend := range []string{"vr", "raft"} {
		b.Run(backend+"/load", func(b *testing.B) {
			m := newMovesBench(b, backend)
			m.fill(movesKeys)
			idle, _ := m.compare(0, 2)
			with, without := m.compare(movesCallers, movesPairs)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(100*with.rate()/without.rate(), "%-of-rate")
			b.ReportMetric(without.rate(), "commits/s-no-moves")
			b.ReportMetric(float64(with.moves)/with.took.Seconds(), "moves/s")
			b.ReportMetric(milliseconds(idle.longest), "wait-ms-idle")
			b.ReportMetric(milliseconds(with.longest), "wait-ms-loaded")
			b.ReportMetric(milliseconds(without.longest), "wait-ms-loaded-no-moves")
		})
		for _, keys := range []int{movesKeys, 10 * movesKeys} {
			// All keys move. Every node has a replica of both shards, so it holds them twice until the source has dropped them.
			b.Run(fmt.Sprintf("%s/keys=%d", backend, keys), func(b *testing.B) {
				m := newMovesBench(b, backend)
				m.move(0, 1024, 1, func() {})
				empty := m.residentMiB()
				m.fill(keys)
				before, began := m.residentMiB(), time.Now()
				peak := before
				m.move(0, 1024, 2, func() { peak = max(peak, m.residentMiB()) })
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(time.Since(began).Seconds(), "s")
				b.ReportMetric(before-empty, "MiB/node-for-keys")
				b.ReportMetric(peak-before, "MiB/node-for-move")
			})
		}
	}
}
