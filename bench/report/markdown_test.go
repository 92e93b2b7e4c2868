package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const document = "# Figures\n\n<!-- begin contention -->\nold figures\n<!-- end contention -->\n\nWhat limits it: <!-- begin other -->\n"

func TestInsert(t *testing.T) {
	some := generated{backends: []string{"vr", "raft"}, callers: []int{1, 64}, thetas: []float64{0, 0.9, 1.2}, repeats: 6, factor: 1}
	header, runs := some.sweep(t)
	got, err := Insert([]byte(document), []Sweep{{Name: "contention", Header: header, Runs: runs}})
	require.NoError(t, err)
	text := string(got)
	require.Regexp(t, `^# Figures\n\n<!-- begin contention -->\n- Warning: 72 of 72 runs came from release 1.3.*\n- Every run was SERIALIZABLE`, text)
	require.True(t, strings.HasSuffix(text, "|\n<!-- end contention -->\n\nWhat limits it: <!-- begin other -->\n"))
	require.NotContains(t, text, "old figures")
	path := filepath.Join("testdata", "document.md")
	if *update {
		require.NoError(t, os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), text, "if this is right: go test -tags e2e ./bench/report -update")

	csv, err := CSV(Sweep{Header: header, Runs: runs})
	require.NoError(t, err)
	require.Contains(t, csv, "\nbackend,callers,theta,figure,runs,median,low,high,geometric_mean,"+
		"mean_low,mean_high,log_deviation\nraft,1,0,commits/s,6,15")
	require.Contains(t, csv, "\nvr : raft,1,0,ratio of commits/s,6,1.2")

	again, err := Insert(got, []Sweep{{Name: "contention", Header: header, Runs: runs}})
	require.NoError(t, err)
	require.Equal(t, text, string(again))

	header.Plan.Axes[0].Values = []string{"", "<img|src=x>"}
	for i := range runs {
		runs[i].Knobs["backend"] = header.Plan.Axes[0].Values[i%2]
		runs[i].Result.CPUPerThousand = 0 // as with faults
	}
	got, err = Insert(got, []Sweep{{Name: "contention", Header: header, Runs: runs}})
	require.NoError(t, err)
	require.Contains(t, string(got), "\n- backend: &lt;img|src=x> : none (")
	require.Regexp(t, `\n\| &lt;img\\\|src=x> \| 64 \| 0.9 \| .* \| - \|\n`, string(got))

	_, err = Insert(got, []Sweep{{Name: "other", Header: header, Runs: runs}})
	require.ErrorIs(t, err, ErrDocument)
	require.ErrorContains(t, err, `it needs the lines "<!-- begin other -->" and "<!-- end other -->"`)
	_, err = Insert(got, []Sweep{{Name: "contention", Header: header}})
	require.ErrorIs(t, err, ErrNothing)
}
