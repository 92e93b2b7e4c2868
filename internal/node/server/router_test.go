package server

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
)

// TestUnreachableMessage: if another cluster has the coordinator's addresses, the log says what to do.
func TestUnreachableMessage(t *testing.T) {
	require.Contains(t, unreachableMessage(fmt.Errorf("open: %w", route.ErrWrongCluster)), "stop its nodes")
	require.NotContains(t, unreachableMessage(errors.New("refused")), "stop")
}
