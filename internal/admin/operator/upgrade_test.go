package operator

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// upgradeCluster is a cluster of three shards with one node each, and a coordinator, whose responses a test sets.
type upgradeCluster struct {
	mu     sync.Mutex
	groups []Group
	format map[uint32]uint32 // of each shard's log
	knows  map[uint32]uint32 // what each shard's node knows
	// refuse holds the successive errors of RaiseFormat.
	refuse []pb.Code
	raised []uint32
}

type upgradeNode struct {
	admin
	of    *upgradeCluster
	group uint32
}

func (n *upgradeNode) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	n.of.mu.Lock()
	defer n.of.mu.Unlock()
	return &pb.NodeStatusResponse{Version: "1.2", Replicas: []*pb.ReplicaStatus{
		{Group: n.group, Replica: 1, Status: "normal", Serving: true, Format: n.of.format[n.group], NewestFormat: n.of.knows[n.group]},
	}}, nil
}

func (n *upgradeNode) RaiseFormat(_ context.Context, request *pb.RaiseFormatRequest) (*pb.RaiseFormatResponse, error) {
	n.of.mu.Lock()
	defer n.of.mu.Unlock()
	if len(n.of.refuse) > 0 {
		code := n.of.refuse[0]
		n.of.refuse = n.of.refuse[1:]
		return &pb.RaiseFormatResponse{Error: &pb.Error{Code: code, Message: "because"}}, nil
	}
	n.of.format[n.group] = request.GetFormat()
	n.of.raised = append(n.of.raised, n.group)
	return &pb.RaiseFormatResponse{}, nil
}

func raised(group, before, after uint32) GroupFormat {
	return GroupFormat{Group: group, Before: before, Format: after}
}

func newUpgradeCluster(t *testing.T) *upgradeCluster {
	u := &upgradeCluster{format: map[uint32]uint32{0: 2, 1: 1, 2: 1, 3: 1}, knows: map[uint32]uint32{0: 2, 1: 2, 2: 2, 3: 2}}
	for group := range uint32(4) {
		address := serveAdmin(t, &upgradeNode{of: u, group: group})
		u.groups = append(u.groups, Group{ID: group, Members: []Member{{Replica: 1, Address: address}}})
	}
	return u
}

func TestUpgrade(t *testing.T) { synctest.Test(t, testUpgrade) }

func testUpgrade(t *testing.T) {
	u := newUpgradeCluster(t)
	u.format[2] = 2
	rehearsed, err := Upgrade(t.Context(), u.groups, UpgradeOptions{Dial: onNetwork, DryRun: true})
	require.NoError(t, err)
	require.Equal(t, UpgradeResult{Format: 2, Coordinator: 2, DryRun: true, Groups: []GroupFormat{raised(0, 2, 2), raised(1, 1, 1), raised(2, 2, 2), raised(3, 1, 1)}, Blockers: []Blocker{}}, rehearsed)
	require.Equal(t, "2 shards have format 1, and all nodes support format 2, which older releases cannot read. To use it: viewline upgrade.",
		UpgradeNote(Assess(Survey(t.Context(), u.groups, onNetwork...)).Groups))

	u.refuse = []pb.Code{pb.Code_CODE_NOT_PRIMARY, pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_OUTCOME_UNKNOWN}
	var reasons []string
	done, err := Upgrade(t.Context(), u.groups, UpgradeOptions{Dial: onNetwork, Progress: func(_ GroupFormat, why error) {
		if why != nil {
			reasons = append(reasons, why.Error())
		}
	}})
	require.NoError(t, err)
	require.Equal(t, []GroupFormat{raised(0, 2, 2), raised(1, 1, 2), raised(2, 2, 2), raised(3, 1, 2)}, done.Groups)
	require.Equal(t, []uint32{1, 3}, u.raised, "not those that have it")
	require.Equal(t, []string{"because", "because", "because", "because"}, reasons)

	again, err := Upgrade(t.Context(), u.groups, UpgradeOptions{Dial: onNetwork})
	require.NoError(t, err)
	require.Equal(t, []GroupFormat{raised(0, 2, 2), raised(1, 2, 2), raised(2, 2, 2), raised(3, 2, 2)}, again.Groups)
	require.Len(t, u.raised, 2)
	require.Empty(t, UpgradeNote(Assess(Survey(t.Context(), u.groups, onNetwork...)).Groups))
}

// As long as one replica is missing, in whichever group, nothing is changed.
func TestUpgradeNeedsEveryReplica(t *testing.T) { synctest.Test(t, testUpgradeNeedsEveryReplica) }

func testUpgradeNeedsEveryReplica(t *testing.T) {
	u := newUpgradeCluster(t)
	u.knows[2] = 0
	u.groups[3].Members = append(u.groups[3].Members, Member{Replica: 2, Address: unused(t)})
	done, err := Upgrade(t.Context(), u.groups, UpgradeOptions{Dial: onNetwork})
	require.ErrorIs(t, err, ErrUpgradeBlocked)
	require.ErrorContains(t, err, "replica 1 of shard 2 at "+u.groups[2].Members[0].Address+" runs an older program")
	require.ErrorContains(t, err, "replica 2 of shard 3 at "+u.groups[3].Members[1].Address+" is unreachable")
	require.Len(t, done.Blockers, 2)
	require.Empty(t, u.raised)
	require.Empty(t, UpgradeNote(Assess(Survey(t.Context(), u.groups, onNetwork...)).Groups), "a node has to be replaced first")

	u.format[2], u.format[3] = 2, 2 // such groups need nobody
	_, err = Upgrade(t.Context(), u.groups, UpgradeOptions{Dial: onNetwork})
	require.NoError(t, err)
	require.Equal(t, []uint32{1}, u.raised)
}

// status offers an upgrade only when it would be accepted, and not for a new shard, which gets its format when it first serves.
func TestUpgradeNoteRequiresHealthyCluster(t *testing.T) {
	synctest.Test(t, testUpgradeNoteRequiresHealthyCluster)
}

func testUpgradeNoteRequiresHealthyCluster(t *testing.T) {
	of := func(health Health) []GroupHealth {
		return []GroupHealth{{Health: Healthy, Format: 1, NewestFormat: 1}, {Group: 1, Health: Healthy, Format: 1, NewestFormat: 2}, {Group: 2, Health: health, Format: 1, NewestFormat: 2}}
	}
	require.Contains(t, UpgradeNote(of(Healthy)), "2 shards have format 1")
	for _, health := range []Health{Reduced, Waiting, Down} {
		require.Empty(t, UpgradeNote(of(health)))
	}
}

// If a group fails permanently or times out, the groups before it stay upgraded.
func TestPartialUpgrade(t *testing.T) { synctest.Test(t, testPartialUpgrade) }

func testPartialUpgrade(t *testing.T) {
	for _, code := range []pb.Code{pb.Code_CODE_INVALID_ARGUMENT, pb.Code_CODE_UNAVAILABLE} {
		u := newUpgradeCluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		done, err := Upgrade(ctx, u.groups, UpgradeOptions{Dial: onNetwork, Progress: func(group GroupFormat, why error) {
			if group.Group == 2 && why == nil {
				u.mu.Lock()
				u.refuse = []pb.Code{code}
				u.mu.Unlock()
			} else if why != nil {
				cancel()
			}
		}})
		cancel()
		require.ErrorIs(t, err, ErrNotUpgraded)
		require.ErrorContains(t, err, "shard 2: ")
		require.ErrorContains(t, err, "because")
		require.Equal(t, []GroupFormat{raised(0, 2, 2), raised(1, 1, 2), raised(2, 1, 1), raised(3, 1, 1)}, done.Groups)
	}
}

func TestPlanMoves(t *testing.T) {
	for name, c := range map[string]struct {
		format, otherSupports uint32
		enabled, onlyMoves    bool
		want                  []uint32
	}{
		"an old format":         {format: 4, otherSupports: 8, want: []uint32{7, 8}},
		"only moves":            {format: 6, otherSupports: 8, onlyMoves: true, want: []uint32{7}},
		"an older node":         {format: 6, otherSupports: 6, want: []uint32{7}},
		"the newest format":     {format: 8, otherSupports: 8, want: []uint32{7}},
		"after an interruption": {format: 7, otherSupports: 8, enabled: true, want: []uint32{8}},
		"nothing to do":         {format: 8, otherSupports: 8, enabled: true},
	} {
		plan := planMoves([]Replica{
			{Group: 1, Replica: 1, Format: c.format, NewestFormat: 8, supportsMoves: true, movesEnabled: c.enabled},
			{Group: 1, Replica: 2, Format: 1, NewestFormat: c.otherSupports, supportsMoves: true},
		}, c.onlyMoves)
		require.Empty(t, plan.Blockers, name)
		require.Equal(t, c.want, plan.Steps(plan.Groups[0]), name)
	}
	plan := planMoves([]Replica{{Group: 1, Format: 8, NewestFormat: 8}, {Group: 1, Error: "down"}}, false)
	require.Len(t, plan.Blockers, 1)
}

func TestStatusNamesANodeThatTheFenceRefuses(t *testing.T) {
	migrated, older := Replica{Address: "a:1", fenced: true, migrates: true}, Replica{Address: "b:1", Version: "1.2.0"}
	require.Contains(t, fenceWarning([]Replica{older, migrated}), "a:1 was migrated, and refuses the one at b:1, which runs 1.2.0")
	require.Empty(t, fenceWarning([]Replica{older, {migrates: true}}), "a rolling upgrade")
	require.Empty(t, fenceWarning([]Replica{migrated, {Error: "down"}}))
}
