package operator

import (
	"cmp"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/txn"
)

// OldestSnapshot is the oldest snapshot at which all shards can be read.
type OldestSnapshot struct {
	Timestamp txn.Timestamp `json:"timestamp,string"`
	// Time is the next whole second, so that it can be read too.
	Time time.Time `json:"time"`
	// Shard has the shortest history.
	Shard uint32 `json:"shard"`
	// regular is the shortest regular history of the shards with extra history, or 0.
	regular time.Duration
}

// OldestSnapshotOf returns the oldest snapshot of a cluster, or nil if that is unknown.
func OldestSnapshotOf(replicas []Replica) *OldestSnapshot {
	var oldest OldestSnapshot
	var regular time.Duration
	known := map[uint32]bool{0: true} // the coordinator has no history
	for i := range replicas {
		r := &replicas[i]
		shard := counters.OfShard(r.Counters)
		known[r.Group] = known[r.Group] || r.Serving || shard.InTermWithoutSlots
		if r.Serving && shard.HasExtraHistory {
			regular = min(cmp.Or(regular, shard.RegularHistory), shard.RegularHistory)
		}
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
	oldest.regular = regular
	return &oldest
}

// Line returns the line of `viewline status`, or "" for nil.
func (o *OldestSnapshot) Line(now time.Time) string {
	if o == nil {
		return ""
	}
	age := max(now.Sub(o.Time), 0).Truncate(time.Second)
	line := fmt.Sprintf("History: all keys can be read back to %s (%v ago)", o.Time.Format(time.RFC3339), age)
	if o.regular > 0 && age > o.regular {
		line += fmt.Sprintf("; a bulk change can shorten that to %v", o.regular)
	}
	return line + "\n"
}
