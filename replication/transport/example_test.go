package transport_test

import (
	"fmt"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/replication/transport"
)

// identity makes a directory with the certificate of a node, as these commands do:
//
//	viewline cert authority --cluster 01000000000000000000000000000000 --out ca
//	viewline cert node 127.0.0.1:7001 --authority ca --out node1
func identity(authority *certs.Authority, address string) (directory string, err error) {
	if directory, err = os.MkdirTemp("", "example-"); err != nil {
		return "", err
	}
	return directory, authority.Issue(directory, certs.Names{Cluster: authority.Cluster, Addresses: []string{address}}, false)
}

// Two nodes with mutual TLS. Each accepts the other's frames only for the replicas at the address in its certificate.
func Example_tls() {
	authority, err := certs.NewAuthority("01000000000000000000000000000000")
	if err != nil {
		panic(err)
	}
	addresses, groups := map[uint32]string{}, map[uint32]*transport.Group{}
	for id := uint32(1); id <= 2; id++ {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		addresses[id] = listener.Addr().String()
		directory, err := identity(authority, addresses[id])
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(directory) }()
		options := transport.Options{Cluster: [16]byte{1}, Address: addresses[id], Identity: directory}
		node, err := transport.New(options)
		if err != nil {
			panic(err)
		}
		server := grpc.NewServer(options.ServerOptions()...) // with the credentials
		node.RegisterServer(server)
		go func() { _ = server.Serve(listener) }() // until Stop
		defer server.Stop()
		defer func() { _ = node.Close() }()
		if groups[id], err = node.Group(transport.Local{Group: 1, Replica: id}, nil); err != nil {
			panic(err)
		}
	}
	groups[1].Reach(addresses)
	groups[2].Reach(addresses)

	arrived := make(chan string, 1)
	groups[2].Receive(func(from uint32, payload []byte) {
		select {
		case arrived <- fmt.Sprintf("%s from replica %d", payload, from):
		default: // the first one is enough
		}
	})
	for again := time.Tick(10 * time.Millisecond); ; <-again { // a message may be lost
		groups[1].Send(2, []byte("hello"))
		select {
		case text := <-arrived:
			fmt.Println(text)
			return
		default:
		}
	}
	// Output: hello from replica 1
}
