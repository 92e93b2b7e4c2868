package commit

import (
	"github.com/viewline/viewline/internal/base/enum"
	"github.com/viewline/viewline/txn"
)

// Kind is a kind of request to a shard.
type Kind uint8

// The kinds of request.
const (
	PrepareTxn Kind = iota + 1
	CommitOnePhase
	CommitTxn
	AbortTxn
	Fence
	EndTxn
)

// String returns the kind's name.
func (k Kind) String() string {
	names := [...]string{"no request", "PrepareTxn", "CommitOnePhase", "CommitTxn", "AbortTxn", "Fence", "EndTxn"}
	return enum.Name(k, names[:], "kind %d")
}

// Action is a request of the machine to its driver: Send, WantTimestamp, WantTimer, Answer or Done.
type Action interface{ action() }

// Send is one copy of a request to one shard's primary.
type Send struct {
	Kind    Kind
	Shard   txn.ShardID
	Attempt txn.Attempt
	// Copy numbers the machine's sends, starting at 1.
	Copy uint32
	// Undated is set in a PrepareTxn or CommitOnePhase whose timestamp the shard assigns; see Timestamp.Earlier.
	Undated bool
	// Txn is the shard's part of a PrepareTxn or CommitOnePhase. It must not be modified.
	Txn *txn.Transaction
}

// WantTimestamp asks for a new timestamp, which the driver must request after this action. For the first attempt only,
// the driver may use a timestamp prefetched since the transaction began, if it is above all versions that were read.
type WantTimestamp struct{}

// WantTimer asks for a Timer with the same token after some milliseconds. The driver may add a random delay.
type WantTimer struct {
	Millis uint32
	Token  uint64
}

// Answer is the result for the caller.
type Answer struct{ Outcome Outcome }

// Done says that the machine has finished.
type Done struct {
	// Contradiction reports that a shard contradicted the decision, for example by aborting a committed transaction. An
	// invariant is broken, and the driver must report it.
	Contradiction bool
}

func (Send) action()          {}
func (WantTimestamp) action() {}
func (WantTimer) action()     {}
func (Answer) action()        {}
func (Done) action()          {}

// OutcomeKind is how a transaction ended, as far as its clerk knows.
type OutcomeKind uint8

// The kinds of outcome.
const (
	// Committed means that every participant has prepared or committed the transaction. All later reads see it.
	Committed OutcomeKind = iota + 1
	// Aborted means that the last attempt can never commit, and that no other follows.
	Aborted
	// Unknown means that the transaction may or may not have committed. terminate.NewOutcome finds out.
	Unknown
)

// String returns the outcome's name.
func (k OutcomeKind) String() string {
	names := [...]string{"no outcome", "committed", "aborted", "unknown"}
	return enum.Name(k, names[:], "outcome %d")
}

// Outcome is the result of the commit.
type Outcome struct {
	Kind OutcomeKind
	// Attempt is the attempt that committed, or the last one sent. It is zero if none was sent.
	Attempt txn.Attempt
	// Verdict is the shard's response that caused an abort, or zero if there was none.
	Verdict txn.Verdict
	// Rerun is set for Aborted if the caller may retry its function as a new transaction.
	Rerun bool
	// Forgotten is set for Unknown if a participant has forgotten the attempt, so the outcome may never be known.
	Forgotten bool
}

// Event is an input of Step: Timestamp, Reply, Failed, Timer or Cancelled.
type Event interface{ event() }

// Timestamp answers a WantTimestamp.
type Timestamp struct {
	TS txn.Timestamp
	// Earlier asks for a shard-assigned timestamp; only the first attempt can have one. TS is then a placeholder: any
	// timestamp that was issued before. It identifies the attempt until a participant reports the real timestamp.
	Earlier bool
}

// Reply is a shard's verdict on a Send. An EndTxn needs none.
type Reply struct {
	Send    Send
	Verdict txn.Verdict
}

// Failed says that a Send got no verdict.
type Failed struct {
	Send Send
	// Certain means that this copy had no effect and never will.
	Certain bool
	// WrongShard means that the shard does not serve one of the keys. It implies Certain.
	WrongShard bool
	// Hopeless means that the request is invalid, so a retry would fail too. It implies Certain.
	Hopeless bool
}

// Timer answers a WantTimer.
type Timer struct{ Token uint64 }

// Cancelled says that the caller has stopped waiting.
type Cancelled struct{}

func (Timestamp) event() {}
func (Reply) event()     {}
func (Failed) event()    {}
func (Timer) event()     {}
func (Cancelled) event() {}
