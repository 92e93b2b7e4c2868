package env_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
)

// copied is a copy of a machine that was made while it ran: its random numbers are those of the original.
type copied struct{ env.Env }

func (copied) Uint64() uint64 { return 7 }

// TestCopiesOfAMachineGetOtherIDs: clerks there must not take each other's transactions for their own.
func TestCopiesOfAMachineGetOtherIDs(t *testing.T) {
	require.NotEqual(t, env.ID(copied{env.Machine()}), env.ID(copied{env.Machine()}))
}
