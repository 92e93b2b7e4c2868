package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// root is the repository's directory.
const root = "../../.."

func TestDocsHaveTheMeasuredFigures(t *testing.T) {
	files, err := generateDocs(root)
	require.NoError(t, err)
	for name, want := range files {
		have, err := os.ReadFile(filepath.Join(root, name))
		require.NoError(t, err)
		require.Equal(t, want, string(have), "%s differs from docs/results; run: make readme", name)
	}
}

func TestUntunedModesHaveTheDefaultBackoff(t *testing.T) {
	require.Equal(t, bench.Options{}.EffectiveBackoff(), untuned().first)
}

func single(name string, value float64) runner.Figure {
	return runner.Figure{Name: name, Interval: runner.Summarize([]float64{value})}
}

func TestATableNeedsAllItsFigures(t *testing.T) {
	f := (&resultSet{root: root}).read(wideReads)
	wideReadsTable(f)
	require.NoError(t, f.set.err)
	delete(f.figures, "occ,"+figureMax)
	wideReadsTable(f)
	require.ErrorContains(t, f.set.err, "wide-reads.csv has no max ms for occ")
}

func TestCaptionsMarkDoubtfulFigures(t *testing.T) {
	run := sweep.Run{BusyRetries: 2, Result: &bench.Result{}}
	run.Result.Series.Commits = []uint64{90, 90, 90, 10, 10, 10, 10}
	run.Result.Interference = bench.Interference{Stolen: 0.3, Others: 0.3}
	notes := buildNote + "a1.\n" + releaseNote + "9.0.0.\n" + disturbedNote +
		"# Warning: " + sweep.Warning([]sweep.Run{run}) + ".\n# Warning: the disk was full.\n"
	require.Contains(t, sources(resultFile{name: "x", notes: notes}),
		"(includes busy runs; the run may be too short; the disk was full)")

	f := resultFile{name: "x", notes: releaseNote + "9.0.0.\n"}
	require.NotContains(t, readmeCaption(f), "too short")
	f.notes += "# Warning: " + sweep.Warning([]sweep.Run{run, run}) + ".\n"
	require.Contains(t, readmeCaption(f), "2 of 2 x runs may be too short.")

	run.Result = &bench.Result{Seconds: 2, Max: 7 * time.Second, Sample: &bench.Sample{MaxIsLowerBound: true}}
	f.notes = "# Warning: " + sweep.Warning([]sweep.Run{run}) + ".\n"
	require.Contains(t, f.warnings(), "the run ended before the longest call")
}

func TestPlan(t *testing.T) {
	all := plan(false)
	require.Less(t, estimate(all...), 195*time.Minute, "the documents say about three hours")
	headline, err := selected(all, "etcd,postgres,contention,backends,failure,metadata-etcd,metadata-postgres")
	require.NoError(t, err)
	require.Equal(t, []int{144, 120, 108}, []int{headline[0].runs(), headline[1].runs(), headline[2].runs()})
	for _, m := range headline {
		require.GreaterOrEqual(t, m.duration, 5*time.Second, m.name)
		require.GreaterOrEqual(t, m.repeats, 6, m.name)
		require.Regexp(t, `--(clerks|clients) 4 `, m.String())
	}
	_, err = selected(all, "etcd,backend")
	require.ErrorContains(t, err, `unknown measurement "backend"`)
}

func TestPublish(t *testing.T) {
	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, copyDocs(root, copied))
	measured := func(peer string, rate float64) string {
		results := runner.Results{Parameters: []string{"row", "callers", "system"}}
		add := func(r peerRow, system string, figure runner.Figure) {
			results.Rows = append(results.Rows,
				runner.Row{Setting: strings.Split(r.of(system), ","), Figures: []runner.Figure{figure}})
		}
		for _, r := range peerRows() {
			add(r, "viewline", single(figureOperations, rate))
			add(r, runner.Versus("viewline", peer), runner.RatioOf(figureOperations, []float64{rate / 100}))
		}
		return buildNote + "fedcba9.\n" + releaseNote + "9.0.0.\n" + results.CSV()
	}
	files := map[string]string{"etcd": measured("etcd", 300)}
	require.ErrorContains(t, publish(copied, files), "must name the same build")

	files["postgres"] = measured("postgres", 200)
	require.NoError(t, publish(copied, files))
	for name, want := range map[string][]string{
		"README.md": {"| puts | 1 | ?3.00 | ?2.00 |", "9.0.0 (etcd, postgres)"},
		"docs/measure/BENCHMARKS.md": {
			"release 9.0.0.", "| puts | 1 | 300 | ?3.00 | ?2.00 |", "one shard | 1 | 200 | - | ?2.00 |",
			"`Speculative` | 64 | 300 | ?3.00 | ?2.00 |", "`AddBounded` | 64 | 200 | - | ?2.00 |",
		},
	} {
		text, err := os.ReadFile(filepath.Join(copied, name))
		require.NoError(t, err)
		for _, part := range want {
			require.Contains(t, string(text), part, name)
		}
	}
}

func TestReadmeHasAtMostEightRows(t *testing.T) {
	rows := slices.DeleteFunc(slices.Concat(peerRows(), metadataRows()), func(r peerRow) bool { return !r.headline })
	require.LessOrEqual(t, len(rows), 8)
}

func TestBuildsAreNotMixed(t *testing.T) {
	tree, directory, compiled := t.TempDir(), t.TempDir(), 0
	require.NoError(t, os.Mkdir(filepath.Join(directory, buildDirectory), 0o700))
	write := func(in, name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(in, name), []byte(text), 0o600))
	}
	commit := func(name, text string) {
		write(tree, name, text)
		for _, arguments := range []string{"init -q", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm change"} {
			_, err := repository.Output(t.Context(), tree, "git", strings.Fields(arguments)...)
			require.NoError(t, err)
		}
	}
	open := func() error {
		_, lock, err := openBuild(t.Context(), tree, directory, false, func(context.Context, string, string) error {
			for _, program := range programs() {
				write(directory, program, "program")
			}
			if compiled++; compiled == 1 {
				return errors.New("interrupted")
			}
			return nil
		})
		if err != nil {
			return err
		}
		return lock.Close()
	}
	commit("a.go", "one")
	write(tree, "b.go", "not committed")
	require.ErrorContains(t, open(), "for example in b.go")
	commit("b.go", "one")
	require.ErrorContains(t, open(), "interrupted")
	require.NoError(t, open())
	commit("README.md", "a document")
	require.NoError(t, open())
	commit("a.go", "two")
	require.ErrorContains(t, open(), "all results must come from one build")
	commit("a.go", "one")
	require.NoError(t, open())
	write(directory, viewlineProgram, "another program")
	require.ErrorContains(t, open(), "viewline has been replaced")
	require.Equal(t, 2, compiled)
}

func TestReadmeNamesItsReleases(t *testing.T) {
	set := &resultSet{}
	file := func(name, release, warning string) resultFile {
		return resultFile{set: set, name: name, notes: releaseNote + release + ".\n" + warning}
	}
	require.Equal(t, "The figures and the plot are from release 1.0.0.\n",
		readmeCaption(file("x", "1.0.0", ""), file("y", "1.0.0", "")))
	require.Contains(t, readmeCaption(file("x", "1.0.0", ""), file("y", "1.1.0-dev", disturbedNote)),
		"from releases 1.0.0 (x) and 1.1.0-dev (y).\nThey include [busy runs]")
	require.NoError(t, set.err)
	readmeCaption(file("x", "", ""))
	require.ErrorContains(t, set.err, "x.csv names no release")
}

func TestToolsRetryOnABusyHost(t *testing.T) {
	require.Zero(t, newPipeline(options{busyRetries: 7, trial: true}).busyRetries)
	p := newPipeline(options{busyRetries: 7})
	p.root, p.directory, p.build = root, t.TempDir(), &build{}
	require.NoError(t, os.Mkdir(p.path("backends"), 0o700))
	require.NoError(t, os.Mkdir(p.path(buildDirectory), 0o700))
	header := fmt.Sprintf(`{"format":%d}`, sweep.Format)
	require.NoError(t, os.WriteFile(p.path("backends/"+sweep.FileName), []byte(header), 0o600))
	script := `#!/bin/sh
echo "$*" >>"$0.flags"
case $* in *"--busy-retries 0"*) exit ;; esac
echo 'tool: ` + runner.ErrInconclusive.Error() + "' >&2; exit 1"
	for name, program := range map[string]string{
		"etcd": toolCompare, "protocols": toolProtocols, "backends": viewlineProgram,
	} {
		require.NoError(t, os.WriteFile(p.path(program), []byte(script), 0o700))
		measurements, err := selected(plan(false), name)
		require.NoError(t, err)
		require.NoError(t, p.measure(t.Context(), measurements), name)
		require.NoError(t, p.measure(t.Context(), measurements), "resuming %s", name)
		flags, err := os.ReadFile(p.path(program + ".flags"))
		require.NoError(t, err)
		require.Regexp(t, `^.*--busy-retries 7.*\n(.*--busy-retries 0.*\n){2}$`, string(flags), name)
	}
	require.EqualError(t, run(t.Context(), options{plan: true, busyRetries: -1}), "--busy-retries must not be negative")
}
