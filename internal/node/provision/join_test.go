package provision

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/node/config"
)

// Before the upgrade to format 6 there is no record, and members of older releases report nothing.
func TestJoinSettingsWithoutRecord(t *testing.T) {
	members := []operator.Replica{
		{Replica: 1, Settings: map[string]string{"memory": "1GiB", "administrators": "admin"}},
		{Replica: 2, Settings: map[string]string{"memory": "2GiB", "administrators": "ops"}},
		{Replica: 3},
	}
	for primary, memory := range map[uint32]config.Size{1: 1 << 30, 2: 2 << 30, 3: 1 << 30} {
		values, notes := groupSettings(members, primary, func() map[string]string { return nil })
		require.Len(t, notes, 2)
		existing := &config.NodeConfig{TLS: &config.TLS{Directory: "kept", Administrators: []string{config.FirstUser}}, SessionsMax: 7}
		cfg := &config.NodeConfig{Group: 1}
		require.NoError(t, (&joiner{settings: values, config: existing}).applySettings(cfg))
		require.Equal(t, memory, cfg.Memory)
		require.Equal(t, 7, cfg.SessionsMax)
		require.Equal(t, "kept", cfg.TLS.Directory)
		require.Empty(t, cfg.TLS.Administrators)
	}
}

func TestJoinCopiesOnlyRequestedLeases(t *testing.T) {
	member := func(leases string) operator.Replica {
		return operator.Replica{Settings: map[string]string{"leases": leases}}
	}
	on, off := member("true"), member("false")
	for name, test := range map[string]struct {
		members []operator.Replica
		want    string
	}{
		"all that respond": {[]operator.Replica{on, on, {}}, "true"},
		"some":             {[]operator.Replica{on, on, off}, "false"},
	} {
		recorded := func() map[string]string { return map[string]string{"leases": "true"} }
		values, _ := groupSettings(test.members, 0, recorded)
		require.Equal(t, test.want, values["leases"], name)
		if omit.Enabled {
			omit.Of("provision.RuleJoinCopiesRequestedLeases").Apply(&joiner{})
			values, _ = groupSettings(test.members, 0, recorded)
			omit.Of().Apply(&joiner{})
			require.Equal(t, "true", values["leases"], name)
		}
	}
}
