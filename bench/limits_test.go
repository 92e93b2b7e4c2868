package bench

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The number is that of docs/MEASURING.md.
func TestLimitOfARoundTrip(t *testing.T) {
	const regions = "replica 1 in a\nreplica 2 in a\nreplica 3 in b\nclients in b\na b "
	_, err := ParseRegions(strings.NewReader(regions + "500ms"))
	require.NoError(t, err)
	_, err = ParseRegions(strings.NewReader(regions + "500.001ms"))
	require.ErrorContains(t, err, "is too long")
}
