package operator

import (
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/txn"
)

// TimestampsAhead returns how far the timestamps are ahead of the median of the coordinator's clocks. It returns 0 if
// the headroom of the high-water mark or the measurement can explain the difference.
func TimestampsAhead(replicas []Replica) time.Duration {
	primary := slices.IndexFunc(replicas, func(r Replica) bool { return r.Group == coordinatorGroup && r.Serving })
	if primary < 0 || !replicas[primary].clock.known {
		return 0
	}
	mark := txn.Timestamp(counters.HighWaterMark(replicas[primary].Counters))
	aheadOfLocal := time.UnixMilli(int64(mark.Millis())).Sub(replicas[primary].clock.responded)
	var ahead []time.Duration
	for i := range replicas {
		if r := &replicas[i]; r.Group == coordinatorGroup && r.clock.known {
			ahead = append(ahead, aheadOfLocal-r.clock.ahead-r.clock.uncertainty)
		}
	}
	slices.Sort(ahead)
	if median := ahead[(len(ahead)-1)/2]; median > clockSkewMin+timeouts.BoundAheadMillis*time.Millisecond {
		return median.Truncate(time.Second)
	}
	return 0
}

// TimestampsWarning says how far the timestamps are ahead of the clocks, or returns "".
func TimestampsWarning(replicas []Replica) string {
	ahead := TimestampsAhead(replicas)
	if ahead == 0 {
		return ""
	}
	return fmt.Sprintf("Timestamps are %v ahead of the clocks, and so are the times of snapshots, backups and "+
		"expiries. Until the clocks catch up, pass a timestamp to --at instead of a time.", ahead)
}
