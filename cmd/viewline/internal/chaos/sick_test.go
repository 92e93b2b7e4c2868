//go:build e2e

package chaos

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
)

func TestStatusMustNameTheNodeAndTheCause(t *testing.T) {
	m := &machine{}
	m.Address = "b:1"
	status := clusterStatus{Replicas: []operator.Replica{{Address: "a:1"}, {Address: "b:1"}}}
	for sentence, names := range map[string]bool{
		"Every group can lose 1 replica and go on.":                        false,
		"Node b:1 has a slow disk. Shard 1 can lose no more replicas.":     true,
		"Node a:1 has a slow disk. Node b:1 cannot reach the coordinator.": false,
		"Node b:1 cannot reach the coordinator. Node a:1 has a slow disk.": false,
	} {
		status.Assessment.Sentence = sentence
		require.Equal(t, names, status.checkNames(m, causeDisk) == nil, sentence)
	}
}

// sample is one transaction of an open-loop load.
type sample struct {
	began  time.Time
	took   time.Duration
	failed bool
}

// timeline has samples in the order of their starts.
type timeline []*sample

func (l timeline) between(from, to time.Time) timeline {
	outside := func(s *sample) bool { return s.began.Before(from) || !s.began.Before(to) }
	return slices.DeleteFunc(slices.Clone(l), outside)
}

func (l timeline) failures() int {
	return len(slices.DeleteFunc(slices.Clone(l), func(s *sample) bool { return !s.failed }))
}

// median counts a failure as an endless latency.
func (l timeline) median() time.Duration {
	var times []time.Duration
	for _, s := range l {
		times = append(times, s.took)
		if s.failed {
			times[len(times)-1] = math.MaxInt64 / 2
		}
	}
	return median(times)
}

// untilMedianWithin returns the start of the first whole second in which the median is within a limit, provided that
// the median of all later samples is too.
func (l timeline) untilMedianWithin(limit time.Duration) (time.Duration, bool) {
	for from := l[0].began; ; from = from.Add(time.Second) {
		second, rest := l.between(from, from.Add(time.Second)), l.between(from, l[len(l)-1].began)
		if len(rest) == 0 {
			return 0, false
		}
		if len(second) > 0 && second.median() <= limit && rest.median() <= limit {
			return from.Sub(l[0].began), true
		}
	}
}

// longestPause returns the longest part of a period in which nothing committed.
func (l timeline) longestPause(from, to time.Time) (longest time.Duration) {
	commits := []time.Time{from, to}
	for _, s := range l {
		if at := s.began.Add(s.took); !s.failed && at.After(from) && at.Before(to) {
			commits = append(commits, at)
		}
	}
	slices.SortFunc(commits, time.Time.Compare)
	for i := range commits[1:] {
		longest = max(longest, commits[i+1].Sub(commits[i]))
	}
	return longest
}

func TestTimeline(t *testing.T) {
	at := func(tenths int) time.Time { return time.Unix(0, 0).Add(time.Duration(tenths) * time.Second / 10) }
	var l timeline
	for i := range 100 {
		l = append(l, &sample{began: at(i), took: time.Millisecond, failed: i < 30})
	}
	require.Equal(t, 30, l.failures())
	require.Equal(t, 2001*time.Millisecond, l.longestPause(at(10), at(100)))
	require.Equal(t, 2*time.Second, l.longestPause(at(0), at(20)), "a pause that does not end")
	after, recovered := l.untilMedianWithin(time.Millisecond)
	require.True(t, recovered)
	require.Equal(t, 3*time.Second, after)
	_, recovered = l[:30].untilMedianWithin(time.Millisecond)
	require.False(t, recovered)
}
