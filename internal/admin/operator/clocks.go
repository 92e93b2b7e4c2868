package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// clockSkewMin is the smallest reported difference between a clock and the others, not counting the uncertainty of
// the measurement.
const clockSkewMin = 2 * time.Second

// clockOffset is the offset of a node's clock from the local clock.
type clockOffset struct {
	known       bool
	ahead       time.Duration
	uncertainty time.Duration // half the round-trip time
	responded   time.Time     // by the local clock
}

func readClock(response *pb.NodeStatusResponse, asked, responded time.Time) clockOffset {
	if response.GetClock() == 0 {
		return clockOffset{}
	}
	doubt := responded.Sub(asked) / 2
	ahead := time.UnixMicro(response.GetClock()).Sub(asked.Add(doubt))
	return clockOffset{known: true, ahead: ahead, uncertainty: doubt, responded: responded}
}

// compareClocks finds the clocks that differ from the median. The local clock does not count.
func compareClocks(replicas []Replica) {
	var all []clockOffset
	for i := range replicas {
		if clock := replicas[i].clock; clock.known {
			all = append(all, clock)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b clockOffset) int { return cmp.Compare(a.ahead, b.ahead) })
	middle := all[(len(all)-1)/2]
	for i := range replicas {
		clock := replicas[i].clock
		if off := clock.ahead - middle.ahead; clock.known && off.Abs() > clockSkewMin+clock.uncertainty+middle.uncertainty {
			replicas[i].ClockAheadSeconds = off.Seconds()
		}
	}
}

// describeClockSkew lists the skewed clocks, or returns "".
func describeClockSkew(replicas []Replica) string {
	var sentences []string
	for _, r := range OnePerProcess(replicas) {
		off, direction := time.Duration(r.ClockAheadSeconds*float64(time.Second)), "ahead of"
		if off == 0 {
			continue
		}
		if off < 0 {
			off, direction = -off, "behind"
		}
		name := fmt.Sprintf("coordinator %d", r.Replica)
		if r.Group != 0 {
			name = fmt.Sprintf("replica %d of shard %d", r.Replica, r.Group)
		}
		sentences = append(sentences, fmt.Sprintf(" The clock of %s is %s %s the others: synchronize it.", name, shortDuration(off), direction))
	}
	return strings.Join(sentences, "")
}

// shortDuration formats a duration without irrelevant seconds: 8h0m, 42s.
func shortDuration(d time.Duration) string {
	if d < time.Minute {
		return d.Round(time.Second).String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}
