package env_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
)

// TestReceiveDoesNotAllocate: on the real machine, Receive costs no more than the select that it replaces.
func TestReceiveDoesNotAllocate(t *testing.T) {
	machine, from := env.Machine(), make(chan int, 1)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		from <- 1
		_, _ = env.Receive(t.Context(), machine, from)
	}))
}
