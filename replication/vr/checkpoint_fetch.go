package vr

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/throttle"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

var errStalled = errors.New("vr: the checkpoint fetch has stalled")

// fetch executes the decisions of a transfer.Fetch.
type fetch struct {
	*Replica
	*transfer.Fetch
	// receiver is nil until the sender has said which checkpoint it sends.
	receiver CheckpointReceiver
	resumes  bool // the next chunks continue a partial checkpoint, from this fetch or an earlier one
}

// fetchCheckpoint runs as a background job. It either makes the checkpoint durable or keeps the received part for the
// next attempt. others are the active members that may have the checkpoint, and above is the last applied operation at
// the start.
func (r *Replica) fetchCheckpoint(want *core.FetchCheckpoint, others []core.ReplicaID, above core.OpNumber) jobResult {
	f := &fetch{Replica: r, Fetch: transfer.NewFetch(*want, others)}
	job := jobResult{fetched: true}
	defer r.counters.fetchDone.Store(0)
	defer r.counters.fetchTotal.Store(0)
	if job.err = f.resume(above); job.err == nil {
		job.peerErr, job.err = f.run()
	}
	identity, _ := f.Identity()
	job.meta, job.from = identity.Meta, f.From()
	switch {
	case f.receiver == nil:
	case job.err != nil:
		job.err = errors.Join(job.err, f.receiver.Abort())
	case job.peerErr != nil:
		job.err = f.receiver.Keep()
	default:
		if err := f.receiver.Commit(); errors.Is(err, ErrChunk) {
			job.peerErr = err
		} else if err != nil {
			job.err = err
		}
	}
	if job.err != nil {
		job.err = fmt.Errorf("vr: checkpoint at operation %d: %w", job.meta.Op, job.err)
	}
	return job
}

// resume continues with the chunks of an earlier fetch, if they are still useful.
func (f *fetch) resume(above core.OpNumber) (err error) {
	partial, ok := f.options.Storage.Unfinished()
	if !ok || f.checkSupport(partial) != nil || !f.Resume(partial, above) {
		return nil //nolint:nilerr // the fetch starts from the beginning
	}
	f.receiver, err = f.options.Storage.ReceiveCheckpoint(partial)
	f.resumes = true
	return err
}

// checkSupport returns an ErrFileCheckpoint if this replica could not restore a checkpoint. Another member may have one
// that it can.
func (f *fetch) checkSupport(identity CheckpointIdentity) (err error) {
	if identity.Files {
		_, _, err = f.options.fileSupport()
	}
	return err
}

// run retries until the checkpoint is complete or the fetch is abandoned. peerErr is a failure of a peer or a
// connection.
func (f *fetch) run() (peerErr, err error) {
	for {
		before := f.chunks()
		if peerErr, err = f.attempt(); peerErr == nil || err != nil || f.background.Err() != nil {
			return peerErr, err
		}
		f.options.Logger.Info("checkpoint fetch interrupted", "group", f.options.Group, "replica", f.options.Self, "from", f.From(),
			"chunk", f.chunks(), "reason", peerErr)
		switch f.Failed(errors.Is(peerErr, replication.ErrCheckpointGone), before, f.chunks()) {
		case transfer.NextGiveUp:
			return peerErr, nil
		case transfer.NextRetry:
			if err := env.Sleep(f.background, f.env, f.options.ResendInterval); err != nil {
				return err, nil
			}
		case transfer.NextOtherMember:
		case transfer.NextRestart:
			f.counters.fetchesReplaced.Add(1)
			receiver := f.receiver
			f.receiver, f.resumes = nil, false
			if err := receiver.Abort(); err != nil {
				return nil, err
			}
		}
	}
}

// chunks returns how many chunks have been received.
func (f *fetch) chunks() uint64 {
	if f.receiver == nil {
		return 0
	}
	return f.receiver.Next()
}

// attempt requests the missing chunks from one member, and stores them.
func (f *fetch) attempt() (peerErr, err error) {
	ctx, cancel := context.WithCancelCause(f.background)
	defer cancel(nil)
	idle := f.env.AfterFunc(f.options.FetchTimeout, func() { cancel(errStalled) })
	defer idle.Stop()
	header, chunks, peerErr := f.options.Transport.FetchCheckpoint(ctx, f.From(), f.request())
	if peerErr != nil {
		return errors.Join(peerErr, context.Cause(ctx)), nil
	}
	defer func() { _ = chunks.Close() }() // it was only read, and the data is verified
	bytes, peerErr, err := f.acceptHeader(header)
	if peerErr != nil || err != nil {
		return peerErr, err
	}
	f.counters.fetchDone.Store(f.receiver.Bytes())
	f.counters.fetchTotal.Store(bytes)
	peerErr, err = f.receiveChunks(chunks, func() { idle.Reset(f.options.FetchTimeout) })
	if peerErr != nil {
		peerErr = errors.Join(peerErr, context.Cause(ctx))
	}
	return peerErr, err
}

func (f *fetch) request() replication.CheckpointRequest {
	request := f.Request()
	if !request.Resume {
		return replication.CheckpointRequest{AtLeast: replication.OpNumber(request.AtLeast)}
	}
	return replication.CheckpointRequest{Resume: encodeCheckpointHeader(request.Identity, 0), First: f.chunks()}
}

// acceptHeader checks the header of the offered checkpoint, and prepares a receiver for it.
func (f *fetch) acceptHeader(header []byte) (bytes uint64, peerErr, err error) {
	identity, bytes, peerErr := decodeCheckpointHeader(header)
	if peerErr == nil {
		peerErr = f.checkSupport(identity)
	}
	if peerErr != nil {
		return 0, peerErr, nil
	}
	isNew, peerErr := f.CheckHeader(identity, bytes)
	switch {
	case peerErr != nil:
		return 0, peerErr, nil
	case isNew:
		f.receiver, err = f.options.Storage.ReceiveCheckpoint(identity)
	case f.resumes:
		f.counters.fetchResumes.Add(1)
	}
	return bytes, nil, err
}

// receiveChunks verifies and stores chunks up to the last one.
func (f *fetch) receiveChunks(chunks replication.ChunkReader, progress func()) (peerErr, err error) {
	limit := throttle.Limiter{Percent: f.options.FetchDutyPercent, SleepMax: f.options.FetchTimeout / 2}
	for {
		chunk, peerErr := chunks.Next()
		if peerErr == io.EOF { //nolint:errorlint // io.EOF itself marks the end; an error that wraps it does not
			return f.CheckEnd(f.receiver.Bytes()), nil
		}
		if peerErr != nil {
			return peerErr, nil
		}
		if peerErr := f.CheckMore(f.receiver.Bytes()); peerErr != nil {
			return peerErr, nil
		}
		began := f.env.Now()
		if err := f.receiver.Write(chunk); errors.Is(err, ErrChunk) {
			f.counters.chunksRefused.Add(1)
			return err, nil
		} else if err != nil {
			return nil, err
		}
		f.resumes = true
		f.counters.fetchBytes.Add(uint64(len(chunk.Data)))
		f.counters.fetchDone.Store(f.receiver.Bytes())
		progress()
		if peerErr := limit.Sleep(f.background, f.env, f.env.Now().Sub(began)); peerErr != nil {
			return peerErr, nil
		}
	}
}
