package loads

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload"
)

func TestRowsWithRetriesOnHotKeysKeepWholeRuns(t *testing.T) {
	var whole []string
	for _, r := range benchload.Rows(benchload.Peers) {
		if !suitsTurns(r) {
			whole = append(whole, r.Name)
		}
	}
	want := []string{"txn1-zipf", "txn2-zipf", "transfer", "queue", "txn2-zipf-speculative", "transfer-speculative"}
	require.Equal(t, want, whole)
}

// fakeBank runs benchload.Bounded on two accounts.
type fakeBank struct {
	store
	call    func() error
	lost    int64 // of the accounts' sum
	onClose func()
}

func (b *fakeBank) openAccounts(context.Context, []string) error   { return nil }
func (b *fakeBank) transfer(context.Context, string, string) error { return b.call() }

func (b *fakeBank) balances(context.Context, []string) ([]int64, error) {
	return []int64{openingBalance, openingBalance - b.lost}, nil
}

func (b *fakeBank) close() error {
	b.onClose()
	return nil
}

// measureBanks measures a pair, and returns the order in which its clusters started and stopped.
func measureBanks(t *testing.T, banks [2]*fakeBank, round int, inTurns bool) (runs [2]run, log string, err error) {
	row := benchload.Row{Kind: benchload.Bounded, Callers: 2, Keys: 2, Shards: 1}
	start := func(side int) (*load, error) {
		log += fmt.Sprintf("+%d", side)
		banks[side].onClose = func() { log += fmt.Sprintf("-%d", side) }
		return &load{
			row: row, clients: []store{banks[side]}, data: bench.NewKeyspace(bench.RangedPrefix, row.Keys, shardsOf(row)),
			serverCPU: func() (time.Duration, error) { return time.Duration(time.Now().UnixNano()), nil },
		}, nil
	}
	s := settings{warmUp: time.Second, duration: 4 * time.Second}
	runs, err = s.measureBoth(t.Context(), start, round, inTurns)
	return runs, log, err
}

// driftingBanks differ by a factor of two, on a machine whose speed swings by 30 % either way in 12 seconds.
func driftingBanks() (banks [2]*fakeBank) {
	began := time.Now()
	for side := range banks {
		banks[side] = &fakeBank{call: func() error {
			drift := 1 + 0.3*math.Sin(2*math.Pi*time.Since(began).Seconds()/12)
			time.Sleep(time.Duration(float64(side+1) * drift * float64(2*time.Millisecond)))
			return nil
		}}
	}
	return banks
}

func TestTurnsCancelDrift(t *testing.T) {
	for _, test := range []struct {
		round   int
		inTurns bool
		log     string
	}{{1, true, "+1+0-0-1"}, {2, true, "+0+1-1-0"}, {1, false, "+1-1+0-0"}, {2, false, "+0-0+1-1"}} {
		synctest.Test(t, func(t *testing.T) {
			runs, log, err := measureBanks(t, driftingBanks(), test.round, test.inTurns)
			require.NoError(t, err)
			require.Equal(t, test.log, log)
			miss := math.Abs(runs[0].PerSecond/runs[1].PerSecond/2 - 1)
			if test.inTurns {
				require.Less(t, miss, 0.02)
				require.InDelta(t, 1, runs[0].RestCores, 1e-9)
			} else {
				require.Greater(t, miss, 0.2)
			}
		})
	}
}

func TestBothSystemsAreAuditedAndTheirFailuresCounted(t *testing.T) {
	for _, inTurns := range []bool{false, true} {
		for side := range 2 {
			synctest.Test(t, func(t *testing.T) {
				banks := driftingBanks()
				succeed := banks[side].call
				var calls atomic.Int64
				banks[side].call = func() error {
					if calls.Add(1) == 100 {
						return errors.New("refused")
					}
					return succeed()
				}
				runs, _, err := measureBanks(t, banks, 1, inTurns)
				require.NoError(t, err)
				require.EqualValues(t, 1, runs[side].Failures)
				require.Equal(t, "refused", runs[side].FirstFailure)
				require.Zero(t, runs[1-side].Failures)

				banks[side].lost = 1
				_, _, err = measureBanks(t, banks, 1, inTurns)
				require.ErrorContains(t, err, "the accounts began with")
			})
		}
	}
}

// The slowest calls of a whole run begin in its warm-up.
func TestCallsFromTheWarmUpHaveALatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		banks := driftingBanks()
		var calls atomic.Int64
		banks[0].call = func() error {
			if calls.Add(1) == 1 {
				time.Sleep(3 * time.Second)
			}
			time.Sleep(200 * time.Millisecond)
			return nil
		}
		runs, _, err := measureBanks(t, banks, 2, false)
		require.NoError(t, err)
		require.InEpsilon(t, 3200, runs[0].P99, 0.01)
	})
}
