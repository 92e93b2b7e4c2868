package raft

import (
	"slices"
	"strconv"
	"strings"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// peer identifies one incarnation of a replica. Each incarnation is a separate server to hashicorp/raft, because it
// does not inherit the acknowledgements and votes of another.
type peer struct {
	id          replication.ReplicaID
	incarnation uint64
}

// server returns a peer's name for hashicorp/raft: its id, followed by its incarnation unless that is 0.
func (p peer) server() hraft.ServerID {
	name := strconv.FormatUint(uint64(p.id), 10)
	if p.incarnation > 0 {
		name += "." + strconv.FormatUint(p.incarnation, 10)
	}
	return hraft.ServerID(name)
}

// address returns the address that hashicorp/raft uses for a peer. The transport uses ids, and knows the real
// address.
func (p peer) address() hraft.ServerAddress { return hraft.ServerAddress(p.server()) }

// peerOf parses a server name; the id is 0 if the name is invalid.
func peerOf(name hraft.ServerID) peer {
	id, incarnation, later := strings.Cut(string(name), ".")
	number, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		return peer{}
	}
	p := peer{id: replication.ReplicaID(number)}
	if later {
		if p.incarnation, err = strconv.ParseUint(incarnation, 10, 64); err != nil {
			return peer{}
		}
	}
	return p
}

// replicaID returns the replica id in a server name; 0: the name is invalid.
func replicaID(name hraft.ServerID) replication.ReplicaID { return peerOf(name).id }

// bootstrap returns the configuration with which a group begins.
func bootstrap(members []replication.ReplicaID) hraft.Configuration {
	var configuration hraft.Configuration
	for _, id := range slices.Sorted(slices.Values(members)) {
		p := peer{id: id}
		configuration.Servers = append(configuration.Servers, hraft.Server{Suffrage: hraft.Voter, ID: p.server(), Address: p.address()})
	}
	return configuration
}

// voters returns the voting servers.
func voters(configuration hraft.Configuration) []hraft.ServerID {
	var ids []hraft.ServerID
	for _, server := range configuration.Servers {
		if server.Suffrage == hraft.Voter {
			ids = append(ids, server.ID)
		}
	}
	return ids
}
