package config

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/groupname"
)

// Ports for local clusters come from a range that no operating system uses for outgoing connections, so that the port of a
// stopped node is still free when the node restarts.
const (
	localPortMin = 10_000
	localPortMax = 32_000
	// portReservation is how long other local clusters avoid a port, whether or not a node listens on it.
	portReservation = 5 * time.Minute
	// portAttemptsMax limits how many occupied ports are skipped for each port that is needed.
	portAttemptsMax = 200
)

// Listener is the part of a test network that allocates ports.
type Listener interface {
	// Listen listens on HOST:PORT. Port 0 selects a free port.
	Listen(address string) (net.Listener, error)
}

// LocalLayout returns the layout of a cluster on free loopback ports. Other local clusters avoid them for five minutes.
func LocalLayout(directory string, coordinators, shards, replicas int) (layout *Layout, err error) {
	return LayoutOn(nil, directory, coordinators, shards, replicas)
}

// LayoutOn is LocalLayout on a network. A nil network is TCP.
func LayoutOn(network Listener, directory string, coordinators, shards, replicas int) (layout *Layout, err error) {
	// Validate would be too late, because each port stays reserved.
	err = cmp.Or(checkShardCount(shards),
		checkReplicaCount(groupname.Label(CoordinatorGroup), coordinators), checkReplicaCount("each shard", replicas))
	if err != nil {
		return nil, err
	}
	var held []net.Listener
	defer func() {
		for _, listener := range held {
			err = errors.Join(err, listener.Close())
		}
	}()
	members := func(count int) ([]Member, error) {
		result := make([]Member, count)
		for i := range result {
			listener, err := listenLocally(network)
			if err != nil {
				return nil, err
			}
			held = append(held, listener)
			result[i] = Member{Replica: uint32(i + 1), Address: listener.Addr().String()}
		}
		return result, nil
	}
	layout = &Layout{Directory: directory}
	SetDefaults(layout)
	if layout.Coordinator, err = members(coordinators); err != nil {
		return nil, err
	}
	for id := range shards {
		shard := ShardLayout{ID: uint32(id + 1)}
		if shard.Replicas, err = members(replicas); err != nil {
			return nil, err
		}
		layout.Shards = append(layout.Shards, shard)
	}
	return layout, layout.Validate()
}

// FreeAddress returns a free loopback address for another node of a local cluster. It is chosen as in LocalLayout.
func FreeAddress() (string, error) { return FreeAddressOn(nil) }

// FreeAddressOn is FreeAddress on a network. A nil network is TCP.
func FreeAddressOn(network Listener) (string, error) {
	listener, err := listenLocally(network)
	if err != nil {
		return "", err
	}
	if err := listener.Close(); err != nil {
		return "", fmt.Errorf("cluster: %w", err)
	}
	return listener.Addr().String(), nil
}

func listenLocally(network Listener) (net.Listener, error) {
	if network != nil {
		return network.Listen("127.0.0.1:0")
	}
	var last error
	for range portAttemptsMax {
		address := fmt.Sprintf("127.0.0.1:%d", localPortMin+rand.IntN(localPortMax-localPortMin))
		// The UDP port with the same number serves as a lock among all processes that allocate ports here. It does not affect
		// the node's TCP listener, and the OS releases it when this process exits.
		lock, err := net.ListenPacket("udp", address)
		if err != nil {
			last = err
			continue
		}
		listener, err := net.Listen("tcp", address)
		if err == nil {
			time.AfterFunc(portReservation, func() { _ = lock.Close() })
			return listener, nil
		}
		last = errors.Join(err, lock.Close())
	}
	return nil, fmt.Errorf("cluster: no free port: %w", last)
}

// Group is a replica group: its ID (0 for the coordinator) and its Members, ascending.
type Group = operator.Group

// GroupMember is a replica of a Group, with the Address of its node.
type GroupMember = operator.Member
