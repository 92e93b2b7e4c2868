package chaos

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

const (
	// copiesInterval is how often the copies of each group are counted.
	copiesInterval = 100 * time.Millisecond
	// requestTimeout limits one request of a check that is repeated.
	requestTimeout = 5 * time.Second
)

// operate runs a command until it exits with 0. Every fault ends, so a command that never gets there is a failure.
func (j *joinedRun) operate(ctx context.Context, arguments ...string) error {
	return j.operateWith(ctx, func() []string { return arguments })
}

// operateWith is operate for a command that is chosen before each attempt.
func (j *joinedRun) operateWith(ctx context.Context, command func() []string) error {
	noted := ""
	err := operator.Poll(ctx, func() error {
		arguments := command()
		if line := strings.Join(arguments, " "); line != noted {
			noted = line
			j.note("viewline %s", line)
		}
		output, err := j.commandOutput(ctx, arguments...)
		if err == nil {
			return nil
		}
		if arguments[0] == "shard" && strings.Contains(output, "upgrade --moves") {
			_, _ = j.commandOutput(ctx, "upgrade", "--moves") // the next attempt shows whether it worked
		}
		return fmt.Errorf("%w: %s", err, output)
	})
	if err != nil {
		return fmt.Errorf("%w: viewline %s did not reach its goal: %w", ErrRule, noted, err)
	}
	return nil
}

// commandOutput runs a command once, and returns all that it printed.
func (j *joinedRun) commandOutput(ctx context.Context, arguments ...string) (string, error) {
	stdout, stderr, err := j.execute(ctx, arguments...)
	return strings.TrimSpace(string(stdout) + string(stderr)), err
}

// clusterStatus is the output of `viewline status`.
type clusterStatus struct {
	Replicas   []operator.Replica
	Assessment operator.Assessment
}

func (s *clusterStatus) hasMemberOn(m *machine) bool {
	return slices.ContainsFunc(s.Replicas, func(r operator.Replica) bool { return r.Address == m.Address })
}

func (s *clusterStatus) checkHealthy() error {
	if s.Assessment.Health != operator.Healthy {
		return errors.New(s.Assessment.Sentence)
	}
	return nil
}

// awaitStatus repeats `viewline status` until check accepts its output.
func (j *joinedRun) awaitStatus(ctx context.Context, goal string, check func(*clusterStatus) error) error {
	err := operator.Poll(ctx, func() error {
		stdout, stderr, err := j.execute(ctx, "status", "--output", "json")
		var status clusterStatus
		if json.Unmarshal(stdout, &status) != nil {
			return fmt.Errorf("viewline status: %w: %s", err, stderr)
		}
		return check(&status)
	})
	if err != nil {
		return fmt.Errorf("%w: waiting until %s: %w", ErrRule, goal, err)
	}
	return nil
}

// checkReady returns an error unless a node's /readyz succeeds.
func (j *joinedRun) checkReady(ctx context.Context, m *machine) error {
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // as a kubelet does
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return j.run.network.dialOutside(ctx, address)
		},
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+m.admin+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("%s is not ready: %w", m.name, err)
	}
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s is not ready: %s", m.name, text)
	}
	return errors.Join(err, response.Body.Close())
}

func (j *joinedRun) checkAllRunning() error {
	for _, m := range j.List() {
		if err := m.checkRunning(); err != nil {
			return operator.Final{Err: err}
		}
	}
	return nil
}

// checkPlanner returns an error unless the planner has nothing to do, and has exactly the machines as its nodes.
func (j *joinedRun) checkPlanner(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	status, err := j.manager.Status(ctx)
	if err != nil {
		return err
	}
	for _, m := range j.List() {
		if node := status.Node(m.Address); node == nil || node.Health != manage.Up {
			return fmt.Errorf("%s is not up: %+v", m.name, node)
		}
	}
	if !status.Settled() || len(status.Nodes) != len(j.List()) {
		return fmt.Errorf("the planner has not settled: %+v", *status)
	}
	return nil
}

// AwaitHealthy implements target. The planner, `viewline status` and /readyz must all agree, and every group be
// complete.
func (j *joinedRun) AwaitHealthy(ctx context.Context) error {
	settled := func() error {
		if err := j.checkAllRunning(); err != nil {
			return err
		}
		return j.checkPlanner(ctx)
	}
	if err := operator.Poll(ctx, settled); errors.Is(err, ErrRule) { // this needs no process for each attempt
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", ErrRule, err)
	}
	return j.awaitStatus(ctx, "the cluster is healthy", func(status *clusterStatus) error {
		err := errors.Join(settled(), status.checkHealthy())
		for _, group := range status.Assessment.Groups {
			if group.Members != joinedReplicas {
				err = errors.Join(err, fmt.Errorf("group %d has %d members", group.Group, group.Members))
			}
		}
		for _, m := range j.List() {
			err = errors.Join(err, j.checkReady(ctx, m))
		}
		return err
	})
}

// awaitReported waits until `viewline status` and /readyz both report that a machine with replicas is faulty.
func (j *joinedRun) awaitReported(ctx context.Context, m *machine) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return j.awaitStatus(ctx, "status and /readyz report "+m.name, func(status *clusterStatus) error {
		switch {
		case !status.hasMemberOn(m):
			return nil
		case status.checkHealthy() == nil:
			return errors.New("status reports no problem")
		case j.checkReady(ctx, m) == nil:
			return errors.New("/readyz succeeds")
		default:
			return nil
		}
	})
}

// awaitReplaced waits until all groups are healthy without a machine.
func (j *joinedRun) awaitReplaced(ctx context.Context, m *machine) error {
	return j.awaitStatus(ctx, "the replicas of "+m.name+" are replaced", func(status *clusterStatus) error {
		if status.hasMemberOn(m) {
			return errors.New("it still has members")
		}
		return status.checkHealthy()
	})
}

func (j *joinedRun) awaitRegistered(ctx context.Context, m *machine) error {
	_, err := j.manager.Wait(ctx, func(s *manage.Status) bool {
		return s.Node(m.Address) != nil || !m.Process.Running()
	})
	if err != nil {
		return fmt.Errorf("%w: %s did not join: %w", ErrRule, m.name, err)
	}
	return m.checkRunning()
}

// awaitServing waits until new writes have committed, and every shard has served its accounts.
func (j *joinedRun) awaitServing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	err := j.checker.awaitWrites(ctx, time.Now())
	if err == nil {
		_, err = j.ledger.CheckTotal(ctx, j.checker.clerk)
	}
	if err != nil && !errors.Is(err, bank.ErrAudit) {
		return fmt.Errorf("%w: a majority of every group is running: %w", ErrStuck, err)
	}
	return err
}

func (j *joinedRun) layout(ctx context.Context) (layout *manage.Layout, err error) {
	err = operator.Poll(ctx, func() (err error) {
		layout, err = j.manager.Layout(ctx)
		return err
	})
	return layout, err
}

// checkCopies is a step of the load. The coordinator, and every shard with slots, must keep all its directories except
// those that the test has destroyed.
func (j *joinedRun) checkCopies(ctx context.Context, _ *workload.Client) error {
	layout, err := j.layout(ctx)
	if err != nil {
		return err
	}
	groups := []uint32{cluster.CoordinatorGroup}
	for _, shard := range layout.Shards {
		if shard.Slots > 0 {
			groups = append(groups, shard.ID)
		}
	}
	for _, group := range groups {
		if j.missingCopies(group) <= 0 {
			continue
		}
		if j.missingCopies(group) > 0 { // a count is not atomic, so the first can have missed both ends of a change
			return fmt.Errorf("%w: at %s, group %d had too few copies",
				ErrRule, time.Now().UTC().Format(time.TimeOnly), group)
		}
	}
	return nil
}

func (j *joinedRun) missingCopies(group uint32) int {
	missing := joinedReplicas - int(j.lostCopies.Load())
	for _, m := range j.List() {
		if m.hasReplica(group) {
			missing--
		}
	}
	return missing
}

// SurveyStates implements target.
func (j *joinedRun) SurveyStates(ctx context.Context) []operator.Replica {
	var groups []operator.Group
	err := j.awaitStatus(ctx, "it lists the members", func(status *clusterStatus) error {
		for _, r := range status.Replicas {
			if len(groups) == 0 || groups[len(groups)-1].ID != r.Group {
				groups = append(groups, operator.Group{ID: r.Group})
			}
			last := &groups[len(groups)-1]
			last.Members = append(last.Members, operator.Member{Replica: r.Replica, Address: r.Address})
		}
		return nil
	})
	if err != nil {
		return []operator.Replica{{Error: err.Error()}}
	}
	return operator.SurveyStates(ctx, groups, j.nodeDial...)
}
