package backends

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// The durability modes. For every backend, an acknowledged operation is on the disks (Sync) or in the memory (Memory)
// of a majority.
const (
	Sync   = "sync"
	Memory = "memory"
)

// backend is a replication implementation under test.
type backend struct {
	name string
	// wire is the backend's name in handshakes.
	wire string
	// wal is set if the log is in segments, not in bbolt. Ratios are computed only between equal kinds of log.
	wal          bool
	durabilities []string
	// leaderless is set if there is no primary and no log. The backend's subject is then a leaderlessSubject.
	leaderless bool
	// create prepares the directory for a replica's first start.
	create func(o openOptions) error
	open   func(o openOptions) (Subject, error)
}

// runs reports whether the backend supports a scenario.
func (b backend) runs(scenario string) bool { return !b.leaderless || scenario != Catchup }

// openOptions are the arguments for opening a replica.
type openOptions struct {
	self       replication.ReplicaID
	members    []replication.ReplicaID
	primary    replication.ReplicaID // of the first view; 0: any
	group      *transport.Group
	directory  string
	durability string
	terms      Terms
	machine    replication.StateMachine
	logger     *slog.Logger
}

// registry returns all backends, in the order in which they are shown.
func registry() []backend {
	return []backend{viewstamped(), raftBoltDB(), viewstampedWAL(), raftWAL(), quorumRegister()}
}

func find(known []backend, name string) (backend, bool) {
	at := slices.IndexFunc(known, func(b backend) bool { return b.name == name })
	if at < 0 {
		return backend{}, false
	}
	return known[at], true
}

func namesOf(known []backend) string {
	names := make([]string, len(known))
	for i, b := range known {
		names[i] = b.name
	}
	return strings.Join(names, ", ")
}
