package commit

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/viewline/viewline/txn"
)

// The defaults of Options, and the bounds of the backoff before a retry, which doubles each time.
const (
	DefaultAttemptsMax      = 8
	defaultCopiesMax        = 1
	defaultTriesMax         = 20
	DefaultBackoffMillisMin = 10
	DefaultBackoffMillisMax = 1000
)

// Options tune a Machine. The zero value is valid.
type Options struct {
	// AttemptsMax limits the attempts of one transaction; after that the answer is Aborted with Rerun. 0 means 8.
	AttemptsMax int
	// AttemptSpan is the largest distance between the timestamps of the first and the last attempt. The answer to a
	// slower transaction is Aborted with Rerun. It must not exceed history.Options.AttemptSpan of any shard. 0 means
	// txn.AttemptSpan.
	AttemptSpan txn.Timestamp
	// CopiesMax limits the copies of one PrepareTxn or CommitOnePhase to one participant. When all are lost, the
	// participant is fenced. With 2 copies, a transaction can survive a change of primary without a new timestamp. 0
	// means 1; the maximum is 8.
	CopiesMax int
	// TriesMax limits the tries of each CommitTxn and AbortTxn, and of each fence once the caller has its answer; the
	// terminators finish the rest. Until then a fence is retried without limit. 0 means 20.
	TriesMax int
}

// errOptions matches every error of Validate.
var errOptions = errors.New("commit: bad options")

// Validate reports the first field that is out of range, as an errOptions.
func (o Options) Validate() error {
	o = o.withDefaults()
	switch {
	case o.AttemptsMax < 1:
		return fmt.Errorf("%w: AttemptsMax is %d, at least 1 is needed", errOptions, o.AttemptsMax)
	case o.CopiesMax < 1 || o.CopiesMax > 8:
		return fmt.Errorf("%w: CopiesMax is %d, it must be 1 to 8", errOptions, o.CopiesMax)
	case o.TriesMax < 1:
		return fmt.Errorf("%w: TriesMax is %d, at least 1 is needed", errOptions, o.TriesMax)
	default:
		return nil
	}
}

func (o Options) withDefaults() Options {
	o.AttemptsMax = cmp.Or(o.AttemptsMax, DefaultAttemptsMax)
	o.AttemptSpan = cmp.Or(o.AttemptSpan, txn.AttemptSpan)
	o.CopiesMax = cmp.Or(o.CopiesMax, defaultCopiesMax)
	o.TriesMax = cmp.Or(o.TriesMax, defaultTriesMax)
	return o
}

// Part is one participant's part of the transaction. Reads, writes and conditions are ascending by OID; each may be
// empty.
type Part struct {
	Shard      txn.ShardID
	Reads      []txn.ReadEntry
	Writes     []txn.WriteEntry
	Ranges     []txn.RangeEntry
	Conditions []txn.Condition
}

// errParts means that the participants are not valid for a transaction.
var errParts = errors.New("commit: bad participants")

// checkParts checks that the participants ascend and include the home shard. The home shard's record determines the
// transaction's outcome, so it takes part in every attempt even if it has nothing to read or write.
func checkParts(home txn.ShardID, parts []Part) error {
	if len(parts) == 0 || len(parts) > txn.ParticipantsMax {
		return fmt.Errorf("%w: there are %d, 1 to %d are allowed", errParts, len(parts), txn.ParticipantsMax)
	}
	homeTakesPart := false
	for i, part := range parts {
		if i > 0 && parts[i-1].Shard >= part.Shard {
			return fmt.Errorf("%w: shard %d after shard %d", errParts, part.Shard, parts[i-1].Shard)
		}
		homeTakesPart = homeTakesPart || part.Shard == home
	}
	if !homeTakesPart {
		return fmt.Errorf("%w: the home shard %d is not among them", errParts, home)
	}
	return nil
}
