package provision

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
)

const (
	// idFile holds the cluster's id. doneFile records that every directory was created. A directory that is missing after that
	// is not recreated, because its replica would vote again without the log that it had acknowledged.
	idFile   = "cluster-id"
	doneFile = "cluster-initialised"
)

// ErrLayoutChanged means that the cluster already exists and was set up from a different layout.
var ErrLayoutChanged = errors.New("cluster: the directory contains a cluster with a different layout")

// ErrDataMissing means that a replica's data directory is missing in a cluster that was set up before.
var ErrDataMissing = errors.New("cluster: a replica's data directory is missing")

// InitResult is the result of Initialise.
type InitResult struct {
	Cluster string
	// Nodes are the configuration files of all nodes, coordinators first.
	Nodes []string
	// Changed is false if everything existed already.
	Changed bool
	// TLS locates the certificates. It is nil unless Layout.TLS is set.
	TLS *Identities
	// Missing lists nodes, by NodeName, whose directories existed before but are missing now: their members were
	// removed or moved to another machine, or the directories were lost.
	Missing []string
	// Ignored describes the settings of the layout that differ from those in existing node files, which are not changed.
	Ignored []string
}

// Initialise creates a cluster's id and one directory for each node. Running it again with the same layout changes
// nothing. If a run was interrupted, the next run completes it.
func Initialise(layout *config.Layout) (*InitResult, error) {
	if err := layout.Validate(); err != nil {
		return nil, err
	}
	if err := fsutil.MkdirAll(layout.Directory); err != nil {
		return nil, fmt.Errorf("cluster: init: %w", err)
	}
	_, err := os.Stat(filepath.Join(layout.Directory, doneFile))
	done := err == nil
	id, err := loadOrCreateID(filepath.Join(layout.Directory, idFile))
	if err != nil {
		return nil, err
	}
	result := &InitResult{Cluster: id, Changed: !done}
	if !done {
		layout = withDefaultHistory(layout)
	}
	forRestore := !done && isForRestore(layout, id)
	if layout.TLS {
		if result.TLS, err = issueIdentities(layout, id); err != nil {
			return nil, err
		}
	}
	for _, cfg := range config.NodeConfigs(layout, id) {
		name := config.NodeName(cfg.Group, cfg.Replica)
		directory := filepath.Join(layout.Directory, name)
		// A coordinator node that matches the layout proves that the layout has not changed, because its file names
		// all nodes.
		if _, err := os.Stat(directory); done && errors.Is(err, fs.ErrNotExist) && hasMatchingCoordinator(layout, layout.Directory, id) {
			result.Missing = append(result.Missing, name)
			continue
		}
		if err := createNode(directory, cfg, datadir.CurrentFormat(cfg.Group), done); err != nil {
			return nil, err
		}
		if forRestore {
			if err := datadir.MarkRestoring(filepath.Join(directory, config.DataDirectory)); err != nil {
				return nil, err
			}
		}
		result.Nodes = append(result.Nodes, filepath.Join(directory, config.NodeFile))
	}
	if done {
		result.Ignored = ignoredSettings(layout, id)
		return result, nil
	}
	return result, datadir.WriteFile(filepath.Join(layout.Directory, doneFile), []byte(id+"\n"))
}

// withDefaultHistory returns the layout of a new cluster.
func withDefaultHistory(l *config.Layout) *config.Layout {
	layout := *l
	if l.History == 0 && l.Timeouts.Snapshot == 0 {
		layout.History = config.HistoryAuto
	}
	return &layout
}

// ignoredSettings describes each setting of the layout that differs from an existing node.toml.
func ignoredSettings(l *config.Layout, id string) (edits []string) {
	seen := map[string]bool{}
	for _, wanted := range config.NodeConfigs(l, id) {
		file := filepath.Join(l.Directory, config.NodeName(wanted.Group, wanted.Replica), config.NodeFile)
		existing, err := config.ReadNodeConfig(file)
		if err != nil {
			continue // it is reported as missing
		}
		have, layout := config.Settings(existing), config.Settings(wanted)
		if l.History == 0 && l.Timeouts.Snapshot == 0 && existing.History == config.HistoryAuto {
			layout["history"] = have["history"]
		}
		for _, key := range config.SettingKeys() {
			if want := layout[key]; key != operator.SettingAdministrators && want != have[key] && !seen[key] {
				seen[key] = true
				edits = append(edits, fmt.Sprintf("%s is %s in the layout, but %s in %s; to change it, edit each node.toml and restart the nodes",
					key, want, have[key], file))
			}
		}
	}
	return edits
}

// hasMatchingCoordinator reports whether a coordinator node exists that was set up from this layout.
func hasMatchingCoordinator(l *config.Layout, directory, id string) bool {
	return slices.ContainsFunc(config.NodeConfigs(l, id), func(cfg *config.NodeConfig) bool {
		existing, err := config.ReadNodeConfig(filepath.Join(directory, config.NodeName(cfg.Group, cfg.Replica), config.NodeFile))
		return cfg.Group == config.CoordinatorGroup && err == nil && matchesLayout(existing, cfg)
	})
}

// matchesLayout reports whether a node.toml equals the one that init would write, except for the settings that an operator may
// change.
func matchesLayout(c *config.NodeConfig, written *config.NodeConfig) bool {
	want := *written
	want.Listen, want.Admin, want.Data, want.Peers, want.Audit = c.Listen, c.Admin, c.Data, c.Peers, c.Audit
	want.SessionsMax, want.Memory, want.History, want.Timeouts, want.TLS = c.SessionsMax, c.Memory, c.History, c.Timeouts, c.TLS
	want.Leases = c.Leases
	return reflect.DeepEqual(c, &want)
}

func loadOrCreateID(path string) (string, error) {
	text, err := config.ReadText(path)
	if err == nil {
		config.NormalizeKeywords(&text)
		return text, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("cluster: init: %w", err)
	}
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", fmt.Errorf("cluster: init: %w", err)
	}
	return hex.EncodeToString(id[:]), datadir.CreateFile(path, []byte(hex.EncodeToString(id[:])+"\n"))
}

func createNode(directory string, cfg *config.NodeConfig, format uint32, done bool) error {
	file, data := filepath.Join(directory, config.NodeFile), filepath.Join(directory, config.DataDirectory)
	existing, err := config.ReadNodeConfig(file)
	switch {
	case err == nil && !matchesLayout(existing, cfg):
		return layoutChangedError(file, cfg)
	case err == nil:
		// The node's file is written last, so the data directory has existed before.
		return checkDataDirectory(existing.Data, cfg)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case done:
		return fmt.Errorf("%w: %s does not exist: %w", ErrLayoutChanged, file, err)
	}
	if err := createDataDirectory(data, cfg, format); err != nil {
		return err
	}
	return config.WriteNodeConfig(file, cfg)
}

// layoutChangedError returns the error for a node's file that differs from the layout. It says so if the group would get
// a different backend.
func layoutChangedError(file string, cfg *config.NodeConfig) error {
	if existing, err := config.ReadNodeConfig(file); err == nil && existing.Backend != cfg.Backend {
		return fmt.Errorf("%w: %s has backend %s, but the layout has %s: a group cannot change its backend",
			ErrLayoutChanged, file, existing.Backend, cfg.Backend)
	}
	return fmt.Errorf("%w: %s does not match the layout", ErrLayoutChanged, file)
}

// isForRestore reports whether the new cluster is for a restore: either the layout says so, or an interrupted run has already
// marked a directory.
func isForRestore(l *config.Layout, id string) bool {
	return l.ForRestore || slices.ContainsFunc(config.NodeConfigs(l, id), func(cfg *config.NodeConfig) bool {
		return datadir.IsRestoring(filepath.Join(l.Directory, config.NodeName(cfg.Group, cfg.Replica), config.DataDirectory))
	})
}
