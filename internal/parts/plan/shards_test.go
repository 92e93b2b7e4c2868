package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/roster"
)

func TestAutoShardsYieldToThePlanner(t *testing.T) {
	w := newWorld("", 1, 2)
	w.addNode("b")
	last := w.addNode("c")
	enable := func(mode roster.Mode) error {
		command := Command{Action: SetPolicy, Policy: roster.Policy{Mode: mode, Shards: roster.AutoShards}}
		_, _, err := w.primary.planner.Command(w.cluster(), command)
		return err
	}
	obstacle := func() string { return w.primary.planner.ForBalancing(w.cluster(), w.primary.plan).Obstacle }
	w.run(30)
	require.NoError(t, enable(0))
	require.ErrorContains(t, enable(roster.Repair), "needs the mode on")
	require.Empty(t, obstacle())

	last.down = true
	w.run(6)
	require.Equal(t, last.Address+" is suspect", obstacle())

	last.down = false
	w.run(5)
	w.addNode("d")
	for n := 0; obstacle() == "" && n < 10; n++ {
		w.run(1)
	}
	require.Contains(t, obstacle(), "are changing")
}
