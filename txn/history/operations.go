package history

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// Operation is one entry of the shard's log: one of the types below.
type Operation interface{ operation() }

// BeginTerm starts a term: the period in which one primary admits transactions. The wire format calls it Lead.
//
// Number must be one more than the current term; otherwise the operation has no effect. Floor is a timestamp that the
// new primary fetched after it applied all inherited log entries. No transaction may prepare at or below it, which
// protects the reads whose timestamps earlier primaries kept only in memory.
type BeginTerm struct {
	Number uint64
	// View is the primary's view or, after a force, the first number of its era (docs/internals/LINEAGE.md).
	View  uint64
	Floor txn.Timestamp
	// Format becomes the log format if it is newer than the current one.
	Format uint32
	// EnableMoves enables moves along with a Format above FormatMoves.
	EnableMoves bool
	// Reassign, if set, changes the shard's slots for a move. The term begins even if that has no effect.
	Reassign *Reassignment
	// ID is a random number that identifies the term from formatLineage on; see State.TermsAt.
	ID uint64
}

// PrepareTxn puts an attempt on the history line if it passes validation. Lead is the term in which it was admitted.
type PrepareTxn struct {
	Lead uint64
	Txn  *txn.Transaction
	// Decided is set from format 2 on: the primary has validated the transaction, and Txn has no reads.
	Decided bool
	// After is the number of CommitOnePhase operations with Decided that were proposed earlier in the same term.
	After uint64
}

// CommitOnePhase prepares and commits in one step a transaction whose only participant is this shard. Its fields are
// those of PrepareTxn.
type CommitOnePhase struct {
	Lead    uint64
	Txn     *txn.Transaction
	Decided bool
	After   uint64
}

// CommitTxn installs a prepared attempt. The sender must have proof that every participant has logged it as
// prepared.
type CommitTxn struct{ Attempt txn.Attempt }

// CommitMany is a CommitTxn for each attempt, in this order. It exists from format 3 on.
type CommitMany struct{ Attempts []txn.Attempt }

// CommitManyMax is the largest number of attempts in a CommitMany.
const CommitManyMax = 256

// AbortTxn removes an attempt from the line and prevents it from preparing later. The sender must have proof that the
// attempt can never commit.
type AbortTxn struct{ Attempt txn.Attempt }

// AbortDependent aborts a prepared attempt whose vote still waits for a dependency. It has no effect unless Lead is the
// current term. It exists from format 5 on, and must come from Primary.AbortDependents.
type AbortDependent struct {
	Lead    uint64
	Attempt txn.Attempt
}

// Fence returns the status of an attempt and prevents it from preparing later, so the result is final. It is refused
// while the attempt waits for a dependency; the sender must then retry.
//
// With EveryLater, no later attempt of the transaction can prepare either. The verdict is then about the attempt that
// determines the transaction's outcome: the committed one, else the prepared one, else the highest one known to be
// aborted. It includes that attempt's timestamp, and its participants unless it was aborted without having prepared.
type Fence struct {
	Attempt    txn.Attempt
	EveryLater bool
}

// EndTxn says that every participant has applied the commit of these transactions.
type EndTxn struct{ IDs []txn.TxnID }

// Advance raises the threshold and the horizons. The horizons stay at or below the threshold, and the version horizon
// stays below every prepared transaction. Advance has no effect unless Lead is the current term.
type Advance struct {
	Lead           uint64
	Threshold      txn.Timestamp
	VersionHorizon txn.Timestamp
	RecordHorizon  txn.Timestamp
}

// AssignSlots assigns the shard its first slots. The wire format calls it Own. Slots ascend and are below
// txn.SlotCount.
type AssignSlots struct {
	MapVersion uint64
	Shard      txn.ShardID
	Slots      []uint16
	// Plan maps keys to slots. The zero Plan means Options.SlotOf.
	Plan placement.Plan
}

func (BeginTerm) operation()      {}
func (PrepareTxn) operation()     {}
func (CommitOnePhase) operation() {}
func (CommitTxn) operation()      {}
func (CommitMany) operation()     {}
func (AbortTxn) operation()       {}
func (AbortDependent) operation() {}
func (Fence) operation()          {}
func (EndTxn) operation()         {}
func (Advance) operation()        {}
func (AssignSlots) operation()    {}

// Result is the result of applying an Operation.
type Result struct {
	// Verdict is the status of the operation's attempt. For an operation that does not concern one attempt, only
	// Shard, View and Op are set.
	//
	// Aborted with a non-zero Op is a logged decision. Refused with Op zero (reason OtherLead, Limit or Invariant)
	// means that this copy had no effect, although another copy still may. StatusUnknown for a PrepareTxn
	// means that the attempt is prepared but waits for a dependency; see Primary.AwaitVote.
	Verdict txn.Verdict
	// TookEffect reports whether the state has changed, apart from its counters.
	TookEffect bool
	// Each has one result for each attempt of a CommitMany, as if it were a CommitTxn.
	Each []Result
	// Cascaded are the attempts that the operation aborted because they depended on an aborted one.
	Cascaded []txn.Attempt
}

// Value is the result of a read.
type Value struct {
	Present bool
	// Value belongs to the state and must not be modified. It is nil for an absent key.
	Value []byte
	// Version is the timestamp of the write that was read. For an absent key it is the timestamp of the tombstone or
	// the expiry, or 0.
	Version txn.Timestamp
	// Print is the fingerprint of the writes that produced the value, or 0 for an absent key. See txn.WriteFingerprint.
	Print uint64
	// Expires is the first timestamp at which the key is absent, or 0 if it has no TTL.
	Expires txn.Timestamp
	// Composed is set if the newest write is an atomic operation or the key has a TTL. Version alone then does not show
	// whether the value has changed.
	Composed bool
}

// Unended is a committed transaction with several participants whose EndTxn has not been applied.
type Unended struct {
	Attempt      txn.Attempt
	Participants []txn.ShardID // must not be modified
}

// Counters describe a State. All fields except InvariantBreaks are current sizes.
type Counters struct {
	Versions   int
	Prepared   int
	Decisions  int
	Unended    int
	ReadStamps int
	// Dependents counts the prepared transactions that have dependencies.
	Dependents int
	// InvariantBreaks counts the operations in the group's whole log that were invalid or contradicted the records. Any
	// value but zero indicates a bug.
	InvariantBreaks uint64
}

// wellFormed reports whether an attempt has a number, a timestamp and a home shard.
func wellFormed(attempt txn.Attempt) bool {
	return attempt.Number != 0 && attempt.TS != 0 && attempt.ID.Home != 0
}

// wellFormedTxn reports whether a transaction fulfils the contract of txn.Transaction, as far as the rules rely on
// it.
func (s *State) wellFormedTxn(t *txn.Transaction) bool {
	if t == nil || !wellFormed(t.Attempt) || len(t.Participants) > txn.ParticipantsMax {
		return false
	}
	if checkSize(t, txn.TxnKeysMax, txn.TxnScansMax) != nil {
		return false
	}
	for i := range t.Participants {
		if t.Participants[i] == 0 || i > 0 && t.Participants[i-1] >= t.Participants[i] {
			return false
		}
	}
	if !contains(t.Participants, s.options.Shard) || !contains(t.Participants, t.ID.Home) {
		return false
	}
	for i := range t.Reads {
		if txn.CheckOID(t.Reads[i].OID) != nil || i > 0 && t.Reads[i-1].OID >= t.Reads[i].OID {
			return false
		}
	}
	for i := range t.Ranges {
		if t.Ranges[i].Check() != nil {
			return false
		}
	}
	for i := range t.Writes {
		w := &t.Writes[i]
		if txn.CheckOID(w.OID) != nil || txn.CheckValue(w.Value) != nil || i > 0 && t.Writes[i-1].OID >= w.OID {
			return false
		}
		if w.Until != 0 || !isPlainWrite(w) && w.Check() != nil {
			return false
		}
	}
	return wellFormedDependencies(t)
}

// isPlainWrite reports whether a write is a put without a TTL, or a deletion.
func isPlainWrite(w *txn.WriteEntry) bool { return w.Lasts == 0 && !isAtomicOp(w.Kind) }

func contains(ascending []txn.ShardID, shard txn.ShardID) bool {
	_, found := slices.BinarySearch(ascending, shard)
	return found
}
