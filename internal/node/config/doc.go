// Package config reads and validates the two configuration files: cluster.toml ([Layout]), which describes a new cluster, and
// node.toml ([NodeConfig]), which describes one replica and its node. docs/reference/CONFIGURATION.md documents the
// keys.
//
// Unknown and duplicate keys are errors, and every error about a file matches [ErrConfig]. The package writes nothing to disk.
//
// Package cluster exports the types by alias, so their fields and methods are public API. Operations that only the server needs
// are therefore functions, not methods.
package config
