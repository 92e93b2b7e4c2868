package history

import (
	"slices"

	"github.com/viewline/viewline/internal/placement"
	"github.com/viewline/viewline/txn"
)

// Operation is one entry of the shard's log: one of the types below.
type Operation interface{ operation() }

// BeginTerm starts the service of a new primary. Number must be one more than that of the last applied Lead; otherwise
// the operation has no effect. Floor is a timestamp that was fetched after all inherited log entries were applied.
// No new transaction may prepare at or below it, which protects all snapshot reads that earlier primaries served
// from memory.
type BeginTerm struct {
	Number uint64
	View   uint64
	Floor  txn.Timestamp
	// Format is that of the log from here on, if it is larger than the present one.
	Format uint32
}

// PrepareTxn puts an attempt on the history line if the rules allow it. Lead is the number of the Lead under which
// the primary pre-validated it.
type PrepareTxn struct {
	Lead uint64
	Txn  *txn.Transaction
	// Decided: the log has format 2 or a later one, and the primary has decided that the transaction prepares. Txn has no reads.
	Decided bool
	// After is how many decided CommitOnePhase were proposed before this operation under its Lead.
	After uint64
}

// CommitOnePhase does everything in one step, when this shard is the only participant. The fields are those of PrepareTxn.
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

// AbortTxn removes an attempt from the line and makes sure that it cannot prepare later. The sender must have proof
// that the attempt is dead.
type AbortTxn struct{ Attempt txn.Attempt }

// Fence asks for the state of an attempt and makes sure that it cannot prepare later.
//
// With EveryLater, no later attempt of the transaction can prepare either, and the answer is about the relevant
// attempt, which may be another one: the committed attempt if there is one, else the prepared one, else the highest
// attempt known to be aborted. The Verdict has that attempt with its timestamp, and its participants unless it was
// aborted without ever having prepared.
type Fence struct {
	Attempt    txn.Attempt
	EveryLater bool
}

// EndTxn says that every participant has applied the commit of these transactions.
type EndTxn struct{ IDs []txn.TxnID }

// Advance raises the threshold and the horizons, each as far as the rules allow: the horizons stay at or below the
// threshold, and the version horizon stays below the smallest timestamp on the line. It has no effect under any
// Lead but the current one.
type Advance struct {
	Lead           uint64
	Threshold      txn.Timestamp
	VersionHorizon txn.Timestamp
	RecordHorizon  txn.Timestamp
}

// AssignSlots assigns the shard its slots, once. Slots are ascending and below txn.SlotCount.
type AssignSlots struct {
	MapVersion uint64
	Shard      txn.ShardID
	Slots      []uint16
	// Plan decides the slots of objects. Unless it is zero, which means Options.SlotOf, the log must have FormatPlan.
	Plan placement.Plan
}

func (BeginTerm) operation()      {}
func (PrepareTxn) operation()     {}
func (CommitOnePhase) operation() {}
func (CommitTxn) operation()      {}
func (CommitMany) operation()     {}
func (AbortTxn) operation()       {}
func (Fence) operation()          {}
func (EndTxn) operation()         {}
func (Advance) operation()        {}
func (AssignSlots) operation()    {}

// Result is the result of applying an Operation.
type Result struct {
	// Verdict is about an attempt; for CommitMany, Lead, EndTxn, Advance and Own only its Shard, View and Op are set.
	//
	// Status Aborted with a non-zero Op is a decision of the log. Status Refused with Op zero means that this copy
	// certainly had no effect, while another copy may still have one (reasons OtherLead, Limit, Invariant).
	Verdict txn.Verdict
	// TookEffect: the state has changed, apart from what it counts.
	TookEffect bool
	// Each has the results of a CommitMany, as single CommitTxn would have had them.
	Each []Result
}

// Value is the result of a read.
type Value struct {
	Present bool
	// Value belongs to the state and must not be changed; nil when absent.
	Value []byte
	// Version is the timestamp of the write that was read. For an absent object it is that of the tombstone, or the one at which it
	// expired, or 0.
	Version txn.Timestamp
	// Print names all the writes that made the value; 0 if the object is absent. See txn.PrintOfWrite.
	Print uint64
	// Expires is the timestamp from which on the object is absent; 0: none.
	Expires txn.Timestamp
	// Composed: the newest write is a change, or the object expires some time. Then the timestamp of that write alone does not say
	// whether the value is still the same.
	Composed bool
}

// Unended is a committed transaction with several participants that has no END yet.
type Unended struct {
	Attempt      txn.Attempt
	Participants []txn.ShardID // must not be changed
}

// Counters describe a State. All fields except InvariantBreaks are current sizes.
type Counters struct {
	Versions   int
	Prepared   int
	Decisions  int
	Unended    int
	ReadStamps int
	// InvariantBreaks is the number of operations in the whole life of the group that were invalid or contradicted
	// the records. It is zero unless something is wrong.
	InvariantBreaks uint64
}

// wellFormed reports whether an attempt is valid at all.
func wellFormed(attempt txn.Attempt) bool {
	return attempt.Number != 0 && attempt.TS != 0 && attempt.ID.Home != 0
}

// wellFormedTxn reports whether a transaction fulfils the contract of txn.Transaction, as far as the rules rely on
// it.
func (s *State) wellFormedTxn(t *txn.Transaction) bool {
	if t == nil || !wellFormed(t.Attempt) || len(t.Reads) > txn.KeysMax || len(t.Writes) > txn.KeysMax || len(t.Ranges) > txn.RangesMax ||
		len(t.Participants) > txn.ParticipantsMax {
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
		if !s.wellFormedWrite(w) {
			return false
		}
	}
	return len(t.Conditions) == 0 || s.format >= FormatAtomicOps
}

// wellFormedWrite reports whether the log may have a write of this kind.
func (s *State) wellFormedWrite(w *txn.WriteEntry) bool {
	return w.Until == 0 && (!needsAtomicOps(w) || s.format >= FormatAtomicOps && w.Check() == nil)
}

func contains(ascending []txn.ShardID, shard txn.ShardID) bool {
	_, found := slices.BinarySearch(ascending, shard)
	return found
}
