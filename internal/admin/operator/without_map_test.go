package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRestoreIsAdvisedOnlyIfNoReplicaHasData(t *testing.T) {
	crashed := Replica{Status: "recovering", Durability: "memory"}
	starting := Replica{Status: "view-change", Durability: "memory"}
	for _, assess := range []func([]Replica) Assessment{Assess, AssessWithoutMap} {
		require.Contains(t, assess([]Replica{crashed, crashed, crashed}).Sentence, restoreAdvice)
		for _, replicas := range [][]Replica{
			{crashed, crashed, {Error: "refused"}},
			{crashed, crashed, {Status: "view-change", Durability: "memory", Op: 7}},
			{crashed, starting, starting, {Error: "refused"}},
			{starting, starting, starting},
		} {
			require.NotContains(t, assess(replicas).Sentence, restoreAdvice)
		}
	}
}
