package bench

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The actions of a Fault.
const (
	kill            = "kill"     // sends SIGKILL to a replica's process
	restart         = "restart"  // starts all killed replicas of the group
	cut             = "cut"      // cuts the links between a replica and the rest of its group
	heal            = "heal"     // restores all links of the group
	transferPrimary = "transfer" // makes another replica the primary
)

// Fault is a failure, or a repair, that is injected during the measurement.
type Fault struct {
	Action string `json:"action"`
	// Replica is a number, or 0 for the primary.
	Replica uint32 `json:"replica,omitempty"`
	// Group is a shard's number; 0: the coordinator.
	Group uint32        `json:"group"`
	At    time.Duration `json:"at_ns"`
}

// String formats the fault in the syntax of ParseFaults.
func (f Fault) String() string {
	words := []string{f.Action}
	if needsReplica(f.Action) {
		if f.Replica == 0 {
			words = append(words, "primary")
		} else {
			words = append(words, "replica", strconv.Itoa(int(f.Replica)))
		}
	}
	if f.Group == 0 {
		words = append(words, "of coordinator")
	} else {
		words = append(words, "of shard", strconv.Itoa(int(f.Group)))
	}
	return strings.Join(words, " ")
}

// CutsLinks reports whether the fault needs a cluster whose links can be cut.
func (f Fault) CutsLinks() bool { return f.Action == cut }

func needsReplica(action string) bool { return action == kill || action == cut }

// ParseFaults reads lines such as
//
//	kill primary at 5s
//	restart at 8s
//	cut replica 2 of shard 1 at 10s
//	heal at 12s
//	transfer of coordinator at 15s
//
// The default group is shard 1. Errors match ErrOptions and name the line.
func ParseFaults(r io.Reader) ([]Fault, error) {
	var faults []Fault
	err := eachStatement(r, func(words []string) error {
		fault, err := parseFault(words)
		faults = append(faults, fault)
		return err
	})
	slices.SortStableFunc(faults, func(a, b Fault) int { return int(a.At - b.At) })
	return faults, err
}

func parseFault(words []string) (Fault, error) {
	fault := Fault{Action: words[0], Group: 1}
	if !slices.Contains([]string{kill, restart, cut, heal, transferPrimary}, fault.Action) {
		return fault, fmt.Errorf("unknown action %q; use kill, restart, cut, heal or transfer", words[0])
	}
	said := map[string]bool{}
	for words = words[1:]; len(words) > 0; {
		taken, err := fault.read(words)
		if err != nil {
			return fault, err
		}
		part := strings.Replace(words[0], "primary", "replica", 1) // both select the replica
		if said[part] {
			return fault, fmt.Errorf("duplicate %q: a fault has one replica, one group and one time", strings.Join(words[:taken], " "))
		}
		said[part], words = true, words[taken:]
	}
	if !said["at"] {
		return fault, fmt.Errorf("missing time, such as: at 5s")
	}
	return fault, nil
}

// read parses the next clause of a fault, and returns the number of words consumed.
func (f *Fault) read(words []string) (taken int, err error) {
	next := func(i int) string {
		if i < len(words) {
			return words[i]
		}
		return ""
	}
	number := func(word, what string) uint32 {
		n, failed := strconv.ParseUint(word, 10, 32)
		if failed != nil || n == 0 {
			err = fmt.Errorf("%q is not a %s number", word, what)
		}
		return uint32(n)
	}
	switch {
	case words[0] == "primary" && needsReplica(f.Action):
		return 1, nil
	case words[0] == "replica" && needsReplica(f.Action):
		if f.Replica = number(next(1), "replica"); f.Replica > replicasMax {
			err = fmt.Errorf("there is no replica %d: they are 1 to %d", f.Replica, replicasMax)
		}
		return 2, err
	case words[0] == "of" && next(1) == "coordinator":
		f.Group = 0
		return 2, nil
	case words[0] == "of" && next(1) == "shard":
		f.Group = number(next(2), "shard")
		return 3, err
	case words[0] == "at":
		f.At, err = parseDuration(next(1))
		return 2, err
	default:
		return 0, fmt.Errorf("unexpected %q; a valid fault is: %v at 5s", words[0], Fault{Action: f.Action, Group: 1})
	}
}
