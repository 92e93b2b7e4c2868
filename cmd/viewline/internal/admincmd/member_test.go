package admincmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func TestMemberList(t *testing.T) {
	a, out := &app{&cli.App{Output: "table"}}, &strings.Builder{}
	a.Out = out
	member := func(replica uint32, incarnation uint64) operator.EpochMember {
		return operator.EpochMember{Replica: replica, Address: fmt.Sprint("h:", replica), Incarnation: incarnation}
	}
	found := operator.Members{
		Membership:   operator.Membership{Group: 2, Epoch: 5, Members: []operator.EpochMember{member(1, 1), member(2, 7), member(3, 1), member(6, 9)}},
		Incarnations: map[uint32]uint64{1: 1, 2: 1, 6: 9},
		Replicas: []operator.Replica{
			{Role: "primary", Status: "normal", Serving: true, Op: 10},
			{Role: "backup", Status: "left", Op: 3, Lag: 7},
			{Error: "refused"},
			{Role: "backup", Status: "stopped", Failure: "the disk is full", Op: 10},
		},
	}
	found.Members[3].Witness = true
	require.NoError(t, a.writeMembers(memberRows(&found)))
	require.Equal(t, `GROUP    EPOCH  REPLICA  ADDRESS  INCARNATION  WITNESS  ROLE     STATE                           OP  LAG
shard 2      5        1  h:1                1  -        primary  normal, serving                 10    0
shard 2      5        2  h:2                7  -        backup   another incarnation answers: 1   3    7
shard 2      5        3  h:3                1  -        -        no answer                        0    0
shard 2      5        6  h:6                9  witness  backup   stopped: the disk is full       10    0
`, out.String())
}

func TestMembershipChangeOutput(t *testing.T) {
	a, out := &app{&cli.App{Output: "table"}}, &strings.Builder{}
	a.Out = out
	members := []operator.EpochMember{{Replica: 1}, {Replica: 4}}
	require.NoError(t, a.writeChanged(&operator.ChangeResult{Epoch: 3, Members: members, Primary: 4, Left: []uint32{2}, Silent: []uint32{3}}, nil))
	require.Equal(t, `epoch 3 of coordinator has started with members 1, 4; replica 4 is serving
replica 2 has left: stop it and delete its directory; restart its node without it if that has other replicas
replica 3 is unreachable and no longer needed: you can delete its directory
`, out.String())
	out.Reset()
	report := []operator.ReplicaReport{
		{EpochMember: operator.EpochMember{Replica: 1, Address: "h:1"}, Was: true, Will: true, Heard: true, Op: 9, Ready: true},
		{EpochMember: operator.EpochMember{Replica: 2, Address: "h:2"}, Was: true},
		{EpochMember: operator.EpochMember{Replica: 4, Address: "h:4"}, Will: true, Heard: true, Lag: 9},
	}
	require.NoError(t, a.writeChanged(&operator.ChangeResult{DryRun: true, Epoch: 3, Report: report}, operator.ErrNotChanged))
	require.Equal(t, `REPLICA  ADDRESS  PART    HEARD  OP  LAG  READY
      1  h:1      stays   yes     9    0  yes
      2  h:2      leaves  no      0    0  no
      4  h:4      joins   yes     0    9  no

the change would be refused now
`, out.String())
	require.Equal(t, "waiting: replica 4 is 9 operations behind", describeWait(report, operator.ErrNotChanged))
	require.Equal(t, "waiting: "+operator.ErrNotChanged.Error(), describeWait(nil, operator.ErrNotChanged))
	report[2].Heard = false
	require.Equal(t, "waiting: replica 4 is not responding", describeWait(report, nil))
}
