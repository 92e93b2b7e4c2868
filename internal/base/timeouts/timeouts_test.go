package timeouts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	. "github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
)

func TestRelations(t *testing.T) {
	const retryEnds = RetryAgeMax + ReservationMax
	for reason, c := range map[string]struct{ shorter, longer time.Duration }{
		"a call that waits at one shard renews its other reservations in time": {Renewal + Blocked, ReservationMin},
		"a blocked response causes a renewal, also after half of the wait":     {Renewal, Blocked / 2},
		"the shortest wait in a queue does not look like a hung node":          {Blocked, Suspect},
		"a shard that uses half of a request's time can wait in full":          {Blocked, RequestMin / 2},
		"the renewal of a lease goes first after one blocked response":         {callopt.RenewalDelay - 1, Blocked},
		"a shard accepts the priority of the oldest remote call":               {AgeMax + Stall, PriorityWindow},
		"a shard accepts the priority of a retry for a whole turn":             {retryEnds + Stall, PriorityWindow},
		"a turn can last for the longest reservation":                          {ReservationMax, PriorityWindow},
		"a request that times out can suspect its node":                        {Suspect, RequestMin},
		"one lost request does not make a group unreachable":                   {RequestMin, Unreachable},
		"a client tries other replicas before it abandons a connection":        {Unreachable, Stall},
		"an idle watch does not look like a silent connection":                 {WatchPoll, Stall},
		"a watch outlasts the detection of a silent connection":                {Stall, WatchRequest},
	} {
		assert.Less(t, c.shorter, c.longer, reason)
	}
}
