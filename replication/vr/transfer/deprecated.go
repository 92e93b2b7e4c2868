package transfer

import (
	"crypto/sha256"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/replication/vr/core"
)

// Whole is the former name of CheckDigest.
//
// Deprecated: Use CheckDigest.
func (r Received) Whole(identity *Identity, digest [sha256.Size]byte, omitted omit.Set) error {
	return r.CheckDigest(identity, digest, omitted)
}

// GoOn is the former name of Resume.
//
// Deprecated: Use Resume.
func (f *Fetch) GoOn(left Identity, applied core.OpNumber) bool {
	return f.Resume(left, applied)
}

// Agree is the former name of CheckHeader.
//
// Deprecated: Use CheckHeader.
func (f *Fetch) Agree(found Identity, bytes uint64) (begins bool, err error) {
	return f.CheckHeader(found, bytes)
}

// More is the former name of CheckMore.
//
// Deprecated: Use CheckMore.
func (f *Fetch) More(here uint64) error { return f.CheckMore(here) }

// End is the former name of CheckEnd.
//
// Deprecated: Use CheckEnd.
func (f *Fetch) End(here uint64) error { return f.CheckEnd(here) }

// Missed is the former name of Failed.
//
// Deprecated: Use Failed.
func (f *Fetch) Missed(gone bool, before, chunks uint64) Next {
	return f.Failed(gone, before, chunks)
}

// NextAgain is the former name of NextRetry.
//
// Deprecated: Use NextRetry.
const NextAgain = NextRetry

// NextElsewhere is the former name of NextOtherMember.
//
// Deprecated: Use NextOtherMember.
const NextElsewhere = NextOtherMember

// NextAnew is the former name of NextRestart.
//
// Deprecated: Use NextRestart.
const NextAnew = NextRestart

// Holding is the former name of HoldSet.
//
// Deprecated: Use HoldSet.
type Holding = HoldSet

// NewHolding is the former name of NewHoldSet.
//
// Deprecated: Use NewHoldSet.
func NewHolding(behindMax int, omitted omit.Set) HoldSet {
	return NewHoldSet(behindMax, omitted)
}

// Answers is the former name of CheckRequest.
//
// Deprecated: Use CheckRequest.
func (h *HoldSet) Answers(request *Request, newest *Identity) error {
	return h.CheckRequest(request, newest)
}

// Replaced is the former name of Advance.
//
// Deprecated: Use Advance.
func (h *HoldSet) Replaced(op core.OpNumber) (least core.OpNumber, released []uint64) {
	return h.Advance(op)
}
