package terminate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/viewline/viewline/txn"
)

// The defaults of Options.
const (
	DefaultTriesMax         = 10
	DefaultBackoffMillisMin = 20
	DefaultBackoffMillisMax = 1000
)

// Options tune a Machine. The zero value is valid.
type Options struct {
	// TriesMax limits the tries of each request. Another terminator continues later, as long as a shard has the attempt
	// prepared or lacks its EndTxn. The fences of NewOutcome are retried without limit while the caller waits. 0 means
	// 10.
	TriesMax int
	// BackoffMillisMin and BackoffMillisMax bound the backoff before a retry, which doubles each time. 0 means 20 and
	// 1000.
	BackoffMillisMin uint32
	BackoffMillisMax uint32
}

// ErrOptions matches every error of Validate.
var ErrOptions = errors.New("terminate: bad options")

// Validate reports the first field that is out of range, as an ErrOptions.
func (o Options) Validate() error {
	o = o.withDefaults()
	switch {
	case o.TriesMax < 1:
		return fmt.Errorf("%w: TriesMax is %d, at least 1 is needed", ErrOptions, o.TriesMax)
	case o.BackoffMillisMin > o.BackoffMillisMax:
		return fmt.Errorf("%w: BackoffMillisMin %d is above BackoffMillisMax %d", ErrOptions, o.BackoffMillisMin, o.BackoffMillisMax)
	default:
		return nil
	}
}

func (o Options) withDefaults() Options {
	o.TriesMax = cmp.Or(o.TriesMax, DefaultTriesMax)
	o.BackoffMillisMin = cmp.Or(o.BackoffMillisMin, DefaultBackoffMillisMin)
	o.BackoffMillisMax = cmp.Or(o.BackoffMillisMax, max(DefaultBackoffMillisMax, o.BackoffMillisMin))
	return o
}

// ErrParticipants means that the participants are not valid for a transaction.
var ErrParticipants = errors.New("terminate: bad participants")

func checkParticipants(self txn.ShardID, participants []txn.ShardID) error {
	if len(participants) == 0 || len(participants) > txn.ParticipantsMax {
		return fmt.Errorf("%w: there are %d, 1 to %d are allowed", ErrParticipants, len(participants), txn.ParticipantsMax)
	}
	found := false
	for i, shard := range participants {
		if i > 0 && participants[i-1] >= shard {
			return fmt.Errorf("%w: shard %d after shard %d", ErrParticipants, shard, participants[i-1])
		}
		found = found || shard == self
	}
	if !found {
		return fmt.Errorf("%w: the shard's own number %d is not among them", ErrParticipants, self)
	}
	return nil
}
