package rpc

import (
	"context"
	"fmt"
	"math"

	"github.com/viewline/viewline/internal/node/openfiles"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// connectionBytes is the memory of an idle connection without its read buffer, mostly the stacks of its goroutines.
	// A client has one for its stream, and one for the map. Clients may use 1/clientShare of the node's memory.
	connectionBytes = 48 << 10
	clientShare     = 4
	// A node with less than smallMemory has small read buffers. Large ones save system calls in bulk transfers.
	smallMemory                      = 4 << 30
	smallReadBuffer, largeReadBuffer = 16 << 10, 64 << 10
	// spareMapWatches lets commands fetch the map from a node that accepts no more clients.
	spareMapWatches = 32
	// spareConnections are for other nodes, commands, and clients that are being refused. A connection beyond them is
	// closed without an explanation.
	spareConnections = 512
)

// readBufferBytes returns the size of each connection's read buffer.
func (o *Options) readBufferBytes() int {
	if o.Memory > 0 && o.Memory < smallMemory {
		return smallReadBuffer
	}
	return largeReadBuffer
}

// clientsForMemory returns the number of clients that fit the node's memory.
func (srv *StreamServer) clientsForMemory() int {
	const unlimited = math.MaxInt32 / 4
	if memory := srv.memory.Load(); memory > 0 {
		clientBytes := 2 * int64(connectionBytes+srv.options.readBufferBytes())
		return int(min(max(memory/clientShare/clientBytes, 1), unlimited))
	}
	return unlimited
}

// clientsMax returns the limit of the clients' streams.
func (srv *StreamServer) clientsMax() int {
	return min(srv.options.SessionsMax, srv.clientsForMemory())
}

// connectionsForMemory returns the number of connections that fit the node's memory.
func (srv *StreamServer) connectionsForMemory() int {
	return 2*srv.clientsForMemory() + spareConnections
}

// memoryLimitError rejects a client for lack of memory.
func (srv *StreamServer) memoryLimitError() error {
	clients := srv.clientsForMemory()
	message := fmt.Sprintf("this node has reached its limit of %d clients, which follows from its memory of %d MiB; "+
		"share clerks, or give it more memory", clients, srv.memory.Load()>>20)
	return clientLimitError(message, "sessions", clients)
}

// admitStream refuses a client's session or map watch on the last connections of the budget. Clients keep those
// streams open, so they would lock the other nodes out. It also refuses a map watch beyond the node's memory;
// openStream does that for a session. The caller must call release when an admitted stream ends.
func (n *Node) admitStream(ctx context.Context, who *caller, method string) (release func(), err error) {
	isMapWatch := method == pb.MapService_WatchMap_FullMethodName
	if !isMapWatch && method != pb.SessionService_Session_FullMethodName || fromNode(ctx, who) {
		return func() {}, nil
	}
	if files := n.options.Files; files != nil && files.Exceeded(openfiles.Clients) {
		n.counters.streamsRejected.Add(1)
		message := fmt.Sprintf("this node's limit of %d open files (ulimit -n) allows no more clients", files.Limit())
		return nil, clientLimitError(message, "connections", files.Connections(openfiles.Clients))
	}
	if !isMapWatch {
		return func() {}, nil
	}
	release = func() { n.mapWatches.Add(-1) }
	if n.mapWatches.Add(1) > int64(n.clientsForMemory()+spareMapWatches) {
		release()
		n.counters.streamsRejected.Add(1)
		return nil, n.memoryLimitError()
	}
	return release, nil
}
