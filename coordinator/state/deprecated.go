package state

// ErrStranger is the former name of ErrNotMember.
//
// Deprecated: Use ErrNotMember.
var ErrStranger = ErrNotMember

// Unlead is the former name of StepDown.
//
// Deprecated: Use StepDown.
func (o *Oracle) Unlead() { o.StepDown() }

// Rest is the former name of MillisToNextMark.
//
// Deprecated: Use MillisToNextMark.
func (o *Oracle) Rest(nowMillis uint64) uint64 { return o.MillisToNextMark(nowMillis) }

// Early is the former name of MicrosToMark.
//
// Deprecated: Use MicrosToMark.
func (t *Time) Early(r Reading) int64 { return t.MicrosToMark(r) }

// Keep is the former name of DropStale.
//
// Deprecated: Use DropStale.
func (p *Primaries) Keep(current *Map) { p.DropStale(current) }
