package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDivergenceWarning(t *testing.T) {
	holds := func(group, replica uint32, at, hash uint64) Replica {
		return Replica{Group: group, Replica: replica, Counters: map[string]uint64{"state_hash_at": at, "state_hash": hash}}
	}
	for name, c := range map[string]struct {
		replicas []Replica
		want     string
	}{
		"nothing known": {[]Replica{{Group: 1, Replica: 1}, {Group: 1, Replica: 2}, holds(1, 3, 10, 5)}, ""},
		"all agree":     {[]Replica{holds(1, 1, 10, 5), holds(1, 2, 10, 5), holds(2, 1, 10, 6)}, ""},
		"one is behind": {[]Replica{holds(1, 1, 20, 7), holds(1, 2, 10, 5)}, ""},
		"one differs": {
			[]Replica{holds(1, 3, 10, 5), holds(1, 2, 10, 6), holds(1, 1, 10, 5), holds(2, 1, 10, 7)},
			"Replicas of group 1 hold different data after the same operations: replicas 1, 3 and replica 2." +
				" Replace the replica that differs from the majority, as if its disk were lost.",
		},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, DivergenceWarning(c.replicas)) })
	}
}
