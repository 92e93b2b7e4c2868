package server

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/health"
)

func TestWhichConditionsAreLogged(t *testing.T) {
	var output strings.Builder
	r := &watchedReplica{localReplica: &localReplica{}}
	r.options.Logger = slog.New(slog.NewTextHandler(&output, nil))
	refuses := health.Condition{Refuses: true}
	stalled := health.Condition{Cause: health.DiskStalled, Problem: "has stalled", Withdrawn: true, Refuses: true}
	for i, step := range []struct {
		condition health.Condition
		primary   bool
		want      string
	}{
		{refuses, false, "^$"},
		{health.Condition{}, false, "^$"},
		{stalled, false, "ERROR.*has stalled"},
		{stalled, false, "^$"},
		{health.Condition{}, false, "no longer affected"},
		{refuses, true, "sends its clients to other members"},
		{health.Condition{}, false, "no longer affected"},
	} {
		output.Reset()
		r.logChange(step.condition, step.primary)
		require.Regexp(t, step.want, output.String(), "step %d", i)
	}
}
