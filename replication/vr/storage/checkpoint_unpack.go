package storage

import (
	"errors"

	"github.com/viewline/viewline/replication/internal/filestore"
)

// A checkpoint with linked files may fill most of the disk, so it is unpacked while it arrives. Its partial file has
// only the header. The transfer resumes after a lost connection, but starts over after a restart.

// pausedUnpacking is the state of such a transfer between Keep and the next ReceiveCheckpoint.
type pausedUnpacking struct {
	unpacker *filestore.Receiver // nil if there is none
	chunks   uint32
	bytes    uint64
}

// abort removes the unpacked files.
func (p pausedUnpacking) abort() error {
	if p.unpacker == nil {
		return nil
	}
	return p.unpacker.Abort()
}

// swapPaused replaces the paused transfer, and returns the previous one.
func (d *Disk) swapPaused(next pausedUnpacking) (previous pausedUnpacking) {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous, d.partial.paused = d.partial.paused, next
	return previous
}

// takeUnpacking passes the unpacker, if there is one, to the caller.
func (r *fileReceiver) takeUnpacking() pausedUnpacking {
	paused := pausedUnpacking{unpacker: r.unpacker, chunks: r.chunks, bytes: r.bytes}
	r.unpacker = nil
	return paused
}

// unpack stores the next chunk. Commit reports an invalid stream.
func (r *fileReceiver) unpack(data []byte) {
	r.chunks, r.bytes = r.chunks+1, r.bytes+uint64(len(data))
	if _, err := r.unpacker.Write(data); err != nil && !errors.Is(err, filestore.ErrStream) {
		r.err = r.disk.failCheckpoint(err)
	}
}

// commitUnpacked makes the unpacked files the newest checkpoint.
func (r *fileReceiver) commitUnpacked() error {
	unpacker := r.takeUnpacking().unpacker
	finish := func(*filestore.Store) (*filestore.Checkpoint, error) { return unpacker.Finish() }
	return errors.Join(r.disk.commitFiles(r.identity.Meta, fromTransfer(finish, r.identity)), unpacker.Abort())
}
