package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

// planned returns a sweep over backend and theta.
func planned(directory string) Options {
	return Options{
		Directory: directory, Repeats: 3, Viewline: "v1",
		Axes: []Axis{{Knob: "backend", Values: []string{"vr", "raft"}}, {Knob: "theta", Values: []string{"0", "0.5", "0.9"}}},
		Setting: func(knobs map[string]string) (setting Setting, err error) {
			// Another pointer to the same regions is no other cluster.
			setting.Cluster = bench.OwnOptions{Shards: 1, Backend: knobs["backend"], Regions: &bench.Regions{Clients: "eu"}}
			_, err = fmt.Sscan(knobs["theta"], &setting.Load.Theta)
			setting.Load = setting.Load.WithDefaults()
			return setting, err
		},
	}
}

// fake replaces the clusters and logs the calls.
type fake struct {
	log  []string
	fail func(made int) error // called before each run
	made int
	// stolen is the stolen time of the first runs.
	stolen []float64
}

func (f *fake) start(_ context.Context, _ string, options bench.OwnOptions) (system, error) {
	f.log = append(f.log, "start "+options.Backend)
	return f, nil
}

func (f *fake) run(_ context.Context, load bench.Options) (*bench.Result, error) {
	if f.fail != nil {
		if err := f.fail(f.made); err != nil {
			return nil, err
		}
	}
	f.made++
	f.log = append(f.log, fmt.Sprint(load.Theta))
	result := &bench.Result{Options: load, Commits: 1, Verdict: bench.Serializable}
	if f.made <= len(f.stolen) {
		result.Interference.Stolen = f.stolen[f.made-1]
	}
	return result, nil
}

func (f *fake) Close() error {
	f.log = append(f.log, "end")
	return nil
}

// Every round has each combination once. The first starts a cluster for each, and the others start each cluster at most
// once. The order depends only on the seed.
func TestRoundsAreInterleaved(t *testing.T) {
	f := &fake{}
	header, runs, err := measure(t.Context(), planned(t.TempDir()), f.start)
	require.NoError(t, err)
	require.Len(t, runs, 18)
	require.Equal(t, 3, header.Plan.Repeats)
	orders := map[string]bool{}
	for turn := range 3 {
		seen, order := map[string]bool{}, ""
		for _, run := range runs[6*turn : 6*turn+6] {
			require.Equal(t, turn+1, run.Repeat)
			require.Equal(t, run.Knobs["backend"], run.Cluster.Backend)
			require.True(t, run.NewCluster || turn > 0)
			seen[KnobsOf(run.Knobs)] = true
			order += KnobsOf(run.Knobs) + ";"
		}
		require.Len(t, seen, 6)
		orders[order] = true
	}
	require.Greater(t, len(orders), 1, "all rounds have the same order")
	said := strings.Join(f.log, " ")
	require.LessOrEqual(t, strings.Count(said, "start"), 6+2+2)
	require.Regexp(t, `^(start \w+ [0-9.]+ end ){5}start`, said)
	require.Equal(t, strings.Count(said, "start"), strings.Count(said, "end"))
	inherited := slices.DeleteFunc(slices.Clone(runs), func(run Run) bool { return run.NewCluster })
	require.Len(t, inherited, len(runs)-strings.Count(said, "start"))
	require.NotRegexp(t, `start \w+ [0-9. ]*start`, said, "two clusters ran at once")

	again := &fake{}
	_, _, err = measure(t.Context(), planned(t.TempDir()), again.start)
	require.NoError(t, err)
	require.Equal(t, f.log, again.log)
}

// A cluster whose replicas were killed or moved is not measured again.
func TestClusterIsRestartedAfterFaults(t *testing.T) {
	o, f := planned(t.TempDir()), &fake{}
	changed(func(s *Setting) {
		if s.Load.Theta == 0 {
			s.Load.Faults = []bench.Fault{{Action: "kill"}}
		}
	})(&o)
	_, _, err := measure(t.Context(), o, f.start)
	require.NoError(t, err)
	said := strings.Join(f.log, " ")
	require.Equal(t, 6, strings.Count(said, " 0 end"), said)
}

// After an error, or a kill in the middle of a line, only the missing runs are measured.
func TestSweepResumes(t *testing.T) {
	directory := t.TempDir()
	path := filepath.Join(directory, FileName)
	broken := errors.New("the machine is on fire")
	f := &fake{fail: func(made int) error {
		if made == 7 {
			return broken
		}
		return nil
	}}
	_, runs, err := measure(t.Context(), planned(directory), f.start)
	require.ErrorIs(t, err, broken)
	require.ErrorContains(t, err, "round 2")
	require.Len(t, runs, 7)
	require.Equal(t, "end", f.log[len(f.log)-1])

	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, text[:len(text)-9], 0o600))
	var first Step
	f, o := &fake{}, planned(directory)
	o.Progress = func(s Step) {
		if first.Number == 0 {
			first = s
		}
	}
	_, runs, err = measure(t.Context(), o, f.start)
	require.NoError(t, err)
	require.Equal(t, 12, f.made)
	require.Equal(t, 7, first.Number)
	require.Equal(t, 18, first.Of)
	require.Positive(t, first.Left)
	_, stored, err := Read(directory)
	require.NoError(t, err)
	require.Equal(t, len(runs), len(stored))
	seen := map[string]bool{}
	for _, run := range stored {
		seen[fmt.Sprint(KnobsOf(run.Knobs), run.Repeat)] = true
	}
	require.Len(t, seen, 18)

	f = &fake{}
	_, runs, err = measure(t.Context(), planned(directory), f.start)
	require.NoError(t, err)
	require.Len(t, runs, 18)
	require.Empty(t, f.log, "nothing is missing")
}

// More repeats keep the stored lines, and give the order of a sweep that had them from the start.
func TestSweepAddsRounds(t *testing.T) {
	order := func(runs []Run) (steps []string) {
		for _, run := range runs {
			steps = append(steps, fmt.Sprint(KnobsOf(run.Knobs), run.Repeat))
		}
		return steps
	}
	o := planned(t.TempDir())
	o.Repeats = 6
	_, want, err := measure(t.Context(), o, (&fake{}).start)
	require.NoError(t, err)
	for first := 1; first < 6; first++ {
		o.Directory, o.Repeats = t.TempDir(), first
		path, f := filepath.Join(o.Directory, FileName), &fake{}
		_, _, err := measure(t.Context(), o, (&fake{}).start)
		require.NoError(t, err)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		before := strings.ReplaceAll(string(text), `,"new_cluster":true`, "") // as release 1.1.0 wrote it
		require.NoError(t, os.WriteFile(path, []byte(before), 0o600))

		o.Repeats = 6
		header, runs, err := measure(t.Context(), o, f.start)
		require.NoError(t, err)
		require.Equal(t, 6*(6-first), f.made)
		require.Equal(t, order(want), order(runs))
		storedHeader, stored, err := Read(o.Directory)
		require.NoError(t, err)
		require.Equal(t, order(want), order(stored))
		for i, run := range stored[:6] {
			require.Equal(t, i%3 == 0, run.NewCluster, "only the first run of each backend is known to have had one")
		}
		require.Equal(t, []int{6, 6}, []int{header.Plan.Repeats, storedHeader.Plan.Repeats})
		text, err = os.ReadFile(path)
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(string(text), before))
	}
}

// A sweep that was killed while it wrote the header starts over.
func TestTruncatedHeaderIsRewritten(t *testing.T) {
	for _, left := range []string{"", `{"fo`, `{"format":1,"began":"20`} {
		directory := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(directory, FileName), []byte(left), 0o600))
		_, _, err := measure(t.Context(), planned(directory), (&fake{}).start)
		require.NoError(t, err)
		_, runs, err := Read(directory)
		require.NoError(t, err)
		require.Len(t, runs, 18)
	}
}

func TestIncompatibleSweepsAreRejected(t *testing.T) {
	directory := t.TempDir()
	_, _, err := measure(t.Context(), planned(directory), (&fake{}).start)
	require.NoError(t, err)
	before, err := os.ReadFile(filepath.Join(directory, FileName))
	require.NoError(t, err)
	for _, c := range []struct {
		change  func(*Options)
		err     error
		message string
	}{
		{func(o *Options) { o.Viewline = "v2" }, ErrIncompatible, `version of viewline: "v1" stored, "v2" now`},
		{func(o *Options) { o.Repeats = 2 }, ErrIncompatible, "repeats: 3 stored, 2 now; a sweep can only add rounds"},
		{func(o *Options) { o.Axes = o.Axes[1:] }, ErrIncompatible, `varied flags: "backend=vr,raft theta=0,0.5,0.9" stored, "theta=0,0.5,0.9" now`},
		{changed(func(s *Setting) { s.Load.Keys = 7 }), ErrIncompatible, "load.keys: 100000 stored, 7 now"},
		{changed(func(s *Setting) { s.Load.Duration /= 2 }), ErrIncompatible, "load.duration: 5s stored, 2.5s now"},
		{changed(func(s *Setting) { s.Load.Rate = 5 }), ErrIncompatible, "load.rate: none stored, 5 now"},
		{changed(func(s *Setting) {
			if s.Load.Theta == 0.9 {
				s.Load.Reads = 3
			}
		}), ErrIncompatible, "the run with backend="},
		{func(o *Options) { o.Repeats = 0 }, bench.ErrOptions, "0 repeats"},
		{func(o *Options) { o.Repeats = 50_000 }, bench.ErrOptions, "1 to 100000 runs"},
		{func(o *Options) { o.Axes[0].Values = nil }, bench.ErrOptions, "backend has 0 values"},
		{func(o *Options) { o.Axes[0].Values[1] = "vr" }, bench.ErrOptions, "backend has a duplicate value"},
		{func(o *Options) { o.Axes[0].Knob = "theta" }, bench.ErrOptions, "theta is varied twice"},
	} {
		o, f := planned(directory), &fake{}
		c.change(&o)
		_, _, err := measure(t.Context(), o, f.start)
		require.ErrorIs(t, err, c.err, c.message)
		require.ErrorContains(t, err, c.message)
		require.Empty(t, f.log)
		after, err := os.ReadFile(filepath.Join(directory, FileName))
		require.NoError(t, err)
		require.Equal(t, string(before), string(after))
	}
}

func changed(change func(*Setting)) func(*Options) {
	return func(o *Options) {
		setting := o.Setting
		o.Setting = func(knobs map[string]string) (Setting, error) {
			s, err := setting(knobs)
			change(&s)
			return s, err
		}
	}
}

// Every property of a machine must match, except for small differences in the memory that the kernel reserves.
func TestOtherMachineIsRejected(t *testing.T) {
	machine := Machine{CPU: "x", Cores: 4, MemoryBytes: 8 << 30, System: "linux", Go: "go1", Viewline: "v1"}
	for want, change := range map[string]func(*Machine){
		"":                                     func(m *Machine) { m.MemoryBytes -= 1 << 20 },
		"memory in bytes: 8589934592 stored":   func(m *Machine) { m.MemoryBytes /= 2 },
		`processor: "x" stored, "y" now`:       func(m *Machine) { m.CPU = "y" },
		"cores: 4 stored, 5 now":               func(m *Machine) { m.Cores++ },
		`system: "linux" stored, "linux2" now`: func(m *Machine) { m.System += "2" },
		`version of Go: "go1" stored`:          func(m *Machine) { m.Go = "go2" },
	} {
		other := machine
		change(&other)
		got := difference(&Header{Machine: machine}, &Header{Machine: other})
		require.True(t, strings.HasPrefix(got, want) && (want == "") == (got == ""), "%q, want %q", got, want)
	}
	require.Positive(t, CurrentMachine("v1").Cores)
}

// A directory with unrelated files is rejected and left unchanged.
func TestUnrelatedDirectoryIsRejected(t *testing.T) {
	directory := t.TempDir()
	name := filepath.Join(directory, "thesis.tex")
	require.NoError(t, os.WriteFile(name, []byte("x"), 0o600))
	_, _, err := measure(t.Context(), planned(directory), (&fake{}).start)
	require.ErrorIs(t, err, ErrDirectory)
	require.ErrorContains(t, err, "thesis.tex")
	require.NoFileExists(t, filepath.Join(directory, FileName))
	_, _, err = measure(t.Context(), planned(name), (&fake{}).start)
	require.ErrorContains(t, err, "not a directory")

	other := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(other, FileName), []byte("shopping list"), 0o600))
	_, _, err = measure(t.Context(), planned(other), (&fake{}).start)
	require.ErrorIs(t, err, ErrDirectory)
	text, err := os.ReadFile(filepath.Join(other, FileName))
	require.NoError(t, err)
	require.Equal(t, "shopping list", string(text))
}

// Two sweeps in one directory would distort each other's results.
func TestDirectoryIsLocked(t *testing.T) {
	directory := t.TempDir()
	f := &fake{fail: func(int) error {
		_, _, err := measure(t.Context(), planned(directory), (&fake{}).start)
		require.ErrorIs(t, err, ErrIncompatible)
		require.ErrorContains(t, err, "another process is measuring")
		return nil
	}}
	_, _, err := measure(t.Context(), planned(directory), f.start)
	require.NoError(t, err)
}

// The runs of a round have the same seed and keys. Rounds share neither these nor a cluster.
func TestRoundsAreIndependent(t *testing.T) {
	draws := func(target *bench.Target) (prefixes []string, seeds []uint64) {
		o := planned(t.TempDir())
		o.Target = target
		_, runs, err := measure(t.Context(), o, (&fake{}).start)
		require.NoError(t, err)
		for round := range slices.Chunk(runs, 6) {
			require.Equal(t, target == nil, round[0].NewCluster)
			first := round[0].Result.Options
			for _, run := range round {
				require.Equal(t, first.Prefix, run.Result.Options.Prefix)
				require.Equal(t, first.Seed, run.Result.Options.Seed)
			}
			require.NotContains(t, prefixes, first.Prefix)
			require.NotContains(t, seeds, first.Seed)
			prefixes = append(prefixes, first.Prefix)
			seeds = append(seeds, first.Seed)
		}
		return prefixes, seeds
	}
	prefixes, seeds := draws(nil)
	require.Equal(t, "bench/0000000000000000", prefixes[0], "as in a single run with this seed")
	prefixesAgain, seedsAgain := draws(nil)
	require.Equal(t, prefixes, prefixesAgain)
	require.Equal(t, seeds, seedsAgain)

	prefixes, _ = draws(&bench.Target{})
	prefixesAgain, _ = draws(&bench.Target{})
	require.NotEqual(t, prefixes[0], prefixesAgain[0], "two sweeps may share an existing cluster")
}

func TestVersionOfTheProgram(t *testing.T) {
	o := planned(t.TempDir())
	o.Viewline = ""
	_, _, err := measure(t.Context(), o, (&fake{}).start)
	require.NoError(t, err)
	o.Binary = filepath.Join(t.TempDir(), "viewline")
	require.NoError(t, os.WriteFile(o.Binary, []byte("#!/bin/sh\necho viewline 1.2.3\n"), 0o700))
	_, _, err = Measure(t.Context(), o)
	require.NoError(t, err, "a sweep that stored no version still resumes")

	o.Directory, o.Repeats = t.TempDir(), 1
	header, _, _ := Measure(t.Context(), o) // the program starts no cluster
	require.Equal(t, "1.2.3", header.Machine.Viewline)
}
