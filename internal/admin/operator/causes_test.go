package operator

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/health"
)

func withAddresses(replicas []Replica) {
	for i := range replicas {
		replicas[i].Address = fmt.Sprintf("db%d:7001", replicas[i].Replica)
	}
}

func reporting(cause health.Cause, problem string, at ...int) func([]Replica) {
	return func(replicas []Replica) {
		for _, i := range at {
			replicas[i].ownProblem, replicas[i].cause = problem, cause
		}
	}
}

func unreached(at ...int) func([]Replica) {
	return func(replicas []Replica) {
		lost(at...)(replicas)
		for _, i := range at {
			replicas[i].connectionProblem = "no response in time"
		}
	}
}

const rest = "; every other group can lose 1 replica and go on."

// verdictCase is a healthy cluster with some changes, and its assessment.
type verdictCase struct {
	name     string
	changes  []func([]Replica)
	health   Health
	sentence string
}

func runVerdictCases(t *testing.T, cases []verdictCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			assessment := Assess(cluster(append(c.changes, withAddresses)...))
			require.Equal(t, c.sentence, assessment.Sentence)
			require.Equal(t, c.health, assessment.Health)
		})
	}
}

func TestAssessNamesTheNodeAndTheCause(t *testing.T) {
	const (
		hung = "has a disk that does not respond: a write of the log has been pending for 12 s"
		slow = "has a slow disk: a write of the log takes 500 ms"
	)
	deposed := func(r []Replica) {
		r[3].View, r[3].Serving, r[4].Role, r[4].Serving = 6, false, "primary", true
	}
	runVerdictCases(t, []verdictCase{
		{
			"equal problems are merged",
			[]func([]Replica){reporting(health.DiskStalled, hung, 2, 5), reporting(health.DiskStalled, hung+"!", 8)},
			Reduced,
			"Node db3:7001 " + hung + ". The coordinator can lose no more replicas (replica 3 is on the sick " +
				"node db3:7001); " +
				"the same applies to shards 1 and 2.",
		},
		{
			"a former primary",
			[]func([]Replica){deposed, reporting(health.DiskStalled, hung, 3)},
			Reduced,
			"Node db1:7001 " + hung + ". Shard 1 can lose no more replicas (replica 1 is on the sick node " +
				"db1:7001)" + rest,
		},
		{
			"no successor yet",
			[]func([]Replica){reporting(health.DiskStalled, hung, 3), change(3, func(r *Replica) { r.Serving = false })},
			Waiting,
			"Node db1:7001 " + hung + ". Shard 1 has no serving primary yet (replica 1 is on the sick node " +
				"db1:7001)" + rest,
		},
		{
			"a majority hangs",
			[]func([]Replica){reporting(health.DiskStalled, hung, 4, 5)},
			Down,
			"Node db2:7001 " + hung + ". Node db3:7001 " + hung + ". Shard 1 is down: it needs 2 of its 3 " +
				"replicas and has 1 " +
				"(replica 2 is on the sick node db2:7001, replica 3 is on the sick node db3:7001); " +
				"repair the disk or the network, and it resumes by itself" + rest,
		},
		{
			"a slow replica completes the majority",
			[]func([]Replica){reporting(health.DiskSlow, slow, 4), lost(5)},
			Reduced,
			"Node db2:7001 " + slow + ". Shard 1 can lose no more replicas " +
				"(replica 2 is on the sick node db2:7001, replica 3 is unreachable)" + rest,
		},
		{
			"a stale backup",
			[]func([]Replica){reporting(health.PrimaryUnheard, "has not heard from its primary for 6 s", 5)},
			Reduced,
			"Shard 1 can lose no more replicas (replica 3 on db3:7001 does not hear its primary on db1:7001)" + rest,
		},
		{
			"a lone candidate",
			[]func([]Replica){change(5, func(r *Replica) { r.Status = "view-change" })},
			Reduced,
			"Shard 1 can lose no more replicas (replica 3 on db3:7001 does not hear its primary on db1:7001)" + rest,
		},
	})
}

func TestAssessTellsThisMachinesProblemsFromTheClusters(t *testing.T) {
	runVerdictCases(t, []verdictCase{
		{
			"this machine misses the primary",
			[]func([]Replica){unreached(3)},
			Waiting,
			"Shard 1 has a primary that its backups follow, but that this machine cannot reach " +
				"(db1:7001: no response in time); unless it has just failed, check the network of this machine" + rest,
		},
		{
			"it reaches only a backup",
			[]func([]Replica){unreached(3, 4)},
			Down,
			"Shard 1 has a primary that its backups follow, but that this machine cannot reach (db1:7001: no " +
				"response in time, " +
				"db2:7001: no response in time); unless it has just failed, check the network of this machine" + rest,
		},
		{
			"it reaches only the primary",
			[]func([]Replica){unreached(4, 5)},
			Down,
			"Shard 1 is down: it needs 2 of its 3 replicas and has 1 (replica 2 is unreachable, replica 3 is " +
				"unreachable); " +
				"start replicas 2 and 3, or check the network of this machine" + rest,
		},
		{
			"the backups miss it too",
			[]func([]Replica){unreached(3), change(4, func(r *Replica) { r.Status = "view-change" })},
			Down,
			"Shard 1 is down: it needs 2 of its 3 replicas and has 1 (replica 1 is unreachable, replica 2 is " +
				"in state view-change); " +
				"start replica 1, or check the network of this machine" + rest,
		},
	})
}

func TestASurveyTellsWhyThisMachineReachesNoNode(t *testing.T) {
	groups := []Group{{Members: []Member{{Replica: 1, Address: "db1:7001"}}}}
	for want, failure := range map[string]error{
		"does not resolve here: lookup db1: no such host)": &net.DNSError{Name: "db1", Err: "no such host"},
		"(db1:7001: no response in time)":                  nil,
		"(db1:7001: no route)":                             syscall.ENETUNREACH,
		"start replica 1.":                                 syscall.ECONNREFUSED,
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				if failure == nil {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return nil, &net.OpError{Op: "dial", Net: "tcp", Err: failure}
			})
			require.Contains(t, Assess(Survey(t.Context(), groups, dial)).Sentence, want)
		})
	}
}

func TestOnlyTheLatestPrimaryIsShownAsServing(t *testing.T) {
	replicas := cluster(func(r []Replica) {
		r[4].Role, r[4].View, r[8].Status, r[8].View = "primary", 8, "view-change", 8
	})
	unmarkDeposed(replicas)
	require.Equal(t, []bool{true, false, true}, []bool{replicas[0].Serving, replicas[3].Serving, replicas[6].Serving})
}
