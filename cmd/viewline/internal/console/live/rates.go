package live

import (
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// previous returns a replica's status at the previous survey, or nil if its counters cannot be compared with it: the replica
// missed one of the surveys, or has restarted.
func (sum *summarizer) previous(r *operator.Replica) *operator.Replica {
	last := sum.last[replicaID{r.Group, r.Replica}]
	if r.Error != "" || last.Replica == nil || !last.at.Equal(sum.at) || r.CPUSeconds < last.CPUSeconds ||
		counters.OfShard(r.Counters).Committed < counters.OfShard(last.Counters).Committed {
		return nil
	}
	return last.Replica
}

// addRates computes a group's rates and adds them to the cluster's. Every replica counts what it applies, also while it replays
// its log or catches up, so those counters come from the one that had applied the most. Only a primary counts rejections.
func (sum *summarizer) addRates(total *Point, g *Group, members []operator.Replica, now time.Time) {
	seconds, newest := now.Sub(sum.at).Seconds(), uint64(0)
	if seconds <= 0 {
		return
	}
	rate := func(count, before uint64) float64 { return float64(count-min(count, before)) / seconds }
	addAborts := func(counts, before map[string]uint64) {
		for reason, count := range counts {
			if aborts := rate(count, before[reason]); aborts > 0 {
				if total.AbortsByReason == nil {
					total.AbortsByReason = map[string]float64{}
				}
				total.AbortsByReason[reasonText(reason)] += aborts
				g.Aborts += aborts
			}
		}
	}
	var best, bestBefore *operator.Replica
	for i := range members {
		r := &members[i]
		if last := sum.last[replicaID{r.Group, r.Replica}]; last.Replica != nil {
			newest = max(newest, last.Applied)
		}
		before := sum.previous(r)
		if before == nil || r.Witness {
			continue
		}
		addAborts(counters.Rejections(r.Counters), counters.Rejections(before.Counters))
		total.Refused += rate(counters.OfShard(r.Counters).CallsRefused, counters.OfShard(before.Counters).CallsRefused)
		if best == nil || before.Applied > bestBefore.Applied || before.Applied == bestBefore.Applied && r.Applied > best.Applied {
			best, bestBefore = r, before
		}
	}
	if best != nil && best.Applied > newest {
		// Only the part of its operations that no replica had applied before is new.
		seconds *= float64(best.Applied-bestBefore.Applied) / float64(best.Applied-newest)
		g.Commits = rate(counters.OfShard(best.Counters).Committed, counters.OfShard(bestBefore.Counters).Committed)
		addAborts(counters.Aborts(best.Counters), counters.Aborts(bestBefore.Counters))
	}
	total.Commits, total.Aborts = total.Commits+g.Commits, total.Aborts+g.Aborts
}

// addWaits adds the wait queues of a primary. before is its previous status, or nil.
func (p *Point) addWaits(r, before *operator.Replica) {
	now := counters.OfShard(r.Counters)
	p.Waiting += now.QueueWaiters
	if before == nil {
		return
	}
	if then := counters.OfShard(before.Counters); now.QueueWaits > then.QueueWaits {
		waited := uint64(max(now.QueueWaitTime-then.QueueWaitTime, 0).Microseconds())
		p.MeanWaitMicros = max(p.MeanWaitMicros, waited/(now.QueueWaits-then.QueueWaits))
	}
}

// longerWait returns the longer of a wait, which may be nil, and that of an event.
func longerWait(longest *Wait, e *trace.Event) *Wait {
	if r := e.Request; r != nil && r.Wait != nil && (longest == nil || r.Wait.Micros > longest.Micros) {
		return &Wait{*r.Wait, e.Group}
	}
	return longest
}

// reasonText converts the label of a counter to the reason in events.
func reasonText(label string) string {
	if number, known := pb.Reason_value["REASON_"+strings.ToUpper(label)]; known {
		return txn.Reason(number).String()
	}
	return label
}

const (
	latencyPolls      = 5
	latencySamplesMax = 4096 // for one poll
)

// latencies holds the durations of the commits that were traced during the last polls, newest first.
type latencies [latencyPolls][]int64

func (l *latencies) add(r *trace.Request) {
	if r == nil || r.Verdict == nil || len(r.Participants) == 0 || len(l[0]) == latencySamplesMax {
		return
	}
	if r.Verdict.Status == txn.StatusCommitted.String() || r.Verdict.Status == txn.StatusPrepared.String() {
		l[0] = append(l[0], r.Micros)
	}
}

// next returns the percentiles, or nil, and starts the next poll's interval.
func (l *latencies) next() *Latency {
	all := slices.Concat(l[:]...)
	copy(l[1:], l[:])
	l[0] = nil
	if len(all) == 0 {
		return nil
	}
	slices.Sort(all)
	return &Latency{P50Micros: all[len(all)/2], P99Micros: all[len(all)*99/100], Samples: len(all)}
}
