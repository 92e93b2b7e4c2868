package operator

import (
	"fmt"
	"slices"
	"strings"
)

// stateHash is the hash of a replica's state after a given operation.
type stateHash struct {
	group    uint32
	at, hash uint64
}

// DivergenceWarning lists the replicas of a group whose state hashes differ after the same operation, or returns "".
func DivergenceWarning(replicas []Replica) string {
	holders := map[stateHash][]uint32{}
	var seen []stateHash
	for i := range replicas {
		r := &replicas[i]
		state := stateHash{r.Group, r.Counters["state_hash_at"], r.Counters["state_hash"]}
		if state.at == 0 {
			continue
		}
		if holders[state] == nil {
			seen = append(seen, state)
		}
		holders[state] = append(holders[state], r.Replica)
	}
	var sentences []string
	for i, one := range seen {
		for _, other := range seen[i+1:] {
			if one.group == other.group && one.at == other.at {
				sentences = append(sentences, fmt.Sprintf("Replicas of group %d hold different data after the same operations: %s and %s.",
					one.group, nameReplicas(holders[one]), nameReplicas(holders[other])))
			}
		}
	}
	if len(sentences) == 0 {
		return ""
	}
	return strings.Join(sentences, " ") + " Replace the replica that differs from the majority, as if its disk were lost."
}

// nameReplicas names replicas of one group: "replicas 1, 2".
func nameReplicas(replicas []uint32) string {
	slices.Sort(replicas)
	text := strings.Trim(strings.ReplaceAll(fmt.Sprint(replicas), " ", ", "), "[]")
	if len(replicas) == 1 {
		return "replica " + text
	}
	return "replicas " + text
}
