package provision

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/roster"
)

const (
	// recordFile holds the Record of a node whose replicas the coordinator assigns.
	recordFile   = "NODE"
	recordFormat = 1
)

// Record is the identity of a node, and the list of replicas that it has created.
type Record struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Address is where the coordinator has last registered the node, if that is known.
	Address string `json:"address,omitempty"`
	// History tells this directory from one that a move has left behind. Older releases drop it.
	History roster.AddressHistory `json:"history,omitzero"`
	// Joined is set once the node has run with --join, which it then requires.
	Joined bool `json:"joined"`
	// Formed is set once the node knows that the cluster serves clients.
	Formed bool `json:"formed"`
	// Adopted is set if viewline init created the directory.
	Adopted bool `json:"adopted"`
	// TLS is set once the node has run with TLS, which it then requires.
	TLS bool `json:"tls,omitempty"`
	// Replicas has the last replica of each group, ascending by group. A replica is recorded before it is first opened, and
	// no replica with that id or a lower one is created afterwards.
	Replicas []RecordedReplica `json:"replicas"`
}

// RecordedReplica is a replica that a node has created.
type RecordedReplica struct {
	Group       uint32 `json:"group"`
	Replica     uint32 `json:"replica"`
	Incarnation uint64 `json:"incarnation"`
	// Deleted is set before the deletion of its directory begins, or afterwards if the disk is full.
	Deleted bool `json:"deleted"`
}

// Directory returns the replica's directory within that of its node.
func (r RecordedReplica) Directory(parent string) string {
	return filepath.Join(parent, config.NodeName(r.Group, r.Replica))
}

// NewRecord returns the record of a node with a new id, and with existing replicas.
func NewRecord(cluster string, configs []*config.NodeConfig) *Record {
	r := &Record{Format: recordFormat, Cluster: cluster, Node: roster.NodeID(RandomID()).String(), Replicas: []RecordedReplica{}}
	for _, cfg := range configs {
		r = r.With(RecordedReplica{Group: cfg.Group, Replica: cfg.Replica, Incarnation: max(cfg.Incarnation, 1)})
	}
	return r
}

// RandomID returns a random number other than 0.
func RandomID() uint64 {
	var id [8]byte
	_, _ = rand.Read(id[:]) // it never fails
	return max(binary.BigEndian.Uint64(id[:]), 1)
}

// ID returns the node's id, or 0 if it is malformed.
func (r *Record) ID() roster.NodeID {
	id, err := strconv.ParseUint(r.Node, 16, 64)
	if err != nil {
		return 0
	}
	return roster.NodeID(id)
}

// With returns a copy in which a replica is the last one of its group.
func (r *Record) With(replica RecordedReplica) *Record {
	next := *r
	next.Replicas = append(slices.DeleteFunc(slices.Clone(r.Replicas), func(other RecordedReplica) bool { return other.Group == replica.Group }), replica)
	slices.SortFunc(next.Replicas, func(a, b RecordedReplica) int { return cmp.Compare(a.Group, b.Group) })
	return &next
}

// Write durably replaces the record in a directory.
func (r *Record) Write(directory string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	return datadir.WriteFile(filepath.Join(directory, recordFile), append(text, '\n'))
}

// HasRecord reports whether a directory has a record, or may have one.
func HasRecord(directory string) bool { return datadir.Exists(directory, recordFile) }

// ReadRecord returns the record in a directory, or nil if there is none. An error about its content is a config.ErrConfig.
func ReadRecord(directory string) (*Record, error) {
	path := filepath.Join(directory, recordFile)
	text, err := config.ReadText(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is none
	} else if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	r := &Record{}
	if err = json.Unmarshal([]byte(text), r); err == nil {
		err = r.validate()
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", config.ErrConfig, path, err)
	}
	return r, nil
}

func (r *Record) validate() error {
	if r.Format != recordFormat {
		return fmt.Errorf("format %d, but this release supports only %d", r.Format, recordFormat)
	}
	if _, err := (&config.NodeConfig{Cluster: r.Cluster}).ClusterID(); err != nil || r.ID() == 0 {
		return errors.New("the id of the cluster or of the node is malformed")
	}
	for i, replica := range r.Replicas {
		if replica.Replica == 0 || replica.Incarnation == 0 || i > 0 && replica.Group <= r.Replicas[i-1].Group {
			return fmt.Errorf("the replica of group %d is malformed or out of order", replica.Group)
		}
	}
	return nil
}
