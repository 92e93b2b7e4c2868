package report

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
)

func TestEveryModeHasItsLabelNoteAndColor(t *testing.T) {
	script, err := files.ReadFile("page.js")
	require.NoError(t, err)
	light := regexp.MustCompile(`light: \["(.*)"\]`).FindSubmatch(script)
	require.NotNil(t, light)
	palette := strings.Split(string(light[1]), `", "`)
	require.Less(t, colorOthers(), len(palette), "add a color to each palette of page.js")

	for _, m := range benchmode.All() {
		var run sweep.Run
		run.Load.Concurrency = bench.Concurrency(m.Name)
		d := &data{runs: []sweep.Run{run}, modeKnob: knobConcurrency}
		assert.Equal(t, m.Label, describeValue(knobConcurrency, m.Name))
		assert.Equal(t, []string{m.Note}, d.noteModes())
		assert.Equal(t, palette[d.color(knobConcurrency, m.Name)], m.Color, "Color of %s", m.Name)
	}
}
