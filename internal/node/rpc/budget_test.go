package rpc

import (
	"math"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func newBudget(most int64) *budget {
	b := new(budget)
	b.max.Store(most)
	return b
}

// fill lets streams take pieces until none can get another one, and returns the total of each.
func fill(b *budget, streams, piece int) []int {
	held := make([]int, streams)
	for more := true; more; {
		more = false
		for i := range held {
			if b.acquire(held[i], piece) {
				held[i] += piece
				more = true
			}
		}
	}
	return held
}

// TestBudgetIsShared: streams that start at the same time get equal shares, and leave eight times the share of one
// free.
func TestBudgetIsShared(t *testing.T) {
	const most, piece = 256 << 20, 1 << 10
	for _, streams := range []int{1, 2, 3, 8, 100} {
		b := newBudget(most)
		held := fill(b, streams, piece)
		total := 0
		for i, has := range held {
			total += has
			require.InDelta(t, most/(streams+shareDivisor), has, 2*piece, "%d of %d", i, streams)
		}
		require.EqualValues(t, total, b.used.Load())
		require.True(t, b.acquire(0, held[0]*shareDivisor/(shareDivisor+1)-piece), "a newcomer has nearly as much at once")
	}
}

// TestBudgetIsNotExhausted: streams start one after another, each when the previous ones have taken as much as
// possible.
func TestBudgetIsNotExhausted(t *testing.T) {
	const most, piece = 256 << 20, 1 << 10
	b := newBudget(most)
	for before := range 200 {
		has := fill(b, 1, piece)[0]
		fair := most / (shareDivisor + 1) * math.Pow(float64(shareDivisor)/(shareDivisor+1), float64(before))
		require.InDelta(t, max(fair, guaranteedBytes), has, 4*piece, "after %d", before)
	}
	require.LessOrEqual(t, b.used.Load(), int64(most+200*guaranteedBytes))
}

func TestBudgetUnderConcurrency(t *testing.T) {
	const most, piece = 4 << 20, guaranteedBytes + 1
	b := newBudget(most)
	var all sync.WaitGroup
	taken := make([]int, 8)
	for i := range taken {
		all.Go(func() {
			for range 10_000 {
				if b.acquire(0, piece) {
					taken[i]++
					if used := b.used.Load(); used > most {
						t.Errorf("%d are used", used)
					}
					b.release(piece)
				}
			}
		})
	}
	all.Wait()
	require.Zero(t, b.used.Load())
	for _, times := range taken {
		require.NotZero(t, times)
	}
}

func TestResponseBudgetFollowsTheMemory(t *testing.T) {
	srv, err := NewStreamServer(Options{Cluster: [16]byte{1}})
	require.NoError(t, err)
	b := &srv.budgets[readClass]
	// Each case has the MiB of the memory, and of the budget.
	for _, c := range [][2]int64{{256, 32}, {1024, 128}, {128, 16}, {8192, 256}, {0, 256}} {
		srv.SetMemory(c[0] << 20)
		held := fill(b, 1, 1<<10)[0]
		require.InDelta(t, c[1]<<20/(shareDivisor+1), held, 2<<10, "%d MiB", c[0])
		b.release(held)
		require.True(t, b.acquire(100, MessageBytesMax), "the largest response fits")
		b.release(MessageBytesMax)
	}
}

// Groups stall one after another, each with all the requests that it can get.
func TestStalledGroupsLeaveRequestBudgetToOthers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := requestBudget{max: rapid.Int64Range(4<<20, 1<<28).Draw(t, "max")}
		size := rapid.IntRange(smallRequestBytes, 16<<20).Draw(t, "size")
		for group := range uint32(20) {
			for b.acquire(group, size) == nil {
				require.Less(t, b.used, b.max+MessageBytesMax+int64(size))
			}
			if group == 0 {
				require.Nil(t, b.acquire(100, size))
				b.release(100, size)
			}
		}
	})
}
