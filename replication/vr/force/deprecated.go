package force

// Remains is the former name of DiskState.
//
// Deprecated: Use DiskState.
type Remains = DiskState

// Nothing is the former name of UnreadableDisk.
//
// Deprecated: Use UnreadableDisk.
func Nothing(replica uint32, incarnation uint64) DiskState {
	return UnreadableDisk(replica, incarnation)
}

// Standing is the former name of Relation.
//
// Deprecated: Use Relation.
type Standing = Relation

// Stranger is the former name of NonMember.
//
// Deprecated: Use NonMember.
const Stranger = NonMember

// Over is the former name of Superseded.
//
// Deprecated: Use Superseded.
const Over = Superseded

// Hopeless is the former name of Unrecoverable.
//
// Deprecated: Use Unrecoverable.
func (p *Plan) Hopeless() bool { return p.Unrecoverable() }
