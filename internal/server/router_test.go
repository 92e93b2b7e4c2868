package server

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/route"
)

// TestUnreached: if another cluster has the coordinator's addresses, the log says what to do.
func TestUnreached(t *testing.T) {
	require.Contains(t, unreachableMessage(fmt.Errorf("open: %w", route.ErrWrongCluster)), "stop its nodes")
	require.NotContains(t, unreachableMessage(errors.New("refused")), "stop")
}
