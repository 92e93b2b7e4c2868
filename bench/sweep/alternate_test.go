package sweep

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
)

// driftingMachine runs fake clusters. Its speed swings by 30 % either way in 12 seconds. A call of raft takes 1.25
// times as long as one of vr, and only raft uses CPU time.
type driftingMachine struct {
	began time.Time
	fail  map[string]error // by backend

	mu                       sync.Mutex
	running, started, loaded int
	crowded                  int // the runs with faults that had a second cluster beside them
	directories              map[string]bool
}

type driftingCluster struct {
	machine            *driftingMachine
	backend, directory string
}

func newDriftingMachine() *driftingMachine {
	return &driftingMachine{began: time.Now(), directories: map[string]bool{}}
}

func (m *driftingMachine) start(_ context.Context, directory string, options bench.OwnOptions) (system, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.directories[directory] {
		return nil, errors.New("the directory is in use")
	}
	m.directories[directory] = true
	m.running++
	m.started++
	return driftingCluster{m, options.Backend, directory}, nil
}

func (c driftingCluster) Close() error {
	c.machine.mu.Lock()
	defer c.machine.mu.Unlock()
	delete(c.machine.directories, c.directory)
	c.machine.running--
	return nil
}

func (c driftingCluster) CPUTime() time.Duration {
	if c.backend == "vr" {
		return 0
	}
	return time.Since(c.machine.began) / 4
}

func (c driftingCluster) Turn(ctx context.Context, request alternate.Request) (alternate.Response, error) {
	return alternate.RunTurn(ctx, []alternate.Caller{func(context.Context, bool) error {
		drift := 1 + 0.3*math.Sin(2*math.Pi*time.Since(c.machine.began).Seconds()/12)
		time.Sleep(time.Duration(drift * map[string]float64{"vr": 8e6, "raft": 10e6}[c.backend]))
		return nil
	}}, request)
}

func (c driftingCluster) run(ctx context.Context, load bench.Options) (*bench.Result, error) {
	m := c.machine
	m.mu.Lock()
	m.loaded++
	if len(load.Faults) > 0 && m.running > 1 {
		m.crowded++
	}
	m.mu.Unlock()
	if err := m.fail[c.backend]; err != nil {
		return nil, err
	}
	if seat := alternate.SeatOf(ctx); seat != nil {
		totals, err := seat.Run(c, 1, load.Duration)
		return &bench.Result{Options: load, CommitsPerSecond: totals.Rate()}, err
	}
	response, err := c.Turn(ctx, alternate.Request{LeadIn: 1, Timed: 300})
	return &bench.Result{Options: load, CommitsPerSecond: 300 / response.Elapsed.Seconds()}, err
}

// alternating returns a sweep whose backends take turns, except at theta 0, which has a fault.
func alternating(directory string) Options {
	o := planned(directory)
	o.Alternate = "backend"
	o.Repeats = 6
	changed(func(s *Setting) {
		s.Load.Duration = 2 * time.Second
		if s.Load.Theta == 0 {
			s.Load.Faults = []bench.Fault{{Action: "kill"}}
		}
	})(&o)
	return o
}

func TestShortTurnsFindTheRatioOnADriftingMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newDriftingMachine()
		_, runs, err := measure(t.Context(), alternating(t.TempDir()), m.start)
		require.NoError(t, err)
		require.Len(t, runs, 36)
		require.Equal(t, []int{36, 36, 0, 0}, []int{m.started, m.loaded, m.running, m.crowded})
		seeds := map[uint64]bool{}
		for i := 0; i < len(runs); i += 2 {
			run, twin := runs[i], runs[i+1]
			require.NotEqual(t, run.Knobs["backend"], twin.Knobs["backend"])
			require.Equal(t, run.Cluster.Backend, run.Knobs["backend"])
			require.Equal(t, run.Result.Options, twin.Result.Options)
			require.Equal(t, run.Load.Theta > 0, run.InTurns)
			seeds[run.Result.Options.Seed] = true
		}
		require.Len(t, seeds, 6)

		ratios := Ratios(runs, "backend", "vr", "raft")
		require.Equal(t, "inconclusive", ratios[0].Throughput.Estimate.Verdict, "whole runs")
		for _, inTurns := range ratios[1:] {
			require.InEpsilon(t, 1.25, inTurns.Throughput.Estimate.Low, 0.01)
			require.InEpsilon(t, 1.25, inTurns.Throughput.Estimate.High, 0.01)
		}
		ofSetting := groups(runs, "backend")
		require.Empty(t, RestWarning(ofSetting[0], "backend", 5))
		require.Equal(t, "between its turns, raft used 0.25 cores and vr 0.00, which may favor raft by up to 5 %",
			RestWarning(ofSetting[1], "backend", 5))
	})
}

// A kill between the lines of two twins leaves one of them. The other is measured in turns again.
func TestSweepResumesBetweenTwins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := alternating(t.TempDir())
		o.Repeats = 1
		o.Axes[1].Values = []string{"0.5", "0.9"}
		_, before, err := measure(t.Context(), o, newDriftingMachine().start)
		require.NoError(t, err)
		path := filepath.Join(o.Directory, FileName)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, text[:len(text)-9], 0o600))

		m := newDriftingMachine()
		_, _, err = measure(t.Context(), o, m.start)
		require.NoError(t, err)
		require.Equal(t, 2, m.loaded)
		_, after, err := Read(o.Directory)
		require.NoError(t, err)
		require.Len(t, after, 4)
		require.Equal(t, before[3].Knobs, after[3].Knobs)
		require.True(t, after[3].InTurns)
	})
}

func TestTwinsFailTogether(t *testing.T) {
	for _, test := range []struct {
		vr, raft, want error
		loaded         int
	}{
		{nil, bench.ErrVoid, bench.ErrVoid, 4},
		{bench.ErrNotSerializable, nil, bench.ErrNotSerializable, 2},
		{bench.ErrVoid, bench.ErrNotSerializable, bench.ErrNotSerializable, 2},
		{bench.ErrNotSerializable, bench.ErrVoid, bench.ErrNotSerializable, 2},
	} {
		t.Run(fmt.Sprint(test.vr, ",", test.raft), func(t *testing.T) {
			m, o := newDriftingMachine(), alternating(t.TempDir())
			o.Axes[1].Values = []string{"0.5"}
			m.fail = map[string]error{"vr": test.vr, "raft": test.raft}
			_, runs, err := measure(t.Context(), o, m.start)
			require.ErrorIs(t, err, test.want)
			require.Empty(t, runs)
			require.Equal(t, test.loaded, m.loaded)
			require.Zero(t, m.running)
		})
	}
}

func TestTurnsAreNotRoundedToWholeCalls(t *testing.T) {
	calls := &bench.Breakdown{Operations: 4, Commit: time.Second}
	run := Run{Result: &bench.Result{Seconds: 4, Sample: &bench.Sample{}, Time: calls}}
	require.InDelta(t, 0.25, resolution(run), 1e-9)
	run.InTurns = true
	require.Zero(t, resolution(run))
}

func TestOnlyTwoValuesAlternate(t *testing.T) {
	for _, knob := range []string{"theta", "absent"} {
		o := alternating(t.TempDir())
		o.Alternate = knob
		_, _, err := measure(t.Context(), o, newDriftingMachine().start)
		require.ErrorIs(t, err, bench.ErrOptions)
	}
}
