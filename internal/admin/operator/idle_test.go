package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOtherRequests(t *testing.T) {
	var others otherRequests
	for _, step := range []struct {
		what        string
		served, own uint64
		isIdle      bool
	}{
		{"first sample", 100, 2, false},
		{"own reads", 110, 12, true},
		{"own reads in flight", 115, 20, true},
		{"they have arrived", 118, 20, true},
		{"one other request", 129, 30, false},
		{"none since", 129, 30, true},
		{"a restart", 5, 30, false},
		{"another request after it", 6, 30, false},
		{"own reads after it", 16, 40, true},
	} {
		require.Equal(t, step.isIdle, others.observe(step.served, step.own), step.what)
	}
}
