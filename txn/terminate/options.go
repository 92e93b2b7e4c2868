package terminate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/viewline/viewline/txn"
)

// The defaults of Options, and the bounds of the backoff before a retry, which doubles each time.
const (
	defaultTriesMax         = 10
	defaultBackoffMillisMin = 20
	defaultBackoffMillisMax = 1000
)

// Options tune a Machine. The zero value is valid.
type Options struct {
	// TriesMax limits the tries of each request. Another terminator continues later, as long as a shard has the attempt
	// prepared or lacks its EndTxn. The fences of NewOutcome are retried without limit while the caller waits. 0 means
	// 10.
	TriesMax int
}

// errOptions matches every error of Validate.
var errOptions = errors.New("terminate: bad options")

// Validate reports the first field that is out of range, as an errOptions.
func (o Options) Validate() error {
	if o.TriesMax < 0 {
		return fmt.Errorf("%w: TriesMax is %d, at least 1 is needed", errOptions, o.TriesMax)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.TriesMax = cmp.Or(o.TriesMax, defaultTriesMax)
	return o
}

// errParticipants means that the participants are not valid for a transaction.
var errParticipants = errors.New("terminate: bad participants")

func checkParticipants(self txn.ShardID, participants []txn.ShardID) error {
	if len(participants) == 0 || len(participants) > txn.ParticipantsMax {
		return fmt.Errorf("%w: there are %d, 1 to %d are allowed", errParticipants, len(participants), txn.ParticipantsMax)
	}
	found := false
	for i, shard := range participants {
		if i > 0 && participants[i-1] >= shard {
			return fmt.Errorf("%w: shard %d after shard %d", errParticipants, shard, participants[i-1])
		}
		found = found || shard == self
	}
	if !found {
		return fmt.Errorf("%w: the shard's own number %d is not among them", errParticipants, self)
	}
	return nil
}
