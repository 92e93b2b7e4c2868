package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

func TestLeasesNeedTheirFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.toml")
	usesLeases := func() bool {
		cfg, err := decodeNodeFile(path)
		require.NoError(t, err)
		return UsesLeases(cfg)
	}
	require.NoError(t, WriteNodeConfig(path, &NodeConfig{Leases: new(true)}))
	require.True(t, usesLeases())

	require.NoError(t, os.Remove(leasesPath(path)))
	require.False(t, usesLeases())
	omit.Of("config.RuleLeasesAreRequested").Apply(&NodeConfig{})
	defer omit.Of().Apply(&NodeConfig{})
	require.Equal(t, omit.Enabled, usesLeases())
}
