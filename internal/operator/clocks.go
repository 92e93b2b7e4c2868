package operator

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// clockOffMin is the smallest reported difference between a clock and the others, not counting the uncertainty of
// the measurement.
const clockOffMin = 2 * time.Second

// reading is the clock of a node's machine, relative to the local one.
type reading struct {
	known bool
	ahead time.Duration
	doubt time.Duration // uncertainty: the answer was made at some moment between request and response
}

func readClock(response *pb.NodeStatusResponse, asked, answered time.Time) reading {
	if response.GetClock() == 0 {
		return reading{}
	}
	doubt := answered.Sub(asked) / 2
	return reading{known: true, ahead: time.UnixMicro(response.GetClock()).Sub(asked.Add(doubt)), doubt: doubt}
}

// compareClocks finds the clocks that differ from the median. The local clock does not count.
func compareClocks(replicas []Replica) {
	var all []reading
	for i := range replicas {
		if clock := replicas[i].clock; clock.known {
			all = append(all, clock)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b reading) int { return cmp.Compare(a.ahead, b.ahead) })
	middle := all[(len(all)-1)/2]
	for i := range replicas {
		clock := replicas[i].clock
		if off := clock.ahead - middle.ahead; clock.known && off.Abs() > clockOffMin+clock.doubt+middle.doubt {
			replicas[i].ClockAheadSeconds = off.Seconds()
		}
	}
}

// clocksOff lists the clocks that are wrong, or returns "".
func clocksOff(replicas []Replica) string {
	var sentences []string
	for _, r := range OfProcesses(replicas) {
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
		sentences = append(sentences, fmt.Sprintf(" The clock of %s is %s %s the others: synchronize it.", name, brief(off), direction))
	}
	return strings.Join(sentences, "")
}

// brief formats a duration without irrelevant seconds: 8h0m, 42s.
func brief(d time.Duration) string {
	if d < time.Minute {
		return d.Round(time.Second).String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}
