package server

import (
	"errors"
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// The names of the backends in configuration files. A group cannot change its backend.
const (
	// BackendVR is Viewstamped Replication, the default: package replication/vr.
	BackendVR = "vr"
	// BackendRaft is hashicorp/raft: package replication/raft.
	BackendRaft = "raft"
)

// ErrBackend means that a data directory was created for a different backend than the one in its node's file.
var ErrBackend = errors.New("cluster: the data directory is another backend's")

// backend is a replication backend. All backend-specific code of this package is in its implementations.
type backend interface {
	// name returns the backend's name in configuration files.
	name() string
	// handshake returns the backend's name in the handshake between nodes. Replicas of one group with different
	// backends do not communicate.
	handshake() string
	// refuse returns an error, with advice, if the backend does not support a group's configuration.
	refuse(group *groupConfig) error
	// log returns the log format for a new replica's file, given the format that the members report.
	log(reported string) string
	// newLog returns the log format of a new group, if its layout does not say it.
	newLog() string
	// holds reports whether a data directory was created for this backend.
	holds(data string) (bool, error)
	// create creates a replica's empty storage. It keeps what an interrupted run has already created.
	create(config *NodeConfig) error
	// open opens the storage that create made.
	open(config *NodeConfig) (openedStorage, error)
	// forces reports whether a group can be restarted from the data of a minority; see Forcing.
	forces() bool
}

// openedStorage is the open storage of a replica.
type openedStorage interface {
	// replica opens the replica, which must be closed before the storage.
	replica(o *opening) (replication.Replicator, error)
	// Close closes the storage.
	Close() error
}

// opening holds the arguments for opening a replica.
type opening struct {
	config   *NodeConfig
	identity node.Identity
	via      *transport.Group
	machine  replication.StateMachine // nil for a witness
	options  NodeOptions
}

// members are the initial members of the group, or those that a joining replica contacts.
func (o *opening) members() []replication.ReplicaID {
	members := make([]replication.ReplicaID, len(o.config.Members))
	for i, member := range o.config.Members {
		members[i] = replication.ReplicaID(member.Replica)
	}
	return members
}

func backends() []backend { return []backend{vrBackend{}, raftBackend{}} }

// backendOf returns the backend with the given name; "" means Viewstamped Replication.
func backendOf(name string) (backend, error) {
	if name == "" {
		name = BackendVR
	}
	var known []string
	for _, b := range backends() {
		if b.name() == name {
			return b, nil
		}
		known = append(known, b.name())
	}
	return nil, fmt.Errorf("%w: backend is %q, there are %s", ErrConfig, name, strings.Join(known, " and "))
}

// CheckBackend returns an error if there is no backend with this name; "" stands for the default.
func CheckBackend(name string) error {
	_, err := backendOf(name)
	return err
}

// checkHolder returns an error if a data directory was created for another backend.
func checkHolder(own backend, data string) error {
	intended, _, err := readUnstarted(data)
	if err != nil {
		return err
	}
	for _, other := range backends() {
		if other.name() == own.name() {
			continue
		}
		switch holds, err := other.holds(data); {
		case err != nil:
			return fmt.Errorf("cluster: %w", err)
		case holds, intended == other.name():
			return fmt.Errorf("%w: %s was made for backend %s, and this node's file says %s: a group keeps the backend it began with, so set "+
				"backend = %q there again; for a group with another, set up a new cluster and copy what is stored", ErrBackend, data, other.name(), own.name(), other.name())
		}
	}
	return nil
}
