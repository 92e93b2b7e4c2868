package report

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// threeConfigurations is a sweep of VR with its defaults, VR on Raft's terms, and Raft.
func threeConfigurations(t *testing.T, repeats int) (*sweep.Header, []sweep.Run) {
	const knob = "backend+log+leases"
	values := []string{"vr+wal+true", "raft+bbolt+false", "vr+bbolt+false"}
	header, runs := generated{backends: values, callers: []int{64}, thetas: whole().thetas, repeats: repeats, factor: 1}.sweep(t)
	header.Plan.Axes[0].Knob = knob
	for i := range runs {
		run := &runs[i]
		run.Knobs[knob] = run.Knobs[knobBackend]
		delete(run.Knobs, knobBackend)
		parts := strings.Split(run.Knobs[knob], "+")
		run.Cluster.Backend, run.Cluster.Log, run.Cluster.Leases = parts[0], parts[1], parts[2] == "true"
		if run.Cluster.Leases {
			run.Result.CommitsPerSecond *= 2
		}
	}
	return header, runs
}

func TestEqualTermsComeFirst(t *testing.T) {
	header, runs := threeConfigurations(t, 6)
	page, _ := pageOf(t, "terms.html", header, runs)
	require.Contains(t, page.Facts, Fact{Name: "VR runs with", Value: "the bbolt log and no leases; or the wal log and leases"})
	require.Contains(t, page.Facts, Fact{Name: "Raft runs with", Value: "the bbolt log and no leases"})
	require.Equal(t, "VR or Raft, on equal terms?", page.Plots[0].Title)
	require.Regexp(t, `^Both run with the bbolt log and no leases. `+
		`With VR \(bbolt\) instead of Raft \(bbolt\), the throughput is equal within 10 % in 1 of 5 `,
		page.Plots[0].Answer)
	require.Equal(t, "VR or Raft, on unequal terms?", page.Plots[1].Title)
	require.Regexp(t, `^VR runs with the wal log and leases, and Raft with the bbolt log and no leases: .* `+
		`instead of VR \(wal \+ leases\), the throughput is lower in 5 of 5 settings \(0.4\d to 0.5\d times`,
		page.Plots[1].Answer)
	require.Len(t, page.Charts(), len(page.Plots), "each plot has its own id")
	require.Regexp(t, `(?s)\(equal terms: both with the bbolt log and no leases\).*\(unequal terms: vr with the wal log`,
		markdownOf(Sweep{Header: header, Runs: runs}))
}

// TestDefaultsAreUnequalTerms: in older releases, --vary backend=vr,raft gave leases only to VR.
func TestDefaultsAreUnequalTerms(t *testing.T) {
	header, runs := whole().sweep(t)
	page, _ := pageOf(t, "whole.html", header, runs)
	require.NotContains(t, fmt.Sprint(page.Facts), "--leases")
	require.Equal(t, "VR or Raft, on unequal terms?", page.Plots[0].Title)
	require.Contains(t, strings.Join(page.Plots[0].Notes, " "), equalTermsFlag)
}

func TestNoConclusionBeyondTheRuns(t *testing.T) {
	header, runs := threeConfigurations(t, ratio.PairsMin-1)
	page, _ := pageOf(t, "few.html", header, runs)
	require.Equal(t, 1, strings.Count(page.Plots[1].Answer, "A verdict needs at least 3 rounds"))
	require.NotRegexp(t, "higher|lower|largest", page.Plots[1].Answer)
	for _, row := range page.Plots[1].Chart.Rows {
		require.Equal(t, seriesInconclusive, row.Series)
	}

	header, runs = generated{backends: []string{"vr"}, callers: []int{1, 64}, thetas: []float64{0, 0.6}, repeats: 6, factor: 1}.sweep(t)
	_, text := pageOf(t, "growing.html", header, runs)
	require.NotContains(t, text, "peaks at")
	require.NotContains(t, text, "More callers than that")
	require.Contains(t, text, "No run had more than 64 callers")
}
