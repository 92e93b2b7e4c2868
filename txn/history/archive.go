package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// archive holds the contents of overwritten versions. A busy shard has millions of them, and seldom reads one. As
// separate objects, each would cost a cache miss in every garbage collection, so the values of small puts are packed
// into chunks. Versions are compacted in about the order in which they were overwritten, which frees whole chunks.
type archive struct {
	chunks slots[valueChunk]
	boxes  slots[version] // the versions that are not packed
	// room is the unused end of chunk number open, whose size is chunkBytes.
	room       []byte
	open       uint32
	chunkBytes int
}

const (
	packedBytesMax = 1 << 10
	// Chunks double in size up to chunkBytesMax, so that a quiet shard stays small.
	chunkBytesMax = 32 << 10
)

// valueChunk holds packed values, which never change.
type valueChunk struct {
	data []byte
	live int // the values that are not released
}

// oldVersion refers to a version in the archive. It has no pointers.
type oldVersion struct {
	ts             txn.Timestamp
	installed      txn.OpNumber
	slot           uint32 // of its chunk or box
	offset, length uint16 // of its value in the chunk
}

func (old oldVersion) isBoxed() bool { return old.length == 0 }

// store adds a version.
func (a *archive) store(v *version) oldVersion {
	old := oldVersion{ts: v.ts, installed: v.installed}
	if v.meta != nil || len(v.value) == 0 || len(v.value) > packedBytesMax {
		old.slot = a.boxes.add(*v)
		return old
	}
	if len(v.value) > len(a.room) {
		a.chunkBytes = min(2*max(a.chunkBytes, len(v.value)), chunkBytesMax)
		a.room = make([]byte, a.chunkBytes)
		a.open = a.chunks.add(valueChunk{data: a.room})
	}
	old.slot, old.offset, old.length = a.open, uint16(a.chunkBytes-len(a.room)), uint16(len(v.value))
	a.room = a.room[copy(a.room, v.value):]
	a.chunks.mutable(a.open).live++
	return old
}

// load returns a stored version. Its value stays valid after release.
func (a *archive) load(old oldVersion) version {
	if old.isBoxed() {
		return *a.boxes.at(old.slot)
	}
	end := old.offset + old.length
	return version{ts: old.ts, installed: old.installed, value: a.chunks.at(old.slot).data[old.offset:end:end]}
}

// detach returns a loaded value in a form that another version may keep: without spare capacity, and not in a chunk,
// all of which it would keep alive.
func detach(value []byte) []byte {
	if len(value) <= packedBytesMax {
		value = slices.Clone(value)
	}
	return slices.Clip(value)
}

// release removes a version.
func (a *archive) release(old oldVersion) {
	if old.isBoxed() {
		a.boxes.remove(old.slot)
		return
	}
	chunk := a.chunks.mutable(old.slot)
	chunk.live--
	if chunk.live > 0 {
		return
	}
	a.chunks.remove(old.slot)
	if old.slot == a.open {
		a.room, a.chunkBytes = nil, 0
	}
}

// copy returns a read-only archive for a snapshot.
func (a *archive) copy() (snapshot archive) {
	snapshot.chunks.pages, snapshot.boxes.pages = a.chunks.copy(), a.boxes.copy()
	return snapshot
}
