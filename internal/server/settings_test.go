package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/operator"
)

// Before the upgrade to format 6 there is no record, and members of older releases report nothing.
func TestSettingsWithoutARecord(t *testing.T) {
	members := []operator.Replica{
		{Replica: 1, Settings: map[string]string{"memory": "1GiB", "administrators": "admin"}},
		{Replica: 2, Settings: map[string]string{"memory": "2GiB", "administrators": "ops"}},
		{Replica: 3},
	}
	for primary, memory := range map[uint32]Size{1: 1 << 30, 2: 2 << 30, 3: 1 << 30} {
		values, notes := groupSettings(members, primary, func() map[string]string { return nil })
		require.Len(t, notes, 2)
		existing := &NodeConfig{TLS: &TLS{Directory: "kept", Administrators: []string{FirstUser}}, SessionsMax: 7}
		config := &NodeConfig{Group: 1}
		require.NoError(t, (&joining{settings: values, config: existing}).configure(config))
		require.Equal(t, memory, config.Memory)
		require.Equal(t, 7, config.SessionsMax)
		require.Equal(t, "kept", config.TLS.Directory)
		require.Empty(t, config.TLS.Administrators)
	}
}
