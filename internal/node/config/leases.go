package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/node/datadir"
)

// SettingLeases is the key of the setting that enables leases.
const SettingLeases = "leases"

// leasesFile, next to node.toml, shows that an operator has asked for leases. Releases up to 1.4.0 set the key to
// true without being asked, so it alone does not enable them. A new key would keep those releases from reading the
// file.
const leasesFile = "LEASES"

// UsesLeases reports whether leases are enabled.
func UsesLeases(c *NodeConfig) bool { return c.Leases != nil && *c.Leases }

// SetLeases enables or disables leases.
func SetLeases(c *NodeConfig, enabled bool) { c.Leases = &enabled }

// dropUnrequestedLeases disables the leases of a configuration that was read from path, unless they were requested.
func dropUnrequestedLeases(path string, c *NodeConfig) {
	if !UsesLeases(c) {
		return
	}
	if _, err := os.Stat(leasesPath(path)); err != nil { // rule: LeasesAreRequested
		SetLeases(c, false)
	}
}

// recordLeaseRequest creates or removes the leasesFile for a configuration that is about to be written to path.
func recordLeaseRequest(path string, c *NodeConfig) error {
	if UsesLeases(c) {
		return datadir.WriteFile(leasesPath(path), nil)
	}
	if err := os.Remove(leasesPath(path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: %w", err)
	}
	return nil
}

func leasesPath(nodeFile string) string { return dirpin.Join(filepath.Dir(nodeFile), leasesFile) }
