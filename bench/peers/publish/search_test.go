package main

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// peakAt returns a throughput that falls with the distance from one setting.
func peakAt(peak backoff) func(backoff) float64 {
	distance := func(a, b time.Duration) float64 { return math.Abs(math.Log10(float64(a) / float64(b))) }
	return func(b backoff) float64 {
		return 1000 / (1 + distance(b.first, peak.first) + distance(b.limit, peak.limit))
	}
}

// searched runs a search to its end. The rate function gets the index of the stage.
func searched(t *testing.T, rate func(int, backoff) float64) (s search) {
	for next := s.next(); next != nil; next = s.next() {
		require.Less(t, len(s), len(ladder())*len(ladder()), "the search does not end")
		measured := stage{}
		for _, b := range next {
			require.LessOrEqual(t, b.first, b.limit)
			require.NotContains(t, measured, b)
			measured[b] = rate(len(s), b)
		}
		s = append(s, measured)
	}
	return s
}

func TestSearchFindsEveryPeak(t *testing.T) {
	for i, first := range ladder() {
		for _, limit := range ladder()[i:] {
			peak := backoff{first, limit}
			s := searched(t, func(_ int, b backoff) float64 { return peakAt(peak)(b) })
			assert.Equal(t, peak, s.choice())
			assert.False(t, slices.ContainsFunc(peak.neighbors(), func(b backoff) bool { return !s.hasTried(b) }), peak)
		}
	}
}

func TestSearchIsNotMisled(t *testing.T) {
	peak := backoff{30 * time.Millisecond, 300 * time.Millisecond}
	edge := backoff{3 * time.Second, 10 * time.Second}
	for name, test := range map[string]struct {
		want backoff
		rate func(int, backoff) float64
	}{
		"by a lucky run": {edge, func(stage int, b backoff) float64 {
			if stage == 0 && b == peak { // all its neighbors are in the first stage
				return 2000
			}
			return peakAt(edge)(b)
		}},
		"by a machine that slows down": {edge, func(stage int, b backoff) float64 {
			return peakAt(edge)(b) / math.Pow(4, float64(stage))
		}},
		"by a machine that speeds up": {peak, func(stage int, b backoff) float64 {
			return peakAt(peak)(b) * math.Pow(4, float64(stage))
		}},
	} {
		assert.Equal(t, test.want, searched(t, test.rate).choice(), name)
	}
}

func TestSearchIsShortIfThePeakIsInside(t *testing.T) {
	s := searched(t, func(_ int, b backoff) float64 { return peakAt(firstStage()[4])(b) })
	require.Len(t, s, 2)
	assert.Len(t, s[1], finalists)
}
