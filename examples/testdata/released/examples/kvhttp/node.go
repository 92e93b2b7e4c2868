package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions"
	"github.com/viewline/viewline/replication/transport"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
	"github.com/viewline/viewline/replication/vr/streams"
)

// cluster distinguishes these replicas from those of another program at the same addresses.
const cluster = "viewline's kvhttp"

// nodeOptions describe one node of the service.
type nodeOptions struct {
	self replication.ReplicaID
	// directory contains a log that was created with storage.Create.
	directory string
	// peers are the addresses of the replicas for each other, and urls those for clients.
	peers, urls map[replication.ReplicaID]string
	// peerListener and httpListener listen at this node's own addresses. The node closes them.
	peerListener, httpListener net.Listener
	// pass is transport.Options.Pass, for tests.
	pass func(group, from, to uint32) bool
}

// node is one replica with its connections.
type node struct {
	options   nodeOptions
	store     *store
	replica   *vr.Replica
	client    *sessions.Client                  // for requests without a session of their own
	lastEvent atomic.Pointer[replication.Event] // the replica's last event, which has its role in the group

	streams *transport.Transport
	group   *transport.Group
	grpc    *grpc.Server
	http    *http.Server
	running sync.WaitGroup
}

// openNode starts a node on its listeners. If it fails, it closes them.
func openNode(options nodeOptions) (_ *node, err error) {
	n := &node{options: options, store: newStore()}
	n.lastEvent.Store(&replication.Event{})
	n.grpc = grpc.NewServer(transport.Options{}.ServerOptions()...)
	n.http = &http.Server{Handler: n.handler(), ReadHeaderTimeout: 5 * time.Second}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close(), options.peerListener.Close(), options.httpListener.Close())
		}
	}()
	if n.client, err = sessions.NewClient(n.proposeLocal, sessions.ClientOptions{}); err != nil {
		return nil, err
	}
	if err = n.connect(); err != nil {
		return nil, err
	}
	if n.replica, err = n.open(); err != nil {
		return nil, err
	}
	n.running.Go(func() {
		for event := range n.replica.Events() {
			n.lastEvent.Store(&event)
		}
	})
	n.running.Go(func() { _ = n.grpc.Serve(options.peerListener) }) // until Stop
	n.running.Go(func() { _ = n.http.Serve(options.httpListener) }) // until Close
	return n, nil
}

// connect joins the transport.
func (n *node) connect() (err error) {
	options := transport.Options{
		Address: n.options.peers[n.options.self],
		// This example uses plaintext. In other programs, pass transport credentials here and to the server.
		Dial: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
		Pass: n.options.pass,
	}
	copy(options.Cluster[:], cluster)
	if n.streams, err = transport.New(options); err != nil {
		return err
	}
	n.streams.RegisterServer(n.grpc)
	addresses := map[uint32]string{}
	for id, address := range n.options.peers {
		addresses[uint32(id)] = address
	}
	n.group, err = n.streams.Group(transport.Local{Group: 1, Replica: uint32(n.options.self)}, addresses)
	return err
}

// open opens the replica. Its state machine is the store, wrapped in the table of client sessions.
func (n *node) open() (*vr.Replica, error) {
	machine, err := sessions.New(n.store, sessions.Options{})
	if err != nil {
		return nil, err
	}
	disk, err := storage.Open(n.options.directory, storage.Options{})
	if err != nil {
		return nil, err
	}
	options := vr.Options{Group: 1, Self: n.options.self, Transport: streams.Of(n.group), Storage: disk, StateMachine: machine}
	for id := range n.options.peers {
		options.Members = append(options.Members, id)
	}
	replica, err := vr.Open(options)
	if err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	return replica, nil
}

// propose makes one attempt, in the view in which this replica was last the primary.
func (n *node) propose(ctx context.Context, operation []byte) replication.Result {
	return replication.Propose(ctx, n.replica, n.lastEvent.Load().View, operation)
}

// redirectError replaces a NotPrimaryError so that sessions.Client does not retry. The HTTP client is redirected to the
// primary instead.
type redirectError struct{ primary replication.ReplicaID }

func (redirectError) Error() string { return "kvhttp: another replica is the primary" }

// proposeLocal is the sessions.Proposer of this server's own session.
func (n *node) proposeLocal(ctx context.Context, operation []byte) replication.Result {
	result := n.propose(ctx, operation)
	var notPrimary *replication.NotPrimaryError
	if errors.As(result.Err, &notPrimary) {
		result.Err = redirectError{notPrimary.Primary}
	}
	return result
}

// close stops everything that openNode has started.
func (n *node) close() error {
	errs := []error{n.http.Close()}
	if n.replica != nil {
		errs = append(errs, n.replica.Close())
	}
	if n.group != nil {
		n.group.Close()
	}
	if n.streams != nil {
		errs = append(errs, n.streams.Close())
	}
	n.grpc.Stop()
	n.running.Wait()
	return errors.Join(errs...)
}
