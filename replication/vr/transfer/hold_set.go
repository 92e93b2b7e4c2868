package transfer

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// heldMax is how many different checkpoints other replicas may fetch from one replica at the same time.
const heldMax = 2

// Reasons for refusing a request for a checkpoint.
var (
	// errBusy: heldMax other checkpoints are being fetched.
	errBusy = errors.New("vr: other checkpoints are being fetched here")
	// ErrGone: this replica does not have the checkpoint to be resumed.
	ErrGone = errors.New("vr: the checkpoint is no longer available")
	// ErrTooOld: the newest checkpoint is not new enough.
	ErrTooOld = errors.New("vr: no checkpoint is new enough")
)

// HoldSet decides which checkpoints a replica keeps for others. A checkpoint that is being fetched is kept even when a
// newer one exists. Otherwise a transfer that takes longer than the checkpoint interval would never finish.
type HoldSet struct {
	behindMax int
	held      []hold // the oldest first
	last      uint64
	closed    bool
}

// hold is a held checkpoint. It has its own number because, after it is dropped, another with the same identity may be
// held.
type hold struct {
	number   uint64
	identity Identity
	readers  int
	behind   int // number of newer checkpoints
}

// NewHoldSet returns an empty HoldSet. A checkpoint is released when more than behindMax newer ones exist.
func NewHoldSet(behindMax int) HoldSet {
	return HoldSet{behindMax: behindMax}
}

// Resume adds a reader to the wanted checkpoint, if it is held, and returns its number; 0: it is not held.
func (h *HoldSet) Resume(wanted Identity) (number uint64) {
	for i := range h.held {
		if h.held[i].identity == wanted {
			h.held[i].readers++
			return h.held[i].number
		}
	}
	return 0
}

// CheckRequest checks whether the newest checkpoint satisfies a request that no held one does. It returns nil, ErrGone
// or ErrTooOld.
func (h *HoldSet) CheckRequest(request *Request, newest *Identity) error {
	switch {
	case request.Resume && *newest != request.Identity: // rule: SameCheckpoint
		return ErrGone
	case !request.Resume && newest.Meta.Op < request.AtLeast:
		return fmt.Errorf("%w: requested op-number %d", ErrTooOld, request.AtLeast)
	default:
		return nil
	}
}

// Add holds a checkpoint for a reader and returns its number. again means that it was already held. At the limit, the
// oldest checkpoint without readers is evicted, and release is its number; otherwise release is 0. The error is
// errBusy.
func (h *HoldSet) Add(identity Identity) (number, release uint64, again bool, err error) {
	if number = h.Resume(identity); number > 0 {
		return number, 0, true, nil
	}
	if len(h.held) == heldMax {
		if at := slices.IndexFunc(h.held, func(held hold) bool { return held.readers == 0 }); at >= 0 {
			release = h.held[at].number
			h.held = slices.Delete(h.held, at, at+1)
		}
	}
	if h.closed || len(h.held) == heldMax {
		return 0, release, false, errBusy
	}
	h.last++
	h.held = append(h.held, hold{number: h.last, identity: identity, readers: 1})
	return h.last, release, false, nil
}

// Leave removes a reader, and reports whether it was the last. The caller then calls Expire after a timeout.
func (h *HoldSet) Leave(number uint64) (idle bool) {
	at := h.find(number)
	if at < 0 {
		return false
	}
	h.held[at].readers--
	return h.held[at].readers == 0
}

// Expire releases a checkpoint if it has no readers, and reports whether it did.
func (h *HoldSet) Expire(number uint64) bool {
	at := h.find(number)
	if at < 0 || h.held[at].readers > 0 {
		return false
	}
	h.held = slices.Delete(h.held, at, at+1)
	return true
}

// Drop releases a damaged checkpoint even if it has readers. The intact one that replaces it has the same identity.
func (h *HoldSet) Drop(number uint64) {
	if at := h.find(number); at >= 0 {
		h.held = slices.Delete(h.held, at, at+1)
	}
}

// Holds reports whether a checkpoint is still held.
func (h *HoldSet) Holds(number uint64) bool { return h.find(number) >= 0 }

func (h *HoldSet) find(number uint64) int {
	return slices.IndexFunc(h.held, func(held hold) bool { return held.number == number })
}

// Advance counts a newer checkpoint, and releases those that are now too old, even if they have readers. least is the
// lowest op-number still held, or 0; the log above it must be kept for the readers.
func (h *HoldSet) Advance(op core.OpNumber) (least core.OpNumber, released []uint64) {
	kept := h.held[:0]
	for _, held := range h.held {
		if held.identity.Meta.Op < op {
			held.behind++
		}
		if held.behind > h.behindMax {
			released = append(released, held.number)
			continue
		}
		if least == 0 || held.identity.Meta.Op < least {
			least = held.identity.Meta.Op // rule: HeldLog
		}
		kept = append(kept, held)
	}
	h.held = kept
	return least, released
}

// Count returns how many checkpoints are held.
func (h *HoldSet) Count() int { return len(h.held) }

// Close releases all checkpoints.
func (h *HoldSet) Close() (released []uint64) {
	for i := range h.held {
		released = append(released, h.held[i].number)
	}
	h.held, h.closed = nil, true
	return released
}
