package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/health"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of ChangeMembers, in addition to ErrChange, ErrNoPrimary, ErrUnchangeable and ErrClusterMismatch.
var (
	// ErrNotChanged means that the membership is certainly unchanged.
	ErrNotChanged = errors.New("operator: the members were not changed")
	// ErrConcurrentChange accompanies ErrNotChanged or ErrChangeUnknown if another caller changed the membership in the
	// meantime.
	ErrConcurrentChange = errors.New("the membership was changed concurrently")
	// ErrChangeUnknown means that the outcome is unknown. The group's membership will show it.
	ErrChangeUnknown = errors.New("operator: the outcome of the membership change is unknown")
	// ErrUnsettled means that the change committed, but waiting for the new epoch timed out.
	ErrUnsettled = errors.New("operator: the members were changed, but")
)

// reconfigureTimeout limits one Reconfigure request. If a change takes longer, its result is found through the
// membership.
const reconfigureTimeout = 5 * time.Second

// ReplicaReport is what the primary knows about a replica in a membership change.
type ReplicaReport struct {
	EpochMember
	// Was and Will say whether it is a member before and after the change.
	Was  bool `json:"was"`
	Will bool `json:"will"`
	// Heard is set if the primary received a message from the replica within the shortest view change timeout. Op is the end of
	// its log at that time, and Lag the number of operations that it lacks.
	Heard bool   `json:"heard"`
	Op    uint64 `json:"op"`
	Lag   uint64 `json:"lag"`
	// Ready is set if the replica was heard, and has at least the primary's latest checkpoint.
	Ready bool `json:"ready"`
}

// ChangeResult is the result of a membership change.
type ChangeResult struct {
	Group uint32 `json:"group"`
	// Epoch is the new epoch, and Members are its members.
	Epoch   uint64          `json:"epoch"`
	Members []EpochMember   `json:"members"`
	Report  []ReplicaReport `json:"report"` // from the time of the change or the dry run
	DryRun  bool            `json:"dry_run"`
	// Advice is a hint for the operator, or empty.
	Advice string `json:"advice,omitempty"`
	// Primary serves in the new epoch. Left are the former members that are no longer needed: their nodes can be
	// stopped and their directories deleted. Silent are the former members that are unreachable.
	Primary uint32   `json:"primary,omitempty"`
	Left    []uint32 `json:"left,omitempty"`
	Silent  []uint32 `json:"silent,omitempty"`
}

// ChangeOptions are the options of a change. The zero value is valid.
type ChangeOptions struct {
	// DryRun returns the expected result without changing anything or waiting.
	DryRun bool
	// Progress, if set, is called after each check of whether the change is possible. why is the obstacle, or nil.
	Progress func(report []ReplicaReport, why error)
	Dial     []grpc.DialOption
}

// ChangeMembers changes the members of a group, which begins a new epoch. It waits until the new replicas are
// ready, makes the change only if the epoch is still the one it started from, and then waits until a primary serves
// in the new epoch and the removed replicas are no longer needed. There are three kinds of results: nil or
// ErrUnsettled (changed), ErrChangeUnknown, and any other error (not changed).
func ChangeMembers(ctx context.Context, group Group, change Change, options ChangeOptions) (ChangeResult, error) {
	dial, release := withPool(options.Dial)
	defer release()
	options.Dial = dial
	c := reconfiguration{options: options}
	if err := c.plan(ctx, group, &change); err != nil {
		return ChangeResult{}, err
	}
	if options.DryRun {
		return c.result, c.retry(ctx, retryElsewhere, c.dryRun)
	}
	if err := c.retry(ctx, retryLater, c.dryRun); err != nil {
		return c.result, err
	}
	if err := c.retry(ctx, retryLater, c.commit); err != nil {
		return c.result, c.commitError(err)
	}
	return c.result, c.awaitEpoch(ctx)
}

// reconfiguration is the state of one call of ChangeMembers.
type reconfiguration struct {
	options ChangeOptions
	before  Members
	primary string // its last known address, or ""
	// unknownOutcome is the error of an earlier attempt that may have committed, or nil.
	unknownOutcome error
	result         ChangeResult
}

// retryAction says how to continue after a failed step.
type retryAction int

const (
	noRetry        retryAction = iota
	retryElsewhere             // retry at another replica
	retryLater                 // retry later, possibly at the same replica
)

// plan determines the current and the future members.
func (rc *reconfiguration) plan(ctx context.Context, group Group, change *Change) (err error) {
	if rc.before, err = AwaitMembers(ctx, rc.withMoved(ctx, group, change), rc.options.Dial...); err != nil {
		return err
	}
	learners := make([]Membership, len(change.Add))
	for i, address := range change.Add {
		if learners[i], err = rc.identifyLearner(ctx, group.ID, address); err != nil {
			return err
		}
	}
	next, err := change.plan(&rc.before.Membership, learners, group.Members)
	if err != nil {
		return err
	}
	rc.result = ChangeResult{
		Group: group.ID, Epoch: rc.before.Epoch + 1, Members: next, DryRun: rc.options.DryRun, Advice: Advice(rc.before.Members, next),
	}
	rc.primary = rc.before.primaryAddress()
	return nil
}

// withMoved adds the members that have moved, and those that they list, to the replicas to query. If all members have moved,
// none responds at the addresses that the cluster knows.
func (rc *reconfiguration) withMoved(ctx context.Context, group Group, change *Change) Group {
	group.Members = slices.Clone(group.Members)
	for _, address := range change.Add {
		m, err := FetchMembership(ctx, group.ID, address, rc.options.Dial...)
		if err != nil || !change.moves(m.Self) || !m.fromMember() {
			continue // the search for new replicas reports the error
		}
		group.Members = append(group.Members, Member{Replica: m.Self.Replica, Address: address})
		group.Members = append(group.Members, m.AsGroup().Members...)
	}
	return group
}

// startupGrace is how long a node that has just started may respond before it has opened its replicas.
const startupGrace = 3 * time.Second

// identifyLearner fetches a new replica's identity from its node, which may still be starting.
func (rc *reconfiguration) identifyLearner(ctx context.Context, group uint32, address string) (self Membership, err error) {
	start := time.Now()
	err = rc.retry(ctx, retryLater, func(ctx context.Context) (retryAction, error) {
		self, err = FetchMembership(ctx, group, address, rc.options.Dial...)
		switch {
		case err == nil:
			return noRetry, nil
		case errors.Is(err, ErrNoReplica), errors.Is(err, ErrUnchangeable):
			then := noRetry
			if errors.Is(err, ErrNoReplica) && !rc.options.DryRun && time.Since(start) < startupGrace {
				then = retryLater
			}
			return then, fmt.Errorf("%w: %w: create its node with viewline init --join", ErrChange, err)
		}
		err = fmt.Errorf("%w: the node of a new replica must be created with viewline init --join, and be running: %w", ErrNotChanged, err)
		if rc.options.DryRun {
			return noRetry, err
		}
		if rc.options.Progress != nil {
			rc.options.Progress(nil, err)
		}
		return retryLater, err
	})
	return self, err
}

// retry repeats a step while it fails with an action up to worst, other than noRetry.
func (rc *reconfiguration) retry(ctx context.Context, worst retryAction, step func(context.Context) (retryAction, error)) error {
	return Poll(ctx, func() error {
		then, err := step(ctx)
		if err != nil && (then == noRetry || then > worst) {
			return Final{err}
		}
		return err
	})
}

// dryRun checks that the primary would accept the change, and that the learners have nearly caught up, so that the change is
// fast.
func (rc *reconfiguration) dryRun(ctx context.Context) (retryAction, error) {
	then, err := rc.request(ctx, true)
	for _, row := range rc.result.Report {
		before, was := rc.before.Member(row.Replica)
		if comes := row.Will && (!was || before.Incarnation < row.Incarnation); err == nil && comes && row.Lag > health.LagMax {
			then, err = retryLater, fmt.Errorf("%w: replica %d lags by %d operations", ErrNotChanged, row.Replica, row.Lag)
		}
	}
	if rc.options.Progress != nil {
		rc.options.Progress(rc.result.Report, err)
	}
	return then, err
}

// commit makes the change. If the result is unknown, it repeats the request. That is safe, because the request can
// only start this one epoch with these members.
func (rc *reconfiguration) commit(ctx context.Context) (retryAction, error) {
	if rc.unknownOutcome != nil {
		rc.primary = "" // check the membership first
	}
	then, err := rc.request(ctx, false)
	if errors.Is(err, errEpochStarted) {
		return noRetry, nil
	}
	if rc.unknownOutcome != nil && then == noRetry && !errors.Is(err, ErrConcurrentChange) {
		then = retryLater
	}
	return then, err
}

// errEpochStarted means that an earlier attempt with an unknown outcome has committed.
var errEpochStarted = errors.New("operator: the epoch has begun")

// request sends a request to the presumed primary.
func (rc *reconfiguration) request(ctx context.Context, dryRun bool) (retryAction, error) {
	if rc.primary == "" {
		if then, err := rc.findPrimary(ctx); err != nil {
			return then, err
		}
	}
	asked := rc.primary
	response, err := rc.reconfigure(ctx, dryRun)
	if errors.Is(err, ErrDenied) {
		return noRetry, err
	}
	if err != nil {
		rc.primary = ""
		if !dryRun {
			rc.unknownOutcome = err
		}
		return retryElsewhere, fmt.Errorf("%w: %w", ErrNotChanged, err)
	}
	if len(response.GetReplicas()) > 0 {
		rc.result.Report = readReport(response.GetReplicas())
	}
	rejection := response.GetError()
	if rejection == nil {
		return noRetry, nil
	}
	err = fmt.Errorf("%w: %s", ErrNotChanged, rejection.GetMessage())
	switch rejection.GetCode() {
	case pb.Code_CODE_NOT_PRIMARY:
		if rc.primary = rejection.GetPrimaryAddress(); rc.primary == asked {
			rc.primary = ""
		}
		return retryElsewhere, err
	case pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_DEADLINE:
		return retryLater, err
	case pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_INTERNAL:
		rc.primary = ""
		if !dryRun {
			rc.unknownOutcome = errors.New(rejection.GetMessage())
		}
		return retryElsewhere, err
	default:
		// If the epoch has changed meanwhile, that is the cause. This is checked before an error is returned.
		if then, missed := rc.findPrimary(ctx); missed != nil {
			rc.primary = ""
			return then, missed
		}
		return noRetry, fmt.Errorf("%w: %s", ErrChange, rejection.GetMessage())
	}
}

func (rc *reconfiguration) reconfigure(ctx context.Context, dryRun bool) (*pb.ReconfigureResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, reconfigureTimeout)
	defer cancel()
	request := &pb.ReconfigureRequest{Group: rc.result.Group, Epoch: rc.result.Epoch, DryRun: dryRun}
	for _, member := range rc.result.Members {
		request.Members = append(request.Members, &pb.GroupMember{
			Replica: member.Replica, Address: member.Address, Incarnation: member.Incarnation, Witness: member.Witness,
		})
	}
	return callAdmin(rc.primary, rc.options.Dial, func(client pb.AdminServiceClient) (*pb.ReconfigureResponse, error) {
		return client.Reconfigure(ctx, request)
	})
}

// findPrimary sets rc.primary, or reports that a new epoch has started in the meantime.
func (rc *reconfiguration) findPrimary(ctx context.Context) (retryAction, error) {
	found, err := findMembers(ctx, rc.oldAndNewMembers(), probeTimeout, rc.options.Dial)
	switch {
	case err != nil:
		return retryElsewhere, fmt.Errorf("%w: %w", ErrNotChanged, err)
	case found.Epoch == rc.result.Epoch && rc.unknownOutcome != nil && slices.Equal(found.Members, rc.result.Members):
		return noRetry, errEpochStarted
	case found.Epoch > rc.result.Epoch && rc.unknownOutcome != nil:
		return noRetry, fmt.Errorf("%w: %w: the group is now in epoch %d, with %s", ErrChangeUnknown, ErrConcurrentChange, found.Epoch, idsOf(found.Members))
	case found.Epoch >= rc.result.Epoch:
		return noRetry, fmt.Errorf("%w: %w: the group is in epoch %d, with %s", ErrNotChanged, ErrConcurrentChange, found.Epoch, idsOf(found.Members))
	case found.Primary == 0:
		return retryElsewhere, fmt.Errorf("%w: %w", ErrNotChanged, ErrNoPrimary)
	}
	rc.primary = found.primaryAddress()
	return noRetry, nil
}

// oldAndNewMembers returns the members before and after the change.
func (rc *reconfiguration) oldAndNewMembers() Group {
	group := rc.before.AsGroup()
	for _, member := range rc.result.Members {
		group.Members = append(group.Members, Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
	}
	return group
}

// commitError returns the error for a failed commit: ErrChangeUnknown if an attempt may have succeeded.
func (rc *reconfiguration) commitError(err error) error {
	if rc.unknownOutcome == nil || errors.Is(err, ErrConcurrentChange) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrChangeUnknown, rc.unknownOutcome)
}

// statusLeft is the status of a removed replica that the new epoch no longer needs.
const statusLeft = "left"

// awaitEpoch waits until a primary serves in the new epoch and the former members are no longer needed.
func (rc *reconfiguration) awaitEpoch(ctx context.Context) error {
	err := Poll(ctx, func() error {
		found, err := findMembers(ctx, rc.oldAndNewMembers(), probeTimeout, rc.options.Dial)
		if err != nil {
			return err
		}
		if found.Epoch < rc.result.Epoch || found.Primary == 0 {
			return errors.New("the new epoch has no serving primary yet")
		}
		rc.result.Primary = found.Primary
		return rc.checkRemoved(ctx)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsettled, err)
	}
	return nil
}

// checkRemoved returns an error while a removed member is still needed. It does not wait for unreachable nodes, because the new
// epoch already has a serving primary.
func (rc *reconfiguration) checkRemoved(ctx context.Context) error {
	gone := Group{ID: rc.result.Group}
	stays := map[string]bool{}
	for _, member := range rc.result.Members {
		stays[member.Address] = true
	}
	next := Membership{Members: rc.result.Members}
	for _, member := range rc.before.Members {
		now, present := next.Member(member.Replica)
		if !stays[member.Address] && !(present && now.Incarnation == member.Incarnation) {
			gone.Members = append(gone.Members, Member{Replica: member.Replica, Address: member.Address})
		}
	}
	rc.result.Left, rc.result.Silent = nil, nil
	for _, r := range Survey(ctx, []Group{gone}, rc.options.Dial...) {
		switch {
		case r.Error != "" || r.Failure != "":
			rc.result.Silent = append(rc.result.Silent, r.Replica)
		case r.Status != statusLeft:
			return fmt.Errorf("replica %d is in state %s and is still needed", r.Replica, r.Status)
		default:
			rc.result.Left = append(rc.result.Left, r.Replica)
		}
	}
	return nil
}

func readReport(rows []*pb.ReplicaReport) []ReplicaReport {
	report := make([]ReplicaReport, len(rows))
	for i, row := range rows {
		report[i] = ReplicaReport{
			EpochMember: readMember(row.GetMember()), Was: row.GetWas(), Will: row.GetWill(), Heard: row.GetHeard(), Op: row.GetOp(),
			Lag: row.GetLag(), Ready: row.GetReady(),
		}
	}
	return report
}
