package register_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register"
	"github.com/viewline/viewline/replication/transport"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// start starts one member of a new group of three. In production, each runs on its own machine, with TLS
// (transport.Options.Identity).
func start(id uint32, listener net.Listener, addresses map[uint32]string, directory string) (member *register.Member, stop func()) {
	options := transport.Options{Cluster: [16]byte{1}, Address: addresses[id]}
	node, err := transport.New(options)
	check(err)
	server := grpc.NewServer(options.ServerOptions()...)
	node.RegisterServer(server)
	group, err := node.Group(transport.Local{Group: 1, Replica: id, Backend: register.Backend}, addresses)
	check(err)
	go func() { _ = server.Serve(listener) }()

	self, members := replication.ReplicaID(id), []replication.ReplicaID{1, 2, 3}
	check(register.Create(directory, self, members)) // only before the first start
	member, err = register.Open(register.Options{Directory: directory, Self: self, Members: members, Group: group})
	check(err)
	return member, func() {
		check(errors.Join(member.Close(), node.Close()))
		server.Stop()
	}
}

// Three members over gRPC. A write is retried after its member has failed, and takes effect only once.
func Example() {
	ctx := context.Background()
	directory, err := os.MkdirTemp("", "register")
	check(err)
	defer func() { _ = os.RemoveAll(directory) }()
	addresses, listeners, members := map[uint32]string{}, map[uint32]net.Listener{}, map[uint32]*register.Member{}
	for id := uint32(1); id <= 3; id++ {
		listeners[id], err = net.Listen("tcp", "127.0.0.1:0")
		check(err)
		addresses[id] = listeners[id].Addr().String()
	}
	for id, listener := range listeners {
		member, stop := start(id, listener, addresses, filepath.Join(directory, fmt.Sprint(id)))
		defer stop()
		members[id] = member
	}

	write, err := members[1].Prepare(ctx, "color", []byte("red"))
	check(err)
	check(members[1].Close())
	var unknown *register.UnknownOutcomeError
	if err := members[1].Store(ctx, write); errors.As(err, &unknown) { // Put returns the same error
		check(members[2].Store(ctx, unknown.Write))
	}
	value, err := members[3].Get(ctx, "color")
	fmt.Println(string(value), err)

	check(members[3].Put(ctx, "color", []byte("blue")))
	check(members[2].Store(ctx, write)) // a late duplicate has no effect
	value, err = members[2].Get(ctx, "color")
	fmt.Println(string(value), err)
	// Output:
	// red <nil>
	// blue <nil>
}
