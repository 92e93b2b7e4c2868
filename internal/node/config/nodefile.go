package config

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/BurntSushi/toml"

	"github.com/viewline/viewline/internal/node/datadir"
)

// nodeFile is the content of node.toml.
type nodeFile struct {
	// HexKeys means that the splits and pinned keys are in hexadecimal, because a TOML string must be UTF-8.
	HexKeys bool `toml:"hex_keys,omitempty"`
	NodeConfig
	// History hides the field of NodeConfig, whose type cannot be "auto" in a file.
	History historyValue `toml:"history,omitzero"`
}

// keys returns pointers to the splits and the pinned keys.
func (f *nodeFile) keys() (keys []*string) {
	for i := range f.Splits {
		keys = append(keys, &f.Splits[i])
	}
	for i := range f.Pins {
		keys = append(keys, &f.Pins[i].OID)
	}
	return keys
}

// encodeNodeConfig returns the text of a node.toml.
func encodeNodeConfig(cfg *NodeConfig) ([]byte, error) {
	file := nodeFile{NodeConfig: *cfg, History: historyValue(cfg.History)}
	file.NodeConfig.History = 0 // the encoder would write both
	file.Splits, file.Pins = slices.Clone(cfg.Splits), slices.Clone(cfg.Pins)
	file.HexKeys = slices.ContainsFunc(file.keys(), func(key *string) bool { return !utf8.ValidString(*key) })
	if file.HexKeys {
		for _, key := range file.keys() {
			*key = hex.EncodeToString([]byte(*key))
		}
	}
	var text bytes.Buffer
	err := toml.NewEncoder(&text).Encode(file)
	return text.Bytes(), err
}

// WriteNodeConfig replaces or creates a node.toml, in a directory that must exist.
func WriteNodeConfig(path string, cfg *NodeConfig) error {
	text, err := encodeNodeConfig(cfg)
	if err != nil {
		return withPath(path, err)
	}
	if err := recordLeaseRequest(path, cfg); err != nil {
		return err
	}
	return datadir.WriteFile(path, text)
}

// decodeNodeFile parses a node.toml, without resolving its paths or validating it.
func decodeNodeFile(path string) (*NodeConfig, error) {
	var file nodeFile
	if err := decodeFile(path, &file); err != nil {
		return nil, err
	}
	if file.HexKeys {
		for _, key := range file.keys() {
			decoded, err := hex.DecodeString(*key)
			if err != nil {
				return nil, withPath(path, fmt.Errorf("%w: hex_keys is set, but %.80q is not hexadecimal",
					ErrConfig, *key))
			}
			*key = string(decoded)
		}
	}
	file.NodeConfig.History = time.Duration(file.History)
	dropUnrequestedLeases(path, &file.NodeConfig)
	return &file.NodeConfig, nil
}

// UpdateNodeConfig is ReadNodeConfig after storing settings in the file, which it rewrites only if a value changes.
// The settings must have passed ValidateSettings.
func UpdateNodeConfig(path string, settings map[string]string) (*NodeConfig, error) {
	cfg, err := ReadNodeConfig(path)
	if err != nil || len(settings) == 0 {
		return cfg, err
	}
	stored, err := decodeNodeFile(path)
	if err != nil {
		return nil, err
	}
	if err := ApplySettings(stored, settings); err != nil || maps.Equal(Settings(stored), Settings(cfg)) {
		return cfg, err
	}
	if stored.History != 0 {
		stored.Timeouts.Snapshot = 0 // its former name
	}
	if err := stored.Timeouts.validate(); err != nil { // view_change depends on the file's heartbeat
		return nil, withPath(path, err)
	}
	if err := WriteNodeConfig(path, stored); err != nil {
		return nil, err
	}
	return ReadNodeConfig(path)
}

// PreviewNodeConfig returns what UpdateNodeConfig would, but leaves the file as it is.
func PreviewNodeConfig(path string, settings map[string]string) (*NodeConfig, error) {
	cfg, err := ReadNodeConfig(path)
	if err != nil {
		return nil, err
	}
	if err := ApplySettings(cfg, settings); err != nil {
		return nil, err
	}
	if cfg.History != 0 {
		cfg.Timeouts.Snapshot = 0 // its former name
	}
	return cfg, nil
}

// ValidateSettings returns an error unless the settings are valid for a shard's replica.
func ValidateSettings(settings map[string]string) error {
	cfg := &NodeConfig{Group: 1}
	for _, setting := range settingsTable() {
		if value, given := settings[setting.key]; given {
			if err := setting.set(cfg, value); err != nil {
				return err
			}
		}
	}
	if _, given := settings["history"]; given && cfg.History == 0 {
		return historyError("0s") // in a file, 0 selects the default
	}
	if _, given := settings["view_change"]; given && cfg.Timeouts.ViewChange == 0 {
		return fmt.Errorf("%w: view_change is 0, need a duration such as \"500ms\"", ErrConfig)
	}
	return validateSettings(cfg.Timeouts, cfg.SessionsMax, cfg.Memory, cfg.History)
}
