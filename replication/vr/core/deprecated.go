package core

// NewLife is the former name of RejoinHint.
//
// Deprecated: Use RejoinHint.
const NewLife = RejoinHint

// ErrStranger is the former name of ErrUnknownPeer.
//
// Deprecated: Use ErrUnknownPeer.
var ErrStranger = ErrUnknownPeer

// Past is the former name of DurableState.
//
// Deprecated: Use DurableState.
type Past = DurableState

// Standing is the former name of ProtocolState.
//
// Deprecated: Use ProtocolState.
type Standing = ProtocolState

// Standing is the former name of ProtocolState.
//
// Deprecated: Use ProtocolState.
func (r *Replica) Standing() ProtocolState { return r.ProtocolState() }

// Turn is the former name of Process.
//
// Deprecated: Use Process.
func (r *Replica) Turn(in *In, out *Ready) bool { return r.Process(in, out) }

// GoOnFrom is the former name of ResumeFrom.
//
// Deprecated: Use ResumeFrom.
func (r *Replica) GoOnFrom(member ReplicaID) { r.ResumeFrom(member) }

// PassOn is the former name of YieldPrimary.
//
// Deprecated: Use YieldPrimary.
func (r *Replica) PassOn() { r.YieldPrimary() }

// Heir is the former name of HandoverTarget.
//
// Deprecated: Use HandoverTarget.
func (r *Replica) Heir() ReplicaID { return r.HandoverTarget() }

// NoteCommit is the former name of PersistCommit.
//
// Deprecated: Use PersistCommit.
func (r *Replica) NoteCommit() { r.PersistCommit() }
