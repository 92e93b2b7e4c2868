package raft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/throttle"
)

// chunkBytes is the size of the chunks of a snapshot.
const chunkBytes = 256 << 10

// restoreTimeout is how long a follower may take to restore a fetched snapshot without reporting that it is busy.
const restoreTimeout = time.Minute

const (
	// fetchDutyPercent is the share of time in which a follower stores a snapshot. It equals VR's default.
	fetchDutyPercent = 20
	// pausesPerTimeout bounds a pause of the throttle. The leader sees progress only when flow control admits several
	// chunks, and a transfer that times out starts over.
	pausesPerTimeout = 64
)

// offer is a snapshot that a follower was told to fetch. It is identified by the number of the InstallSnapshot call,
// and can be fetched only once.
type offer struct {
	to         peer
	data       io.Reader
	progressed chan struct{} // signaled when the offer is opened or read

	mu       sync.Mutex // guards the fields below
	opened   bool
	complete bool // data was read to its end
	closed   bool // the library owns data again
}

// InstallSnapshot makes a replica fetch and restore a snapshot.
func (rpcs *rpc) InstallSnapshot(id hraft.ServerID, _ hraft.ServerAddress, r *hraft.InstallSnapshotRequest, response *hraft.InstallSnapshotResponse, data io.Reader) error {
	o := &offer{to: peerOf(id), data: data, progressed: make(chan struct{}, 1)}
	rpcs.mu.Lock()
	rpcs.last++
	number := rpcs.last
	c := &call{number: number, to: o.to, kind: pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT, response: make(chan *pb.RaftMessage, 1)}
	c.runID = rpcs.peerRunIDs[c.to]
	rpcs.calls[number], rpcs.offers[number] = c, o
	rpcs.mu.Unlock()
	defer func() {
		rpcs.end(c)
		rpcs.mu.Lock()
		delete(rpcs.offers, number)
		rpcs.mu.Unlock()
		o.close()
	}()
	rpcs.counters.serves.Add(1)
	rpcs.onSnapshot(id, r.Term, r.LastLogIndex)
	err := rpcs.send(o.to, &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT, Call: number, Term: r.Term, Index: r.LastLogIndex, IndexTerm: r.LastLogTerm,
		Configuration: r.Configuration, ConfigurationIndex: r.ConfigurationIndex, Size: uint64(r.Size),
	})
	if err != nil {
		return err
	}
	m, err := rpcs.awaitInstalled(c, o)
	if err != nil {
		o.close()
		if snapshot, is := data.(io.Closer); is { // otherwise its files would take space for as long as the wait lasts
			_ = snapshot.Close() // it was only read
		}
		rpcs.awaitSpace(o.to, r.Term, func() bool { return false })
		return err
	}
	if m.GetAgree() {
		rpcs.peers.recordMatch(id, r.Term, r.LastLogIndex)
	}
	*response = hraft.InstallSnapshotResponse{RPCHeader: header(o.to), Term: m.GetTerm(), Success: m.GetAgree()}
	return nil
}

// awaitInstalled waits for the response. It times out if the fetch does not start or stops making progress.
func (rpcs *rpc) awaitInstalled(c *call, o *offer) (*pb.RaftMessage, error) {
	deadline := time.NewTimer(rpcs.options.RequestTimeout)
	defer deadline.Stop()
	for {
		select {
		case m := <-c.response:
			return responseOrError(m)
		case <-o.progressed:
			if o.isComplete() {
				deadline.Reset(restoreTimeout)
			} else {
				deadline.Reset(rpcs.options.FetchTimeout)
			}
		case <-deadline.C:
			if !o.isComplete() || !rpcs.peers.busyWithin(c.to.server(), rpcs.options.RequestTimeout) {
				return nil, errTimeout
			}
			deadline.Reset(rpcs.options.RequestTimeout) // the follower is still restoring
		case <-rpcs.ctx.Done():
			return nil, errDisconnected
		}
	}
}

// close revokes the offer. No read of data is in progress when it returns.
func (o *offer) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
}

func (o *offer) isComplete() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.complete
}

// openOffer opens a snapshot for the replica to which it is offered.
func (rpcs *rpc) openOffer(from replication.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	if index, term, repairs := repair.ParseRequest(request); repairs {
		return rpcs.serveRepair(uint64(request.AtLeast), index, term)
	}
	if len(request.Resume) != 8 || request.First != 0 {
		return nil, nil, replication.ErrCheckpointGone
	}
	rpcs.mu.Lock()
	o := rpcs.offers[binary.LittleEndian.Uint64(request.Resume)]
	rpcs.mu.Unlock()
	if o == nil || o.to.id != from {
		return nil, nil, replication.ErrCheckpointGone
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.opened || o.closed {
		return nil, nil, replication.ErrCheckpointGone
	}
	o.opened = true
	env.Notify(o.progressed)
	return request.Resume, &offerReader{rpc: rpcs, offer: o, buffer: make([]byte, chunkBytes)}, nil
}

// offerReader reads an offer in chunks.
type offerReader struct {
	rpc    *rpc
	offer  *offer
	buffer []byte
	next   uint64
}

// Next reads a chunk.
func (r *offerReader) Next() (replication.Chunk, error) {
	o := r.offer
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || r.rpc.ctx.Err() != nil {
		return replication.Chunk{}, replication.ErrCheckpointGone
	}
	n, err := io.ReadFull(o.data, r.buffer)
	env.Notify(o.progressed)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		if err = fmt.Errorf("raft: read the snapshot: %w", err); needsReplacement(err) {
			r.rpc.onDamagedSnapshot(err)
		}
		return replication.Chunk{}, err
	}
	if n == 0 {
		o.complete = true
		return replication.Chunk{}, io.EOF
	}
	chunk := replication.Chunk{Index: r.next, Checksum: chunkChecksum(r.next, r.buffer[:n]), Data: r.buffer[:n]}
	r.next++
	r.rpc.counters.serveBytes.Add(uint64(n))
	return chunk, nil
}

// Close does nothing: the library closes the snapshot.
func (r *offerReader) Close() error { return nil }

func chunkChecksum(index uint64, data []byte) uint32 {
	return crc32.Update(crc32.Checksum(binary.LittleEndian.AppendUint64(nil, index), castagnoli), castagnoli, data)
}

// snapshotFetch is the io.Reader from which hashicorp/raft reads a snapshot that is fetched from the leader.
type snapshotFetch struct {
	rpc    *rpc
	cancel context.CancelFunc
	idle   *time.Timer
	chunks replication.ChunkReader
	next   uint64
	rest   []byte
	err    error

	limiter  throttle.Limiter
	received time.Time // of the last chunk, which the library has been storing since
}

// fetch opens the snapshot that a call offers.
func (rpcs *rpc) fetch(from replication.ReplicaID, m *pb.RaftMessage) (*snapshotFetch, error) {
	ctx, cancel := context.WithCancel(rpcs.ctx)
	idle := time.AfterFunc(rpcs.options.FetchTimeout, cancel)
	token := callToken(m.GetCall())
	rpcs.counters.fetchesBegun.Add(1)
	rpcs.counters.fetchDone.Store(0)
	rpcs.counters.fetchTotal.Store(m.GetSize())
	_, chunks, err := rpcs.options.Transport.FetchCheckpoint(ctx, from, replication.CheckpointRequest{Resume: token})
	if err != nil {
		idle.Stop()
		cancel()
		rpcs.counters.fetchesFailed.Add(1)
		rpcs.counters.fetchTotal.Store(0)
		return nil, fmt.Errorf("raft: fetch a snapshot: %w", err)
	}
	limiter := throttle.Limiter{Percent: fetchDutyPercent, SleepMax: rpcs.options.FetchTimeout / pausesPerTimeout}
	return &snapshotFetch{rpc: rpcs, cancel: cancel, idle: idle, chunks: chunks, limiter: limiter}, nil
}

// Read returns verified bytes only.
func (f *snapshotFetch) Read(data []byte) (int, error) {
	for len(f.rest) == 0 && f.err == nil {
		f.readChunk()
	}
	if len(f.rest) == 0 {
		return 0, f.err
	}
	n := copy(data, f.rest)
	f.rest = f.rest[n:]
	return n, nil
}

func (f *snapshotFetch) readChunk() {
	if f.next > 0 {
		_ = f.limiter.Sleep(f.rpc.ctx, env.Machine(), time.Since(f.received)) // its end also ends the fetch
	}
	f.idle.Reset(f.rpc.options.FetchTimeout)
	chunk, err := f.chunks.Next()
	f.idle.Stop()
	switch {
	case err == io.EOF: //nolint:errorlint // io.EOF itself marks the end; an error that wraps it does not
		f.rpc.counters.fetches.Add(1)
		f.err = io.EOF
	case err != nil:
		f.rpc.counters.fetchesFailed.Add(1)
		f.err = fmt.Errorf("raft: fetch a snapshot: %w", err)
	case chunk.Index != f.next || chunkChecksum(chunk.Index, chunk.Data) != chunk.Checksum:
		f.rpc.counters.fetchesFailed.Add(1)
		f.err = fmt.Errorf("%w: chunk %d of the fetched snapshot", ErrDamaged, f.next)
	default:
		f.next++
		f.rest, f.received = chunk.Data, time.Now()
		f.rpc.counters.fetchBytes.Add(uint64(len(chunk.Data)))
		f.rpc.counters.fetchDone.Add(uint64(len(chunk.Data)))
	}
}

// close ends the fetch.
func (f *snapshotFetch) close() {
	f.rpc.counters.fetchDone.Store(0)
	f.rpc.counters.fetchTotal.Store(0)
	f.idle.Stop()
	_ = f.chunks.Close() // it was only read
	f.cancel()
}
