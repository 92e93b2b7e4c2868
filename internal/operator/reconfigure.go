package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of ChangeMembers, in addition to ErrChange, ErrNoPrimary, ErrUnchangeable, ErrClusters, and errors of new
// replicas that do not answer.
var (
	// ErrNotChanged: the members were certainly not changed; the text says why.
	ErrNotChanged = errors.New("operator: the members were not changed")
	// ErrMoved is an ErrNotChanged: the members were changed by another caller meanwhile.
	ErrMoved = errors.New("the membership was changed concurrently")
	// ErrChangeUnknown: the result of the change could not be found out; the group's membership will show it.
	ErrChangeUnknown = errors.New("operator: the outcome of the membership change is unknown")
	// ErrUnsettled: the members were changed, but waiting for the group afterwards timed out.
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
	// Heard: the primary received a message from it within the shortest timeout. Op is the end of its log at that
	// time, and Lag the number of missing operations.
	Heard bool   `json:"heard"`
	Op    uint64 `json:"op"`
	Lag   uint64 `json:"lag"`
	// Ready: it was heard, and has at least everything up to the primary's newest checkpoint.
	Ready bool `json:"ready"`
}

// Changed is the result of a membership change.
type Changed struct {
	Group uint32 `json:"group"`
	// Epoch is the new epoch, and Members are its members.
	Epoch   uint64          `json:"epoch"`
	Members []EpochMember   `json:"members"`
	Report  []ReplicaReport `json:"report"` // from the time of the change or the dry run
	DryRun  bool            `json:"dry_run"`
	// Advice is a hint for the operator, or empty.
	Advice string `json:"advice,omitempty"`
	// Primary serves in the new epoch. Left are the former members that are no longer needed: their nodes can be
	// stopped and their directories deleted. Silent are the former members that do not answer.
	Primary uint32   `json:"primary,omitempty"`
	Left    []uint32 `json:"left,omitempty"`
	Silent  []uint32 `json:"silent,omitempty"`
}

// ChangeOptions are the options of a change. The zero value is valid.
type ChangeOptions struct {
	// DryRun returns the expected result without changing anything or waiting.
	DryRun bool
	// Progress, if set, is called for each check whether the change is possible; why is the reason if it is not.
	Progress func(report []ReplicaReport, why error)
	Dial     []grpc.DialOption
}

// ChangeMembers changes the members of a group, which begins a new epoch. It waits until the new replicas are
// ready, makes the change only if the epoch is still the one it started from, and then waits until a primary serves
// in the new epoch and the removed replicas are no longer needed. There are three kinds of results: nil or
// ErrUnsettled (changed), ErrChangeUnknown, and any other error (not changed).
func ChangeMembers(ctx context.Context, group Group, changing Changing, options ChangeOptions) (Changed, error) {
	c := attempt{options: options}
	if err := c.plan(ctx, group, &changing); err != nil {
		return Changed{}, err
	}
	if options.DryRun {
		return c.done, c.until(ctx, elsewhere, c.rehearse)
	}
	if err := c.until(ctx, later, c.rehearse); err != nil {
		return c.done, err
	}
	if err := c.until(ctx, later, c.commit); err != nil {
		return c.done, c.outcome(err)
	}
	return c.done, c.awaitEpoch(ctx)
}

// attempt is a change in progress.
type attempt struct {
	options ChangeOptions
	before  Members
	primary string // its last known address, or ""
	// unknown says why the result of an earlier try is unknown; nil if it is known.
	unknown error
	done    Changed
}

// verdict says how to continue after a step without success.
type verdict int

const (
	never     verdict = iota
	elsewhere         // ask another replica
	later             // ask again later, perhaps the same replica
)

// plan determines the current and the future members.
func (c *attempt) plan(ctx context.Context, group Group, changing *Changing) (err error) {
	if c.before, err = AwaitMembers(ctx, c.withMoved(ctx, group, changing), c.options.Dial...); err != nil {
		return err
	}
	newcomers := make([]Membership, len(changing.Add))
	for i, address := range changing.Add {
		if newcomers[i], err = c.meet(ctx, group.ID, address); err != nil {
			return err
		}
	}
	next, err := changing.plan(&c.before.Membership, newcomers, group.Members)
	if err != nil {
		return err
	}
	c.done = Changed{
		Group: group.ID, Epoch: c.before.Epoch + 1, Members: next, DryRun: c.options.DryRun, Advice: Advice(c.before.Members, next),
	}
	c.primary = c.before.primaryAddress()
	return nil
}

// withMoved adds members that have moved, and the members that they know, to the replicas to ask. If all members
// have moved, none answers at the addresses that the cluster has.
func (c *attempt) withMoved(ctx context.Context, group Group, changing *Changing) Group {
	group.Members = slices.Clone(group.Members)
	for _, address := range changing.Add {
		m, err := AskMembership(ctx, group.ID, address, c.options.Dial...)
		if err != nil || !changing.moves(m.Self) || !m.fromMember() {
			continue // the search for new replicas reports the error
		}
		group.Members = append(group.Members, Member{Replica: m.Self.Replica, Address: address})
		group.Members = append(group.Members, m.AsGroup().Members...)
	}
	return group
}

// openingMost is how long a node that was just started may answer before it has opened its replicas.
const openingMost = 3 * time.Second

// meet asks a new replica's node for its identity. The node may only just have been started.
func (c *attempt) meet(ctx context.Context, group uint32, address string) (self Membership, err error) {
	began := time.Now()
	err = c.until(ctx, later, func(ctx context.Context) (verdict, error) {
		self, err = AskMembership(ctx, group, address, c.options.Dial...)
		switch {
		case err == nil:
			return never, nil
		case errors.Is(err, ErrNoReplica), errors.Is(err, ErrUnchangeable):
			then := never
			if errors.Is(err, ErrNoReplica) && !c.options.DryRun && time.Since(began) < openingMost {
				then = later
			}
			return then, fmt.Errorf("%w: %w: create its node with viewline init --join", ErrChange, err)
		}
		err = fmt.Errorf("%w: the node of a new replica must be created with viewline init --join, and be running: %w", ErrNotChanged, err)
		if c.options.DryRun {
			return never, err
		}
		if c.options.Progress != nil {
			c.options.Progress(nil, err)
		}
		return later, err
	})
	return self, err
}

// until repeats a step as long as its verdict is not worse than the given one.
func (c *attempt) until(ctx context.Context, worst verdict, step func(context.Context) (verdict, error)) error {
	return Poll(ctx, func() error {
		then, err := step(ctx)
		if err != nil && (then == never || then > worst) {
			return Final{err}
		}
		return err
	})
}

// rehearse asks whether the primary would make the change, and whether the new replicas have almost caught up, so
// that the change is fast.
func (c *attempt) rehearse(ctx context.Context) (verdict, error) {
	then, err := c.ask(ctx, true)
	for _, row := range c.done.Report {
		before, was := c.before.Member(row.Replica)
		if comes := row.Will && (!was || before.Incarnation < row.Incarnation); err == nil && comes && row.Lag > lagMax {
			then, err = later, fmt.Errorf("%w: replica %d lags by %d operations", ErrNotChanged, row.Replica, row.Lag)
		}
	}
	if c.options.Progress != nil {
		c.options.Progress(c.done.Report, err)
	}
	return then, err
}

// commit makes the change. If the result is unknown, it repeats the request. That is safe, because the request can
// only start this one epoch with these members.
func (c *attempt) commit(ctx context.Context) (verdict, error) {
	if c.unknown != nil {
		c.primary = "" // so that the members are asked first
	}
	then, err := c.ask(ctx, false)
	if errors.Is(err, errBegun) {
		return never, nil
	}
	if c.unknown != nil && then == never && !errors.Is(err, ErrMoved) {
		then = later
	}
	return then, err
}

// errBegun: the epoch of this change has begun, with its members.
var errBegun = errors.New("operator: the epoch has begun")

// ask sends a request to the presumed primary.
func (c *attempt) ask(ctx context.Context, dryRun bool) (verdict, error) {
	if c.primary == "" {
		if then, err := c.look(ctx); err != nil {
			return then, err
		}
	}
	asked := c.primary
	response, err := c.reconfigure(ctx, dryRun)
	if errors.Is(err, ErrDenied) {
		return never, err
	}
	if err != nil {
		if c.primary = ""; !dryRun {
			c.unknown = err
		}
		return elsewhere, fmt.Errorf("%w: %w", ErrNotChanged, err)
	}
	if len(response.GetReplicas()) > 0 {
		c.done.Report = readReport(response.GetReplicas())
	}
	refusal := response.GetError()
	if refusal == nil {
		return never, nil
	}
	err = fmt.Errorf("%w: %s", ErrNotChanged, refusal.GetMessage())
	switch refusal.GetCode() {
	case pb.Code_CODE_NOT_PRIMARY:
		if c.primary = refusal.GetPrimaryAddress(); c.primary == asked {
			c.primary = ""
		}
		return elsewhere, err
	case pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_DEADLINE:
		return later, err
	case pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_INTERNAL:
		if c.primary = ""; !dryRun {
			c.unknown = errors.New(refusal.GetMessage())
		}
		return elsewhere, err
	default:
		// If the epoch has changed meanwhile, that is the cause. This is checked before an error is returned.
		if then, missed := c.look(ctx); missed != nil {
			c.primary = ""
			return then, missed
		}
		return never, fmt.Errorf("%w: %s", ErrChange, refusal.GetMessage())
	}
}

func (c *attempt) reconfigure(ctx context.Context, dryRun bool) (*pb.ReconfigureResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, reconfigureTimeout)
	defer cancel()
	request := &pb.ReconfigureRequest{Group: c.done.Group, Epoch: c.done.Epoch, DryRun: dryRun}
	for _, member := range c.done.Members {
		request.Members = append(request.Members, &pb.GroupMember{
			Replica: member.Replica, Address: member.Address, Incarnation: member.Incarnation, Witness: member.Witness,
		})
	}
	return askAdmin(c.primary, c.options.Dial, func(client pb.AdminServiceClient) (*pb.ReconfigureResponse, error) {
		return client.Reconfigure(ctx, request)
	})
}

// look finds the current primary, and whether a new epoch has begun meanwhile.
func (c *attempt) look(ctx context.Context) (verdict, error) {
	found, err := findMembers(ctx, c.around(), answerTimeout, c.options.Dial)
	switch {
	case err != nil:
		return elsewhere, fmt.Errorf("%w: %w", ErrNotChanged, err)
	case found.Epoch == c.done.Epoch && c.unknown != nil && slices.Equal(found.Members, c.done.Members):
		return never, errBegun
	case found.Epoch > c.done.Epoch && c.unknown != nil:
		return never, fmt.Errorf("%w: %w: the group is now in epoch %d, with %s", ErrChangeUnknown, ErrMoved, found.Epoch, idsOf(found.Members))
	case found.Epoch >= c.done.Epoch:
		return never, fmt.Errorf("%w: %w: the group is in epoch %d, with %s", ErrNotChanged, ErrMoved, found.Epoch, idsOf(found.Members))
	case found.Primary == 0:
		return elsewhere, fmt.Errorf("%w: %w", ErrNotChanged, ErrNoPrimary)
	}
	c.primary = found.primaryAddress()
	return never, nil
}

// around returns the members before and after the change.
func (c *attempt) around() Group {
	group := c.before.AsGroup()
	for _, member := range c.done.Members {
		group.Members = append(group.Members, Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
	}
	return group
}

// outcome returns the error of a commit without success.
func (c *attempt) outcome(err error) error {
	if c.unknown == nil || errors.Is(err, ErrMoved) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrChangeUnknown, c.unknown)
}
