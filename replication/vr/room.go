package vr

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// ErrDiskFull comes together with replication.ErrOverloaded when the primary's disk has no room for an operation, or
// when so many other replicas have no room that nothing can be committed. The operation certainly did not happen. The
// storage reserves some room for views, votes and the log's maintenance. So the replica keeps running and answering
// reads, and accepts operations again when there is room.
var ErrDiskFull = errors.New("vr: the disk is full")

// errOthersFull is the ErrDiskFull for full disks of other replicas.
var errOthersFull = fmt.Errorf("%w: not the primary's, but those of so many others that nothing can be committed", ErrDiskFull)

// RoomKeeper is a Storage that can report whether it has room. It is optional: without it the disk fills up until a
// Write fails, which stops the replica.
type RoomKeeper interface {
	// Room returns an ErrDiskFull that names the limit if there is no room for this many bytes of operations.
	Room(bytes int) error
}

// handOverEvery is the number of ticks between a full primary's attempts to hand over.
const handOverEvery = 1000

// room is what the owner knows about free space on its disk.
type room struct {
	full    error // the result of the last tick; nil: there is room
	resting int   // ticks until the next attempt to hand over
}

// lacksRoom returns why there is no room for this many bytes of operations, or nil.
func (o *owner) lacksRoom(bytes int) error {
	if keeper, knows := o.options.Storage.(RoomKeeper); knows {
		return keeper.Room(bytes + o.core.DeferredBytes())
	}
	return nil
}

// refuseForRoom refuses proposals that have no room, and reports whether it did. A replica that does not lead names
// the primary instead.
func (o *owner) refuseForRoom(batch []proposal) bool {
	size := 0
	for i := range batch {
		size += len(batch[i].operation)
	}
	if !o.core.Leads() {
		return false
	}
	full := o.lacksRoom(size)
	if full == nil && o.core.OthersFull() {
		full = errOthersFull
	}
	if full == nil {
		return false
	}
	o.mailbox.release(len(batch), size, 0)
	refusal := fmt.Errorf("%w: %w", replication.ErrOverloaded, full)
	for i := range batch {
		o.countRefusal(refusal)
		batch[i].done(replication.Result{Err: refusal})
	}
	return true
}

// lacksRoomFor reports whether there is no room for the entries of a message. The message then counts as lost, and
// its sender repeats it. The first message of a view and the end of an epoch are always accepted, from the reserved
// room: the new epoch may have a member with a larger disk.
func (o *owner) lacksRoomFor(m *core.Message) bool {
	switch m.Kind {
	case core.KindPrepare, core.KindNewState, core.KindNewCommitted:
	default:
		return false
	}
	size := 0
	for i := range m.Entries {
		if m.Entries[i].Kind == core.EntryReconfiguration {
			return false
		}
		size += len(m.Entries[i].Payload)
	}
	return len(m.Entries) > 0 && o.lacksRoom(size) != nil
}

// tickRoom checks whether there is room, and makes a primary without room hand over to a replica that has some.
func (o *owner) tickRoom() {
	full, was := o.lacksRoom(0), o.room.full
	o.room.full = full
	if o.core.SetFull(full != nil); full == nil {
		if was != nil {
			o.options.Logger.Info("the disk has room again", "group", o.options.Group, "replica", o.options.Self)
		}
		o.room.resting = 0
		o.noRoom.Store(nil)
		return
	}
	text := full.Error()
	o.noRoom.Store(&text)
	if was == nil {
		o.options.Logger.Error("the disk is full: no operations are taken", "group", o.options.Group, "replica", o.options.Self, "error", full)
	}
	if o.room.resting--; o.room.resting > 0 || !o.core.Leads() || o.handing != nil {
		return
	}
	if heir := o.core.HandoverTarget(); heir != 0 {
		o.room.resting = handOverEvery
		o.beginHandover(&handover{to: heir, done: make(chan error, 1)})
	}
}
