package server

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/BurntSushi/toml"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/backend"
)

// Names of the files that init writes.
const (
	// NodeFile is the name of the configuration file in each node's directory.
	NodeFile      = "node.toml"
	dataDirectory = "data"
)

const (
	// idFile holds the cluster's id. doneFile says that every directory was set up. If a replica's directory is
	// missing after that, it is not created again, because the replica would have forgotten its promises to the
	// group.
	idFile   = "cluster-id"
	doneFile = "cluster-initialised"
)

// newFormat is the format of the shards' directories in a new cluster, and newCoordinatorFormat that of the coordinator's.
const (
	newFormat            = node.FormatNewest
	newCoordinatorFormat = node.FormatSettings
)

// ErrLayoutChanged means that the cluster already exists and was set up from a different layout.
var ErrLayoutChanged = errors.New("cluster: the directory holds a cluster of another layout")

// ErrDataMissing means that a replica's data directory is missing in a cluster that was set up before.
var ErrDataMissing = errors.New("cluster: a replica's data directory is missing")

// Initialised is the result of Initialise.
type Initialised struct {
	Cluster string
	// Nodes are the configuration files of all nodes, coordinators first.
	Nodes []string
	// Changed is false if everything existed already.
	Changed bool
	// TLS says which certificates there are; nil: Layout.TLS was not set.
	TLS *Identities
	// Missing lists nodes, by NodeName, whose directories existed before but are missing now: their members were
	// removed or moved to another machine, or the directories were lost.
	Missing []string
	// Ignored describes the settings of the layout that differ from those in existing node files, which are not changed.
	Ignored []string
}

// Initialise creates a cluster's id and one directory for each node. Running it again with the same layout changes
// nothing. If a run was interrupted, the next run completes it.
func Initialise(layout *Layout) (*Initialised, error) {
	if err := layout.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(layout.Directory, 0o700); err != nil {
		return nil, fmt.Errorf("cluster: init: %w", err)
	}
	_, err := os.Stat(filepath.Join(layout.Directory, doneFile))
	done := err == nil
	id, err := mintID(filepath.Join(layout.Directory, idFile))
	if err != nil {
		return nil, err
	}
	result := &Initialised{Cluster: id, Changed: !done}
	var formats, coordinators uint32
	if !done {
		if formats, coordinators, err = layout.formats(id); err != nil {
			return nil, err
		}
	}
	forRestore := !done && layout.forRestore(id)
	if layout.TLS {
		if result.TLS, err = issueIdentities(layout, id); err != nil {
			return nil, err
		}
	}
	for _, config := range layout.nodes(id) {
		name := NodeName(config.Group, config.Replica)
		directory := filepath.Join(layout.Directory, name)
		// A coordinator node that matches the layout proves that the layout has not changed, because its file names
		// all nodes.
		if _, err := os.Stat(directory); done && errors.Is(err, fs.ErrNotExist) && layout.standsIn(layout.Directory, id) {
			result.Missing = append(result.Missing, name)
			continue
		}
		own := formats
		if config.Group == CoordinatorGroup {
			own = coordinators
		}
		if err := setUpNode(directory, config, own, done); err != nil {
			return nil, err
		}
		if forRestore {
			if err := markForRestore(filepath.Join(directory, dataDirectory)); err != nil {
				return nil, err
			}
		}
		result.Nodes = append(result.Nodes, filepath.Join(directory, NodeFile))
	}
	if done {
		result.Ignored = layout.ignored(id)
		return result, nil
	}
	return result, writeDurably(filepath.Join(layout.Directory, doneFile), []byte(id+"\n"))
}

// formats returns the format for the shards' directories, and that for the coordinator's. All of a new group have the same, because its first
// primary goes by its own. So after an interrupted run, perhaps of an older release, it is that of the existing directories. A
// directory that an interrupted run of another layout has left may have one that is too old for this layout.
func (l *Layout) formats(id string) (shards, coordinators uint32, err error) {
	for _, config := range l.nodes(id) {
		data := filepath.Join(l.Directory, NodeName(config.Group, config.Replica), dataDirectory)
		have, err := node.ReadIdentity(data)
		switch {
		case errors.Is(err, node.ErrNotFormatted):
		case err != nil:
			return 0, 0, fmt.Errorf("cluster: init: %w", err)
		case have.Format < l.formatMin():
			return 0, 0, fmt.Errorf("%w: %s was begun for one without splits or pins: remove it", ErrLayoutChanged, data)
		case config.Group == CoordinatorGroup:
			coordinators = cmp.Or(coordinators, have.Format)
		default:
			shards = cmp.Or(shards, have.Format)
		}
	}
	return cmp.Or(shards, newFormat), cmp.Or(coordinators, newCoordinatorFormat), nil
}

// ignored describes each setting of the layout that an existing node file does not have.
func (l *Layout) ignored(id string) (edits []string) {
	seen := map[string]bool{}
	for _, wanted := range l.nodes(id) {
		file := filepath.Join(l.Directory, NodeName(wanted.Group, wanted.Replica), NodeFile)
		existing, err := ReadNodeConfig(file)
		if err != nil {
			continue // it is reported as missing
		}
		have := existing.settings()
		for _, key := range settingKeys() {
			if want := wanted.settings()[key]; key != operator.SettingAdministrators && want != have[key] && !seen[key] {
				seen[key] = true
				edits = append(edits, fmt.Sprintf("%s is %s in the layout, but %s in %s; to change it, edit each node.toml and restart the nodes",
					key, want, have[key], file))
			}
		}
	}
	return edits
}

// standsIn reports whether a coordinator node exists that was set up from this layout.
func (l *Layout) standsIn(directory, id string) bool {
	return slices.ContainsFunc(l.nodes(id), func(config *NodeConfig) bool {
		stands, err := ReadNodeConfig(filepath.Join(directory, NodeName(config.Group, config.Replica), NodeFile))
		return config.Group == CoordinatorGroup && err == nil && stands.agrees(config)
	})
}

// agrees reports whether a node's file is what init would write, apart from the settings that an operator may
// change.
func (c *NodeConfig) agrees(written *NodeConfig) bool {
	want := *written
	want.Listen, want.Admin, want.Data, want.Peers, want.Audit = c.Listen, c.Admin, c.Data, c.Peers, c.Audit
	want.SessionsMax, want.Memory, want.History, want.Timeouts, want.TLS = c.SessionsMax, c.Memory, c.History, c.Timeouts, c.TLS
	return reflect.DeepEqual(c, &want)
}

func mintID(path string) (string, error) {
	text, err := readText(path)
	if err == nil {
		plainWords(&text)
		return text, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("cluster: init: %w", err)
	}
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", fmt.Errorf("cluster: init: %w", err)
	}
	return hex.EncodeToString(id[:]), writeDurably(path, []byte(hex.EncodeToString(id[:])+"\n"))
}

// nodes returns the configuration of every node, coordinators first.
func (l *Layout) nodes(id string) []*NodeConfig {
	var configs []*NodeConfig
	add := func(group uint32, backend string, members []Member) {
		for _, member := range members {
			config := &NodeConfig{
				Cluster: id, Group: group, Replica: member.Replica, Listen: member.Address, Data: dataDirectory, Placement: l.Placement,
				Backend: cmp.Or(backend, l.Backend), Durability: l.Durability, Leases: l.Leases, Log: l.Log, Members: members, Coordinators: l.Coordinator,
				SessionsMax: l.SessionsMax, Timeouts: l.Timeouts,
			}
			if l.TLS {
				config.TLS = &TLS{Directory: filepath.Join("..", nodesDirectory, directoryOf(member.Address)), Administrators: []string{FirstUser}}
			}
			if group == CoordinatorGroup {
				config.Shards = withoutBackends(l.Shards)
				config.Splits, config.Pins = slices.Sorted(slices.Values(l.Splits)), sortedPins(l.Pins)
			} else {
				config.Memory, config.History = l.Memory, l.History
			}
			configs = append(configs, config)
		}
	}
	add(CoordinatorGroup, l.CoordinatorBackend, l.Coordinator)
	for _, shard := range l.Shards {
		add(shard.ID, shard.Backend, shard.Replicas)
	}
	return configs
}

// withoutBackends removes the backends from the shards, because other groups do not need to know them.
func withoutBackends(shards []ShardLayout) []ShardLayout {
	shards = slices.Clone(shards)
	for i := range shards {
		shards[i].Backend = ""
	}
	return shards
}

func setUpNode(directory string, config *NodeConfig, format uint32, done bool) error {
	var text bytes.Buffer
	if err := toml.NewEncoder(&text).Encode(config); err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	file, data := filepath.Join(directory, NodeFile), filepath.Join(directory, dataDirectory)
	stands, err := ReadNodeConfig(file)
	switch {
	case err == nil && !stands.agrees(config):
		return layoutChanged(file, config)
	case err == nil:
		// The node's file is written last, so the data directory has existed before.
		return checkReplica(stands.Data, config)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case done:
		return fmt.Errorf("%w: %s is not there: %w", ErrLayoutChanged, file, err)
	}
	if err := formatReplica(data, config, format); err != nil {
		return err
	}
	return writeDurably(file, text.Bytes())
}

// layoutChanged returns the error for a node's file that differs from the layout. It says so if the group would get
// a different backend.
func layoutChanged(file string, config *NodeConfig) error {
	if stands, err := ReadNodeConfig(file); err == nil && stands.Backend != config.Backend {
		return fmt.Errorf("%w: %s has backend %s, and by this one it would have %s: a group keeps the backend it began with",
			ErrLayoutChanged, file, stands.Backend, config.Backend)
	}
	return fmt.Errorf("%w: %s differs from it", ErrLayoutChanged, file)
}

// checkReplica returns an error if a data directory is missing or belongs to another replica. A directory that is
// in use is fine.
func checkReplica(data string, config *NodeConfig) error {
	identity, err := config.identity()
	if err != nil {
		return err
	}
	directory, err := node.OpenDirectory(data, identity)
	switch {
	case errors.Is(err, node.ErrInUse):
		return nil
	case errors.Is(err, node.ErrNotFormatted):
		return fmt.Errorf("%w: %s; a replica that forgot its promises must not vote again under its old name: "+
			"put the directory itself back, never an old copy of it", ErrDataMissing, data)
	case err != nil:
		return fmt.Errorf("cluster: init: %w", err)
	}
	return directory.Close()
}

// formatReplica creates a replica's data directory: its identity, with a format, and then unstartedFile. It keeps what an
// interrupted run has already created.
func formatReplica(data string, config *NodeConfig, format uint32) error {
	identity, err := config.identity()
	if err != nil {
		return err
	}
	identity.Format = format
	if err := node.FormatDirectory(data, identity); err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	impl, err := backend.Lookup(config.Backend)
	if err != nil {
		return err
	}
	if err := checkHolder(impl, data); err != nil {
		return err
	}
	return markUnstarted(data, impl, config.Log)
}

// writeDurably creates a file's directory if necessary, and writes the file atomically.
func writeDurably(path string, text []byte) error {
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = fsutil.WriteFile(path, path+".new", text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cluster: init: %w", err)
	}
	return nil
}
