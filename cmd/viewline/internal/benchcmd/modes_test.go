package benchcmd

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/benchmode"
)

func TestEveryModeIsOfferedAndAccepted(t *testing.T) {
	help := newSingleRun().flags.Lookup("concurrency").Usage
	f := &sweepFlags{quick: true}
	_, unknown := f.setting(nil, map[string]string{"concurrency": "unknown"})
	require.Error(t, unknown)
	axes, err := f.axes(func(flag string) bool { return flag == "backend" })
	require.NoError(t, err)

	for _, m := range benchmode.All() {
		t.Run(m.Name, func(t *testing.T) {
			listed := `([:,]| use| or) ` + m.Name + `( |,|$)`
			require.Regexp(t, listed, help)
			require.Contains(t, help, m.Hint)
			require.Regexp(t, listed, unknown.Error())
			require.Equal(t, !m.Clerk.UsesLocks(), slices.Contains(axes[0].Values, m.Name), "in the quick sweep")

			setting, err := f.setting(nil, map[string]string{"concurrency": m.Name})
			require.NoError(t, err)
			require.EqualValues(t, m.Name, setting.Load.Concurrency)
			require.Equal(t, m.Clerk.UsesLocks(), setting.Load.Concurrency.UsesLocks())
		})
	}
}
