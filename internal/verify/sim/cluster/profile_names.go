package cluster

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
)

// namedProfiles returns all fault profiles. nil stands for the base parameters.
func namedProfiles() []func(*Params) {
	return append(rareProfiles(), nil, failovers, laggingReplicas, inDoubt, longPartitions, forgottenOutcomes, rawClients, manyScans, atomicOps,
		staleReads, recentStaleReads, chains, atomicChains, brokenChains, overflows, expiryInFailover, rawShardAssigned, rawOverdue,
		briefMoves, movingScans, movingChains, movingHistory, joins, spills,
		boundedAdds, watchesInDoubt, sharedRuns, stampedFailovers, stampedMoves, suspensions, successiveReads)
}

// nameOf returns the name of a profile.
func nameOf(profile func(*Params)) string {
	if profile == nil {
		return "ordinary"
	}
	name := runtime.FuncForPC(reflect.ValueOf(profile).Pointer()).Name()
	return name[strings.LastIndexByte(name, '.')+1:]
}

// Profile returns the function that draws a seed's parameters with one fault profile, as this package's tests do. For
// "" it returns DrawParams. The error for an unknown name lists the profiles.
func Profile(name string) (func(seed uint64) Params, error) {
	if name == "" {
		return DrawParams, nil
	}
	var names []string
	for _, profile := range namedProfiles() {
		if nameOf(profile) == name {
			return func(seed uint64) Params {
				p := DrawBaseParams(seed)
				if profile != nil {
					profile(&p)
				}
				return p
			}, nil
		}
		names = append(names, nameOf(profile))
	}
	return nil, fmt.Errorf("unknown profile %.40q: must be one of %s", name, strings.Join(names, ", "))
}

// ReplayFlags returns the flags with which `viewline sim cluster` and `viewline console` run a seed of a Profile.
func ReplayFlags(seed uint64, profile string) string {
	if profile == "" {
		return fmt.Sprint("--seed ", seed)
	}
	return fmt.Sprintf("--seed %d --profile %s", seed, profile)
}
