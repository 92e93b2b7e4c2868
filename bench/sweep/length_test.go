package sweep

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

// slowFake takes ten seconds for each attempt, so a round of planned takes a minute.
func slowFake(fail func(attempt int) error) *fake {
	attempt := 0
	return &fake{fail: func(int) error {
		time.Sleep(10 * time.Second)
		attempt++
		return fail(attempt)
	}}
}

func never(int) error { return nil }

func TestSweepEndsAtItsFirstLimit(t *testing.T) {
	preciseFrom := func(round int) func([]Run) bool {
		return func(runs []Run) bool { return len(runs) >= 6*round }
	}
	for name, test := range map[string]struct {
		budget    time.Duration
		isPrecise func([]Run) bool
		rounds    int
	}{
		"budget":               {budget: 239 * time.Second, rounds: 3},
		"exact budget":         {budget: 4 * time.Minute, rounds: 4},
		"budget below a round": {budget: time.Second, rounds: 1},
		"repeats":              {budget: time.Hour, isPrecise: preciseFrom(11), rounds: 10},
		"precision":            {budget: time.Hour, isPrecise: preciseFrom(8), rounds: 8},
		"early precision":      {isPrecise: preciseFrom(1), rounds: RepeatsForInterval},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := planned(t.TempDir())
				o.Repeats = 10
				o.Budget = test.budget
				o.IsPrecise = test.isPrecise
				o.Progress = func(s Step) { assert.True(t, o.Budget == 0 || s.Left <= o.Budget, s.Left) }
				for _, made := range []int{6 * test.rounds, 0} { // the second call only reads the runs
					f := slowFake(never)
					header, runs, err := measure(t.Context(), o, f.start)
					require.NoError(t, err)
					assert.Equal(t, made, f.made)
					assert.Len(t, runs, 6*test.rounds)
					assert.Equal(t, test.rounds, header.Plan.Repeats)
				}
				header, _, err := Read(o.Directory)
				require.NoError(t, err)
				assert.Equal(t, test.rounds, header.Plan.Repeats)
			})
		})
	}
}

func TestResumedSweepCompletesItsRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := planned(t.TempDir())
		o.Budget = time.Hour
		broken := errors.New("interrupted")
		_, runs, err := measure(t.Context(), o, slowFake(func(attempt int) error {
			return map[int]error{8: broken}[attempt]
		}).start)
		require.ErrorIs(t, err, broken)
		require.Len(t, runs, 7)
		o.Budget = time.Second
		_, runs, err = measure(t.Context(), o, slowFake(never).start)
		require.NoError(t, err)
		assert.Len(t, runs, 12)
	})
}

func TestDiscardedAttemptsUseTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := planned(t.TempDir())
		o.BusyRetries = 1
		f := slowFake(func(attempt int) error { return map[int]error{4: bench.ErrVoid}[attempt] })
		f.stolen = []float64{0.5}
		began := time.Now()
		_, runs, err := measure(t.Context(), o, f.start)
		require.ErrorIs(t, err, bench.ErrVoid)
		assert.Equal(t, time.Since(began), timeOf(runs))
	})
}
