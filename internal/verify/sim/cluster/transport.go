package cluster

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var (
	_ vr.Transport   = (*transport)(nil)
	_ vr.AheadSender = (*transport)(nil)
)

var errNoResponse = errors.New("cluster: no response")

// transport carries the messages of one replica's process, as datagrams.
type transport struct {
	node    *node
	process *virtual.Process
	deliver func(from core.ReplicaID, payload []byte)
	open    vr.OpenFunc
}

// Send implements vr.Transport.
func (t *transport) Send(to core.ReplicaID, payload []byte) {
	if t.process.Dead() {
		return
	}
	peer, from := t.node.group.node(uint32(to)), core.ReplicaID(t.node.id)
	if peer == nil {
		return
	}
	if gate := t.node.cluster.gate; gate != nil {
		gate.send(t.node, peer, payload)
		return
	}
	t.process.Post(peer.machine, func() {
		if p := peer.transport; p != nil && p.deliver != nil && !p.process.Dead() {
			p.deliver(from, payload)
		}
	})
}

// SendAhead implements vr.AheadSender.
func (t *transport) SendAhead(to core.ReplicaID, payload []byte) { t.Send(to, payload) }

// Reach implements vr.Transport.
func (t *transport) Reach([]core.Member) {}

// Receive implements vr.Transport.
func (t *transport) Receive(deliver func(core.ReplicaID, []byte)) { t.deliver = deliver }

// ServeCheckpoints implements vr.Transport.
func (t *transport) ServeCheckpoints(open vr.OpenFunc) { t.open = open }

// FetchCheckpoint implements vr.Transport.
func (t *transport) FetchCheckpoint(ctx context.Context, from core.ReplicaID, request replication.CheckpointRequest) (
	[]byte, replication.ChunkReader, error,
) {
	t.node.cluster.covered[EventFetch]++
	peer, self := t.node.group.node(uint32(from)), core.ReplicaID(t.node.id)
	if peer == nil {
		return nil, nil, errNoResponse
	}
	type answer struct {
		header []byte
		chunks replication.ChunkReader
		err    error
	}
	a, err := remoteCall(ctx, t.process, peer.machine, func() (a answer) {
		if p := peer.transport; p == nil || p.open == nil {
			a.err = errNoResponse
		} else {
			a.header, a.chunks, a.err = p.open(self, request)
		}
		return a
	})
	if err = errors.Join(err, a.err); err != nil {
		return nil, nil, err
	}
	return a.header, &chunks{ctx: ctx, process: t.process, peer: peer.machine, from: a.chunks}, nil
}

// remoteCall calls a function on another machine and returns its result.
func remoteCall[T any](ctx context.Context, p *virtual.Process, peer *virtual.Machine, do func() T) (result T, err error) {
	answered := false
	p.Post(peer, func() {
		answer := do()
		if there := peer.Process(); there != nil {
			there.Post(p.Machine(), func() { result, answered = answer, true })
		}
	})
	p.Block(func() bool { return answered || ctx.Err() != nil })
	if !answered {
		var none T
		return none, errors.Join(errNoResponse, ctxerr.Cause(ctx))
	}
	return result, nil
}

// chunks reads the checkpoint of another machine.
type chunks struct {
	ctx     context.Context
	process *virtual.Process
	peer    *virtual.Machine
	from    replication.ChunkReader
}

// Next implements replication.ChunkReader.
func (c *chunks) Next() (replication.Chunk, error) {
	type answer struct {
		chunk replication.Chunk
		err   error
	}
	a, err := remoteCall(c.ctx, c.process, c.peer, func() (a answer) {
		a.chunk, a.err = c.from.Next()
		a.chunk.Data = slices.Clone(a.chunk.Data)
		return a
	})
	if err != nil {
		return replication.Chunk{}, err
	}
	if a.err == io.EOF { //nolint:errorlint // it must be returned unchanged
		return replication.Chunk{}, io.EOF
	}
	return a.chunk, a.err
}

// Close implements replication.ChunkReader.
func (c *chunks) Close() error {
	c.process.Post(c.peer, func() { _ = c.from.Close() })
	return nil
}
