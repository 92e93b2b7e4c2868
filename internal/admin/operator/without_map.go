package operator

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc"
)

const restoreAdvice = "restore a backup into a new cluster: viewline restore --help"

// SurveyWithoutMap surveys the replicas of the coordinator at some addresses, and those that they know.
func SurveyWithoutMap(ctx context.Context, addresses []string, dial ...grpc.DialOption) ([]Replica, error) {
	search := memberSearch{responses: map[string]Membership{}, failures: map[string]error{}}
	for _, address := range addresses {
		search.group.Members = append(search.group.Members, Member{Address: address})
	}
	for range roundsMax {
		if !search.queryNew(ctx, requestTimeout, dial) {
			break
		}
	}
	newest, err := search.newest()
	if err != nil {
		return nil, err
	}
	members := map[uint32]Member{}
	for _, member := range newest.AsGroup().Members {
		members[member.Replica] = member
	}
	for address, response := range search.responses {
		members[response.Self.Replica] = Member{Replica: response.Self.Replica, Address: address}
	}
	byReplica := func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) }
	sorted := slices.SortedFunc(maps.Values(members), byReplica)
	return Survey(ctx, []Group{{ID: coordinatorGroup, Members: sorted}}, dial...), nil
}

// AssessWithoutMap evaluates the result of SurveyWithoutMap. A replica without a map may know only the members with
// which it was created, so the verdict allows for others.
func AssessWithoutMap(replicas []Replica) Assessment {
	result := Assess(replicas)
	result.Health = Down
	result.Groups[0].Health = Down
	result.Sentence = "The coordinator needs a majority of its replicas, and may have more than these: start all its " +
		"nodes, and pass their addresses to --coordinators. If most have lost their data, it cannot restart; " +
		"see docs/operate/FAILURES.md."
	if isWiped(replicas) {
		result.Sentence = "The coordinator cannot restart from these replicas: they have durability memory, and have " +
			"lost their data. If it has others, pass their addresses to --coordinators; otherwise " +
			restoreAdvice + "."
	}
	return result
}

// isWiped reports whether all replicas have restarted without the data that they kept only in memory.
func isWiped(replicas []Replica) bool {
	mayHaveData := func(r Replica) bool { return r.Durability != "memory" || r.Op > 0 }
	return !slices.ContainsFunc(replicas, mayHaveData) &&
		slices.ContainsFunc(replicas, func(r Replica) bool { return r.isRecovering() })
}
