package backends

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// backend is a replication implementation under test.
type backend struct {
	name string
	// wire is the backend's name in handshakes.
	wire string
	// create prepares the directory for a replica's first start.
	create func(o openOptions) error
	open   func(o openOptions) (Subject, error)
}

// openOptions are the arguments for opening a replica.
type openOptions struct {
	self      replication.ReplicaID
	members   []replication.ReplicaID
	group     *transport.Group
	directory string
	terms     Terms
	machine   replication.StateMachine
	logger    *slog.Logger
}

// registry returns the backends of this module.
func registry() []backend { return []backend{raftBoltDB(), raftWAL(), viewstampedWAL()} }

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
