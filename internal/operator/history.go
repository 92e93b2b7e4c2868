package operator

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/health/counters"
	"github.com/viewline/viewline/txn"
)

// OldestSnapshot is the oldest snapshot at which all shards can be read.
type OldestSnapshot struct {
	Timestamp txn.Timestamp `json:"timestamp,string"`
	// Time is the next whole second, so that it can be read too.
	Time time.Time `json:"time"`
	// Shard has the shortest history.
	Shard uint32 `json:"shard"`
}

// OldestSnapshotOf returns the oldest snapshot of a cluster, or nil if that is unknown.
func OldestSnapshotOf(replicas []Replica) *OldestSnapshot {
	var oldest OldestSnapshot
	known := map[uint32]bool{0: true} // the coordinator has no history
	for i := range replicas {
		r := &replicas[i]
		shard := counters.OfShard(r.Counters)
		known[r.Group] = known[r.Group] || r.Serving || shard.InTermWithoutSlots
		if ts := txn.Timestamp(shard.OldestReadable); r.Serving && ts > oldest.Timestamp {
			oldest = OldestSnapshot{Timestamp: ts, Time: time.Unix(int64(ts.Millis()/1000+1), 0).UTC(), Shard: r.Group}
		}
	}
	for _, served := range known {
		if !served {
			return nil
		}
	}
	if oldest.Timestamp == 0 {
		return nil
	}
	return &oldest
}

// Line returns the line of `viewline status`, or "" for nil.
func (o *OldestSnapshot) Line(now time.Time) string {
	if o == nil {
		return ""
	}
	return fmt.Sprintf("History: all keys can be read back to %s (%v ago)\n",
		o.Time.Format(time.RFC3339), max(now.Sub(o.Time), 0).Truncate(time.Second))
}
