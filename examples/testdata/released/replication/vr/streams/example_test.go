package streams_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/streams"
)

// tally is a state machine that counts the bytes of its operations.
type tally struct{ sum uint64 }

func (t *tally) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	results := make([][]byte, len(operations))
	for i, operation := range operations {
		t.sum += uint64(len(operation))
		results[i] = fmt.Append(nil, t.sum)
	}
	return results
}

func (t *tally) Snapshot() (replication.Snapshot, error) { return captured(t.sum), nil }

func (t *tally) Restore(from io.Reader) error { return binary.Read(from, binary.BigEndian, &t.sum) }

type captured uint64

func (c captured) WriteTo(w io.Writer) (int64, error) {
	return 8, binary.Write(w, binary.BigEndian, uint64(c))
}

func (captured) Release() {}

// process holds the resources of one replica. In production each runs on its own machine, and connections use TLS
// (transport.Options.Dial, and the server's credentials).
type process struct {
	node    *transport.Transport
	server  *grpc.Server
	replica *vr.Replica
}

// start opens a replica in a new directory. Call storage.Create only before a replica's first start.
func start(id uint32, listener net.Listener, addresses map[uint32]string, directory string) (*process, error) {
	options := transport.Options{Cluster: [16]byte{1}, Address: addresses[id]}
	node, err := transport.New(options)
	if err != nil {
		return nil, err
	}
	server := grpc.NewServer(options.ServerOptions()...) // accepts the transport's largest messages
	node.RegisterServer(server)
	go func() { _ = server.Serve(listener) }()
	group, err := node.Group(transport.Local{Group: 1, Replica: id}, addresses)
	if err != nil {
		return nil, err
	}
	if err := storage.Create(directory); err != nil {
		return nil, err
	}
	disk, err := storage.Open(directory, storage.Options{})
	if err != nil {
		return nil, err
	}
	replica, err := vr.Open(vr.Options{
		Self: replication.ReplicaID(id), Members: []replication.ReplicaID{1, 2, 3},
		Transport: streams.Of(group), Storage: disk, StateMachine: &tally{},
	})
	return &process{node, server, replica}, err
}

func (p *process) stop() error {
	err := errors.Join(p.replica.Close(), p.node.Close())
	p.server.Stop()
	return err
}

// Three replicas with directories, over gRPC.
func ExampleOf() {
	addresses, listeners := map[uint32]string{}, map[uint32]net.Listener{}
	for id := uint32(1); id <= 3; id++ {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		addresses[id], listeners[id] = listener.Addr().String(), listener
	}
	type leadership struct {
		replica *vr.Replica
		view    replication.ViewNumber
	}
	leads := make(chan leadership, 100)
	for id := uint32(1); id <= 3; id++ {
		directory, err := os.MkdirTemp("", "tally")
		if err != nil {
			panic(err)
		}
		defer func() { _ = os.RemoveAll(directory) }()
		p, err := start(id, listeners[id], addresses, directory)
		if err != nil {
			panic(err)
		}
		defer func() { _ = p.stop() }()
		go func() {
			for event := range p.replica.Events() {
				if event.Leading {
					leads <- leadership{p.replica, event.View}
				}
			}
		}()
	}
	for primary := range leads {
		result := replication.Propose(context.Background(), primary.replica, primary.view, []byte("hello"))
		if replication.DidNotHappen(result.Err) {
			continue // the primary has changed
		}
		fmt.Println(string(result.Value), result.Err)
		break
	}
	// Output: 5 <nil>
}
