package manage

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// probeTimeout limits one request to a node that is stopping.
const probeTimeout = 2 * time.Second

// ChangeOptions modify a change. The zero value is valid.
type ChangeOptions struct {
	// DryRun makes the same checks, and returns the status that would follow, but changes nothing.
	DryRun bool
	// Force lets Stop and Remove proceed even if a group has no healthy majority without the node. It lets
	// RemoveShards delete a lost shard even if that aborts transactions which it may have committed.
	Force bool
}

func (c *Client) change(ctx context.Context, request *pb.ManageNodesRequest, options ChangeOptions) (*Status, error) {
	request.DryRun, request.Force, request.Node = options.DryRun, options.Force, strings.ToValidUTF8(request.GetNode(), "?")
	response, err := c.call(ctx, &pb.Request{Body: &pb.Request_ManageNodes{ManageNodes: request}})
	if err != nil {
		return nil, err
	}
	return parseStatus(response.GetNodes()), nil
}

// withdraw stops or removes a node, which is safe only if the others are still running.
func (c *Client) withdraw(ctx context.Context, action pb.NodeAction, node string, o ChangeOptions) (*Status, error) {
	if _, err := c.awaitHeartbeats(ctx); err != nil && !errors.Is(err, ErrNotManaged) { // change refuses that
		return nil, err
	}
	return c.change(ctx, &pb.ManageNodesRequest{Action: action, Node: node}, o)
}

// SetPolicy changes the fields of the planner's policy that are not zero. AutoShards enables moves as AddShards does.
func (c *Client) SetPolicy(ctx context.Context, policy Policy, options ChangeOptions) (*Status, error) {
	mode, known := pb.PlanMode_value["PLAN_MODE_"+strings.ToUpper(string(policy.Mode))]
	switch {
	case policy.Mode != "" && (!known || mode == 0):
		return nil, fmt.Errorf("%w: the mode is %q, need %s, %s or %s", ErrRefused, policy.Mode, On, Repair, Off)
	case policy.Shards != "" && policy.Shards != ManualShards && policy.Shards != AutoShards:
		return nil, fmt.Errorf("%w: the mode of the shards is %q, need %s or %s",
			ErrRefused, policy.Shards, AutoShards, ManualShards)
	case policy.Replicas < 0 || policy.Replicas > roster.ReplicasMax:
		return nil, fmt.Errorf("%w: a group needs 1, 3, 5 or 7 replicas, not %d", ErrRefused, policy.Replicas)
	case policy.DeadAfter != 0 && policy.DeadAfter < time.Second:
		return nil, fmt.Errorf("%w: a node must be suspect for at least 1s before it is dead, not %v", ErrRefused, policy.DeadAfter)
	}
	fields := &pb.RosterPolicy{Mode: pb.PlanMode(mode), Replicas: uint32(policy.Replicas), DeadAfterMillis: uint64(policy.DeadAfter.Milliseconds())}
	fields.Shards = pb.ShardMode(pb.ShardMode_value["SHARD_MODE_"+strings.ToUpper(string(policy.Shards))])
	if policy.Shards == AutoShards {
		if err := c.prepareAutoShards(ctx, fields, options); err != nil {
			return nil, err
		}
	}
	return c.change(ctx, &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_SET_POLICY, Policy: fields}, options)
}

// prepareAutoShards enables moves, if the coordinator would accept a policy with AutoShards.
func (c *Client) prepareAutoShards(ctx context.Context, fields *pb.RosterPolicy, options ChangeOptions) error {
	request := &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_SET_POLICY, Policy: fields}
	if _, err := c.change(ctx, request, ChangeOptions{DryRun: true}); err != nil {
		return err
	}
	if err := c.enableOnDemand(ctx, options, (*draft).checkManaged); err != nil {
		return err
	}
	_, err := c.editDraft(ctx, options)
	return err
}

// Drain makes the planner move all primaries and replicas off a node, which is given by its id or address. It is refused if some
// replica has no other node to go to. The drain is complete when Node.Replicas is 0.
//
// To drain several nodes, separate them by commas. Either all begin to drain or none does, and no replica moves from
// one of them to another.
func (c *Client) Drain(ctx context.Context, node string, options ChangeOptions) (*Status, error) {
	return c.change(ctx, &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_DRAIN, Node: node}, options)
}

// CancelDrain lets a node get replicas again. Moves that have begun are completed. It takes a list like Drain.
func (c *Client) CancelDrain(ctx context.Context, node string, options ChangeOptions) (*Status, error) {
	return c.change(ctx, &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_CANCEL_DRAIN, Node: node}, options)
}

// Hold keeps a silent node from being declared dead for a time, at most 30 days. 0 ends a hold.
func (c *Client) Hold(ctx context.Context, node string, duration time.Duration, options ChangeOptions) (*Status, error) {
	if duration < 0 {
		return nil, fmt.Errorf("%w: the duration of a hold is negative: %v", ErrRefused, duration)
	}
	return c.change(ctx, &pb.ManageNodesRequest{Action: pb.NodeAction_NODE_ACTION_HOLD, Node: node, HoldMillis: uint64(duration.Milliseconds())}, options)
}

// Remove removes a node that is not up, or has no data that a group needs. Its replicas are replaced at once, and its directory can never join again.
func (c *Client) Remove(ctx context.Context, node string, options ChangeOptions) (*Status, error) {
	return c.withdraw(ctx, pb.NodeAction_NODE_ACTION_REMOVE, node, options)
}

// Stop shuts a node down gracefully, and waits until its process no longer responds. It is refused if a group needs the node for
// its majority. The node keeps its replicas until it is dead. The result is the status before the shutdown.
func (c *Client) Stop(ctx context.Context, node string, options ChangeOptions) (*Status, error) {
	before, err := c.withdraw(ctx, pb.NodeAction_NODE_ACTION_STOP, node, options)
	if err != nil || options.DryRun {
		return before, err
	}
	target := before.Node(node)
	if target == nil {
		return nil, fmt.Errorf("%w: there is no node %s", ErrRefused, node)
	}
	id, _ := strconv.ParseUint(target.ID, 16, 64) // parseStatus has formatted it
	process, err := operator.StopNode(ctx, target.Address, id, c.dial...)
	if status.Code(err) == codes.FailedPrecondition || errors.Is(err, operator.ErrDenied) {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return before, operator.Poll(ctx, func() error {
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		response, err := operator.Probe(limited, target.Address, &pb.ProbeRequest{}, c.dial...)
		if status.Code(err) == codes.Unavailable || err == nil && response.GetProcess() != process {
			return nil
		}
		return fmt.Errorf("manage: %s is still shutting down", target.Address)
	})
}
