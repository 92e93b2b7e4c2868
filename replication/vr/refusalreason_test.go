package vr

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/core"
)

// Each of the core's reasons has its own label.
func TestReasonsOfRefusals(t *testing.T) {
	for reason, err := range map[string]error{
		"stranger": core.ErrUnknownPeer, "view": core.ErrViewNumber, "stale_incarnation": core.ErrIncarnation, "epoch": errEpoch, "malformed": errMalformed,
	} {
		require.Equal(t, reason, reasonForRefusal(fmt.Errorf("%w: %w: in words", core.ErrRefused, err)).String())
	}
	require.Equal(t, "invalid", reasonForRefusal(core.ErrRefused).String())
}
