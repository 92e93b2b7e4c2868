package operator

import (
	"fmt"
	"slices"
	"strings"
)

// describeClones lists the replicas that run in two processes, according to the counters of the nodes that hear from
// both, or returns "".
func describeClones(replicas []Replica) string {
	var sentences []string
	for i := range replicas {
		for name := range replicas[i].NodeCounters {
			var group, replica uint32
			if _, err := fmt.Sscanf(name, "peers_clones.%d.%d", &group, &replica); err != nil {
				continue
			}
			sentence := fmt.Sprintf(" Two processes run as replica %d of group %d: a copy of its directory was started; stop the copy.", replica, group)
			if !slices.Contains(sentences, sentence) {
				sentences = append(sentences, sentence)
			}
		}
	}
	slices.Sort(sentences)
	return strings.Join(sentences, "")
}
