//go:build e2e

package consolecmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

func TestALongSeedIsReplayedUpToTheLimit(t *testing.T) {
	recording := boundedRecording{events: trace.RecordingEventsMax - 10}
	_, err := cluster.Record(7, cluster.DrawParams(7), &recording)
	require.ErrorContains(t, err, "only the first 500000 events")
	events, err := trace.ReadRecording(&recording.lines)
	require.NoError(t, err)
	require.Len(t, events, 10)
}
