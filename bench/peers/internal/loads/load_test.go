package loads

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/txn"
)

// fakeBank runs Bounded on two accounts.
type fakeBank struct {
	store
	calls atomic.Int64
	call  func(number int64) error
	lost  int64 // of the accounts' sum
}

func (b *fakeBank) openAccounts(context.Context, []string) error   { return nil }
func (b *fakeBank) transfer(context.Context, string, string) error { return b.call(b.calls.Add(1)) }

func (b *fakeBank) balances(context.Context, []string) ([]int64, error) {
	return []int64{openingBalance, openingBalance - b.lost}, nil
}

func (b *fakeBank) load(t *testing.T) *load {
	l := &load{
		spec:    side.Spec{WarmUp: time.Second, Duration: 4 * time.Second},
		row:     Row{Kind: Bounded, Callers: 2, Keys: 2, Placement: []txn.ShardID{1, 1}},
		cluster: b, clients: []store{b},
	}
	require.NoError(t, l.prepare(t.Context()))
	return l
}

func TestFailuresAreCountedAndDataAudited(t *testing.T) {
	for _, inTurns := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := &fakeBank{call: func(number int64) error {
				time.Sleep(10 * time.Millisecond)
				return map[int64]error{50: errors.New("refused")}[number]
			}}
			l := b.load(t)
			var err error
			if inTurns {
				_, err = l.Turn(t.Context(), alternate.Request{LeadIn: 2, Timed: 100})
			} else {
				_, err = l.Run(t.Context())
			}
			require.NoError(t, err)
			warning, err := l.Audit(t.Context())
			require.NoError(t, err)
			require.Equal(t, "1 operations failed, the first: refused", warning)

			b.lost = 1
			_, err = l.Audit(t.Context())
			require.ErrorContains(t, err, "the accounts began with")
		})
	}
}

// The slowest calls of a whole run begin in its warm-up.
func TestCallsFromTheWarmUpHaveALatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeBank{call: func(number int64) error {
			if number == 1 {
				time.Sleep(3 * time.Second)
			}
			time.Sleep(200 * time.Millisecond)
			return nil
		}}
		figures, err := b.load(t).Run(t.Context())
		require.NoError(t, err)
		require.InEpsilon(t, 3200, figures[side.P99], 0.01)
		require.InDelta(t, 7.5, figures[side.Rate], 0.5, "one caller waits for half of the run")
	})
}
