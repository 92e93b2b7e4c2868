package bench

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// roundTripMax bounds the round-trip time. Above it, backups time out and keep changing views.
const roundTripMax = 500 * time.Millisecond

// Regions places the replicas and the clients in regions, and gives the latency between them.
type Regions struct {
	// Replicas has the region of each replica, the same in every group.
	Replicas map[uint32]string `json:"replicas"`
	Clients  string            `json:"clients"`
	// Primaries is the region of all primaries when the load starts; empty: any.
	Primaries string `json:"primaries,omitempty"`
	// RoundTrips has the round-trip time between two regions, keyed by their sorted names: "asia eu".
	RoundTrips map[string]time.Duration `json:"round_trips_ns"`
}

// ParseRegions reads a file such as
//
//	replica 1 in eu
//	replica 2 in us
//	replica 3 in asia
//	clients in eu
//	primaries in eu     # when the load begins; without this line, anywhere
//	eu us 80ms          # the round-trip time
//	eu asia 160ms
//	us asia 120ms
//
// Errors match ErrOptions and name the line.
func ParseRegions(r io.Reader) (*Regions, error) {
	regions := &Regions{Replicas: map[uint32]string{}, RoundTrips: map[string]time.Duration{}}
	if err := eachStatement(r, regions.read); err != nil {
		return nil, err
	}
	return regions, regions.validate()
}

// String returns the lines of ParseRegions, with commas between them.
func (r *Regions) String() string {
	var lines []string
	for _, replica := range slices.Sorted(maps.Keys(r.Replicas)) {
		lines = append(lines, fmt.Sprintf("replica %d in %s", replica, r.Replicas[replica]))
	}
	lines = append(lines, "clients in "+r.Clients)
	if r.Primaries != "" {
		lines = append(lines, "primaries in "+r.Primaries)
	}
	for _, pair := range slices.Sorted(maps.Keys(r.RoundTrips)) {
		lines = append(lines, pair+" "+r.RoundTrips[pair].String())
	}
	return strings.Join(lines, ", ")
}

func (r *Regions) read(words []string) error {
	switch {
	case words[0] == "replica" && len(words) == 4 && words[2] == "in":
		replica, err := strconv.ParseUint(words[1], 10, 32)
		if err != nil || replica < 1 || replica > replicasMax {
			return fmt.Errorf("there is no replica %q: they are 1 to %d", words[1], replicasMax)
		}
		if r.Replicas[uint32(replica)] != "" {
			return fmt.Errorf("replica %d is already in %s", replica, r.Replicas[uint32(replica)])
		}
		r.Replicas[uint32(replica)] = words[3]
	case (words[0] == "clients" || words[0] == "primaries") && len(words) == 3 && words[1] == "in":
		place := &r.Clients
		if words[0] == "primaries" {
			place = &r.Primaries
		}
		if *place != "" {
			return fmt.Errorf("the %s are already in %s", words[0], *place)
		}
		*place = words[2]
	case len(words) == 3:
		trip, err := parseDuration(words[2])
		if err != nil {
			return err
		}
		if trip > roundTripMax {
			return fmt.Errorf("%v between %s and %s is too long: a group cannot keep a primary with round trips above %v", trip, words[0], words[1], roundTripMax)
		}
		if _, twice := r.RoundTrips[regionPair(words[0], words[1])]; twice {
			return fmt.Errorf("%s and %s already have a round-trip time", words[0], words[1])
		}
		r.RoundTrips[regionPair(words[0], words[1])] = trip
	default:
		return fmt.Errorf("unexpected %q; use one of: replica 1 in REGION, clients in REGION, primaries in REGION, REGION REGION 80ms", words)
	}
	return nil
}

// regionPair returns the key of RoundTrips for two regions.
func regionPair(a, b string) string { return min(a, b) + " " + max(a, b) }

func (r *Regions) validate() error {
	if r.Clients == "" {
		return fmt.Errorf("%w: the regions lack a line: clients in REGION", ErrOptions)
	}
	for replica := uint32(1); replica <= uint32(max(len(r.Replicas), 1)); replica++ {
		if r.Replicas[replica] == "" {
			return fmt.Errorf("%w: the regions lack a line: replica %d in REGION", ErrOptions, replica)
		}
	}
	if r.Primaries != "" && r.primaryReplica() == 0 {
		return fmt.Errorf("%w: the primaries cannot be in %s, which has no replica", ErrOptions, r.Primaries)
	}
	usedRegions := append(slices.Sorted(maps.Values(r.Replicas)), r.Clients)
	var missing error
	for i, a := range usedRegions {
		for _, b := range usedRegions[i+1:] {
			if _, known := r.RoundTrips[regionPair(a, b)]; a != b && !known {
				missing = fmt.Errorf("%w: the regions lack the round-trip time for %s", ErrOptions, regionPair(a, b))
			}
		}
	}
	for pair := range r.RoundTrips {
		var a, b string
		if _, err := fmt.Sscan(pair, &a, &b); err != nil || !slices.Contains(usedRegions, a) || !slices.Contains(usedRegions, b) {
			missing = errors.Join(missing, fmt.Errorf("%w: the round trip %s names a region without replicas or clients", ErrOptions, pair))
		}
	}
	return missing
}

// primaryReplica returns the first replica in the primaries' region, or 0.
func (r *Regions) primaryReplica() uint32 {
	for replica := uint32(1); replica <= replicasMax; replica++ {
		if region, placed := r.Replicas[replica]; placed && region == r.Primaries {
			return replica
		}
	}
	return 0
}

// oneWay returns the latency of a message between two regions. Within a region it is 0 unless the file sets it.
func (r *Regions) oneWay(a, b string) time.Duration { return r.RoundTrips[regionPair(a, b)] / 2 }
