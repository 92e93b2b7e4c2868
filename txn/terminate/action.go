package terminate

import (
	"github.com/viewline/viewline/internal/base/enum"
	"github.com/viewline/viewline/txn"
)

// Kind is a kind of request to a shard.
type Kind uint8

// The kinds of request.
const (
	Fence Kind = iota + 1
	CommitTxn
	AbortTxn
	EndTxn
)

// String returns the kind's name.
func (k Kind) String() string {
	names := [...]string{"no request", "Fence", "CommitTxn", "AbortTxn", "EndTxn"}
	return enum.Name(k, names[:], "kind %d")
}

// Action is a request of the machine to its driver: Send, WantTimer, Answer or Done.
type Action interface{ action() }

// Send is one copy of a request to one shard's primary.
type Send struct {
	Kind    Kind
	Shard   txn.ShardID
	Attempt txn.Attempt
	// EveryLater tells a Fence to reject every later attempt of the transaction too. It is used at the home shard
	// only.
	EveryLater bool
	// Copy numbers the machine's sends, starting at 1.
	Copy uint32
}

// WantTimer asks for a Timer with the same token after some milliseconds. The driver may add a random delay.
type WantTimer struct {
	Millis uint32
	Token  uint64
}

// Answer reports the outcome. The decision may still have to be delivered to the participants.
type Answer struct{ Outcome Outcome }

// Done says that the machine has finished.
type Done struct {
	// Contradiction reports that a shard contradicted the decision, for example by aborting a committed transaction. An
	// invariant is broken, and the driver must report it.
	Contradiction bool
}

func (Send) action()      {}
func (WantTimer) action() {}
func (Answer) action()    {}
func (Done) action()      {}

// OutcomeKind is the outcome of an attempt.
type OutcomeKind uint8

// The kinds of outcome.
const (
	// Committed means that every participant has prepared or committed the attempt.
	Committed OutcomeKind = iota + 1
	// Aborted means that some participant will never prepare the attempt.
	Aborted
	// Forgotten means that the attempt was decided so long ago that a participant has dropped its record.
	Forgotten
	// Unknown means that the participants did not respond in time. A retry may find the outcome.
	Unknown
)

// String returns the outcome's name.
func (k OutcomeKind) String() string {
	names := [...]string{"no outcome", "committed", "aborted", "forgotten", "unknown"}
	return enum.Name(k, names[:], "outcome %d")
}

// Outcome is the outcome of Attempt.
type Outcome struct {
	Kind OutcomeKind
	// Attempt is the attempt in question, or a later attempt of the same transaction that the home shard knows.
	Attempt txn.Attempt
	// Verdict is the shard's response that caused Aborted or Forgotten.
	Verdict txn.Verdict
}

// Event is an input of Step: Reply, Failed, Timer or Cancelled.
type Event interface{ event() }

// Reply is a shard's verdict on a Send. An EndTxn needs none.
type Reply struct {
	Send    Send
	Verdict txn.Verdict
}

// Failed says that a Send got no verdict, for any reason.
type Failed struct{ Send Send }

// Timer answers a WantTimer.
type Timer struct{ Token uint64 }

// Cancelled says that the caller has stopped waiting.
type Cancelled struct{}

func (Reply) event()     {}
func (Failed) event()    {}
func (Timer) event()     {}
func (Cancelled) event() {}
