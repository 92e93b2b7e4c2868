package transfer

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// HeldMax is how many different checkpoints other replicas may fetch from one replica at the same time.
const HeldMax = 2

// Reasons for refusing a request for a checkpoint.
var (
	// ErrBusy: HeldMax other checkpoints are being fetched.
	ErrBusy = errors.New("vr: other checkpoints are being fetched here")
	// ErrGone: the checkpoint to be resumed is not here, or no longer.
	ErrGone = errors.New("vr: that checkpoint is not here any more")
	// ErrTooOld: the newest checkpoint is not new enough.
	ErrTooOld = errors.New("vr: no checkpoint as new as that")
)

// Holding decides which checkpoints a replica keeps for others. A checkpoint that others have begun to fetch is kept
// when a newer one exists. Otherwise a transfer that takes longer than the interval between checkpoints would never
// end.
type Holding struct {
	behindMax int
	held      []holding // the oldest first
	last      uint64
	closed    bool
}

// holding is a held checkpoint. It has its own number, because after it was dropped, another one with the same
// identity may be held.
type holding struct {
	number   uint64
	identity Identity
	readers  int
	behind   int // number of newer checkpoints
}

// NewHolding returns an empty Holding. A checkpoint is held until there are behindMax newer ones.
func NewHolding(behindMax int, _ omit.Set) Holding {
	return Holding{behindMax: behindMax}
}

// Resume adds a reader to the wanted checkpoint, if it is held, and returns its number; 0: it is not held.
func (h *Holding) Resume(wanted Identity) (number uint64) {
	for i := range h.held {
		if h.held[i].identity == wanted {
			h.held[i].readers++
			return h.held[i].number
		}
	}
	return 0
}

// Answers reports whether the newest checkpoint satisfies a request for which none is held: nil, ErrGone or
// ErrTooOld.
func (h *Holding) Answers(request *Request, newest *Identity) error {
	switch {
	case request.Resume && *newest != request.Identity: // rule: SameCheckpoint
		return ErrGone
	case !request.Resume && newest.Meta.Op < request.AtLeast:
		return fmt.Errorf("%w: %d was asked for", ErrTooOld, request.AtLeast)
	default:
		return nil
	}
}

// Add holds a checkpoint for a reader and returns its number. again: it was held already. If there is no room, the
// oldest one without readers is released: release is its number, 0: none was released. The error is ErrBusy.
func (h *Holding) Add(identity Identity) (number, release uint64, again bool, err error) {
	if number = h.Resume(identity); number > 0 {
		return number, 0, true, nil
	}
	if len(h.held) == HeldMax {
		if at := slices.IndexFunc(h.held, func(one holding) bool { return one.readers == 0 }); at >= 0 {
			release = h.held[at].number
			h.held = slices.Delete(h.held, at, at+1)
		}
	}
	if h.closed || len(h.held) == HeldMax {
		return 0, release, false, ErrBusy
	}
	h.last++
	h.held = append(h.held, holding{number: h.last, identity: identity, readers: 1})
	return h.last, release, false, nil
}

// Leave removes a reader, and reports whether it was the last one: then the checkpoint is released if no reader comes
// back for a while.
func (h *Holding) Leave(number uint64) (idle bool) {
	at := h.find(number)
	if at < 0 {
		return false
	}
	h.held[at].readers--
	return h.held[at].readers == 0
}

// Expire releases a checkpoint if it has no readers, and reports whether it did.
func (h *Holding) Expire(number uint64) bool {
	at := h.find(number)
	if at < 0 || h.held[at].readers > 0 {
		return false
	}
	h.held = slices.Delete(h.held, at, at+1)
	return true
}

// Drop releases a damaged checkpoint even if it has readers. The intact one that replaces it has the same identity.
func (h *Holding) Drop(number uint64) {
	if at := h.find(number); at >= 0 {
		h.held = slices.Delete(h.held, at, at+1)
	}
}

// Holds reports whether a checkpoint is still held.
func (h *Holding) Holds(number uint64) bool { return h.find(number) >= 0 }

func (h *Holding) find(number uint64) int {
	return slices.IndexFunc(h.held, func(one holding) bool { return one.number == number })
}

// Replaced counts a newer checkpoint. Held ones that are now too old are released, even if they have readers. least
// is the lowest op-number of the others: the log above it is kept for their readers. 0: none is held.
func (h *Holding) Replaced(op core.OpNumber) (least core.OpNumber, released []uint64) {
	kept := h.held[:0]
	for _, one := range h.held {
		if one.identity.Meta.Op < op {
			one.behind++
		}
		if one.behind > h.behindMax {
			released = append(released, one.number)
			continue
		}
		if least == 0 || one.identity.Meta.Op < least {
			least = one.identity.Meta.Op // rule: HeldLog
		}
		kept = append(kept, one)
	}
	h.held = kept
	return least, released
}

// Count returns how many checkpoints are held.
func (h *Holding) Count() int { return len(h.held) }

// Close releases all checkpoints.
func (h *Holding) Close() (released []uint64) {
	for i := range h.held {
		released = append(released, h.held[i].number)
	}
	h.held, h.closed = nil, true
	return released
}
