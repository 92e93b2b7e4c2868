package server

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/shardserver"
)

// settingAdministrators is the key of TLS.Administrators. Its value has the names, sorted and separated by commas.
const settingAdministrators = "administrators"

// setting is a key of a node's file that an operator may change, and that all members of a group should share.
type setting struct {
	key string
	// get returns the effective value in a canonical form, defaults included. ok is false if the key does not apply to the replica.
	get func(*NodeConfig) (value string, ok bool)
}

func settingsTable() []setting {
	return []setting{
		{settingAdministrators, func(c *NodeConfig) (string, bool) {
			return strings.Join(slices.Compact(slices.Sorted(slices.Values(c.TLS.administrators()))), ","), c.TLS != nil
		}},
		{"memory", func(c *NodeConfig) (string, bool) { return c.Memory.String(), c.Group != CoordinatorGroup }},
		{"history", func(c *NodeConfig) (string, bool) {
			return cmp.Or(c.History, c.Timeouts.Snapshot, shardserver.DefaultVersionHorizonLag).String(), c.Group != CoordinatorGroup
		}},
		{"sessions_max", func(c *NodeConfig) (string, bool) {
			return strconv.Itoa(cmp.Or(c.SessionsMax, node.SessionsMaxDefault)), true
		}},
		{"heartbeat", func(c *NodeConfig) (string, bool) { return c.Timeouts.withDefaults().Heartbeat.String(), true }},
		{"view_change", func(c *NodeConfig) (string, bool) { return c.Timeouts.withDefaults().ViewChange.String(), true }},
	}
}

// settings returns the values of the settings that apply to the replica, by key.
func (c *NodeConfig) settings() map[string]string {
	values := map[string]string{}
	for _, setting := range settingsTable() {
		if value, ok := setting.get(c); ok {
			values[setting.key] = value
		}
	}
	return values
}
