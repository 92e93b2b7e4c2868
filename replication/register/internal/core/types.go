// Package core is the protocol of one member of a quorum register, as a deterministic state machine without I/O.
//
// A member has two roles. As a coordinator (coordinator.go) it runs the operations of its callers, each as one or two
// phases that wait for a majority. As a replica (replica.go) it responds to the coordinators, itself included.
//
// After each call, the driver takes the Output, sends its messages and delivers its results. It also writes the
// batches of BeginSync to disk, one at a time.
package core

import "cmp"

// Limits of a Write.
const (
	KeyBytesMax   = 4096
	ValueBytesMax = 4 << 20
)

// RequestID identifies an operation among those of all members and all of their starts.
type RequestID struct {
	// Session is chosen at random at each start of a member.
	Session  uint64
	Sequence uint64
}

// Tag orders the writes of a key. The zero Tag belongs to a key that was never written.
type Tag struct {
	Counter uint64
	// Writer is the operation that chose the tag. It orders concurrent writes with the same Counter.
	Writer RequestID
}

// After reports whether t is higher than other.
func (t Tag) After(other Tag) bool {
	return cmp.Or(cmp.Compare(t.Counter, other.Counter), cmp.Compare(t.Writer.Session, other.Writer.Session),
		cmp.Compare(t.Writer.Sequence, other.Writer.Sequence)) > 0
}

// Write is one version of a key. Its Value is never modified.
type Write struct {
	Key string
	Tag Tag
	// Present is false for a tombstone, and for a key that was never written.
	Present bool
	Value   []byte
}

// Kind is the type of a Message.
type Kind uint8

// The kinds of messages. The values are part of the wire format.
const (
	// QueryTag requests a key's tag, and QueryValue also its value.
	QueryTag Kind = iota + 1
	QueryValue
	QueryResponse
	// Store requests that the receiver durably holds this write or a later one.
	Store
	StoreResponse
)

// Message is a request or a response. A query uses only the Key of Write, and a StoreResponse none of it.
type Message struct {
	From, To uint32
	Kind     Kind
	Request  RequestID
	Write    Write
}

// Result ends an operation.
type Result struct {
	Request RequestID
	// Write is what Get has read, what Prepare has tagged, or what Store has stored.
	Write Write
}

// Output is the work for the driver.
type Output struct {
	Messages []Message
	Results  []Result
}
