//go:build e2e

package chaos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHealthyShardsMustKeepTheirThroughput(t *testing.T) {
	phaseOf := func(commits int, took time.Duration) phase {
		return phase{took: took, times: make([]time.Duration, commits)}
	}
	for _, c := range []struct {
		name          string
		with, without phase
		kept          float64
		err           error
	}{
		{"as before", phaseOf(1000, time.Minute), phaseOf(2000, 2*time.Minute), 1, nil},
		{"just enough", phaseOf(1000, time.Minute), phaseOf(1610, 2*time.Minute), 0.805, nil},
		{"too slow", phaseOf(1000, time.Minute), phaseOf(1580, 2*time.Minute), 0.79, ErrSlowdown},
		{"no commits", phaseOf(1000, time.Minute), phaseOf(0, 2*time.Minute), 0, ErrSlowdown},
		{"too little to compare with", phaseOf(baselineCommitsMin-1, time.Minute), phaseOf(2000, time.Minute), 0, ErrVoid},
	} {
		t.Run(c.name, func(t *testing.T) {
			kept, err := checkThroughput(c.with, c.without)
			require.ErrorIs(t, err, c.err)
			require.InDelta(t, c.kept, kept, 1e-9)
		})
	}
}
