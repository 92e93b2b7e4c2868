// Package manage administers the nodes of a cluster that `viewline start --join` has formed. It does what the commands
// `viewline nodes`, `viewline plan` and `viewline shard` do.
//
// A method that changes something logs a goal at the coordinator, whose planner then works towards it. The work continues
// if the caller exits, and repeating a call is safe. [Client.Wait] waits for a goal.
package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/forward"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of a Client, in addition to those of the context.
var (
	// ErrRefused means that the coordinator has refused a request, which had no effect. The message says why.
	ErrRefused = errors.New("manage: refused")
	// ErrNotManaged means that no node of the cluster has registered with the coordinator.
	ErrNotManaged = errors.New("manage: no node of this cluster runs with viewline start --join")
	// ErrUnavailable means that the coordinator, or a shard that was to be measured, could not be reached. The request
	// had no effect.
	ErrUnavailable = errors.New("manage: the coordinator is unavailable")
	// ErrOutcomeUnknown means that a change may have taken effect. Status shows whether it has.
	ErrOutcomeUnknown = errors.New("manage: the outcome is unknown")
)

// pollInterval is the time between two requests of Wait.
const pollInterval = 200 * time.Millisecond

// Options configure a Client. Only Coordinators is required. The fields are as in clerk.Options.
type Options struct {
	// Coordinators are the addresses of one or more nodes.
	Coordinators []string
	// Identity is an administrator's identity directory, which enables TLS.
	Identity string
	// Insecure allows plaintext to addresses other than loopback.
	Insecure bool
	// RefusedTimeout is how long Dial retries while every address refuses connections. Zero means until the context ends.
	RefusedTimeout time.Duration
	// DialOptions are added to the options of every gRPC connection.
	DialOptions []grpc.DialOption
}

// Client is a connection to a cluster's coordinator. It is safe for concurrent use.
type Client struct {
	router *route.Router
	dial   []grpc.DialOption
	// requested is the result of the last change of the slots, until WaitForMoves takes it.
	requested atomic.Pointer[draft]
}

// Dial connects to a cluster. ctx limits only this call. An invalid option is a clerk.ErrOptions.
func Dial(ctx context.Context, options Options) (*Client, error) {
	if err := (&clerk.Options{Coordinators: options.Coordinators, Identity: options.Identity, Insecure: options.Insecure, RefusedTimeout: options.RefusedTimeout}).Validate(); err != nil {
		return nil, err
	}
	if options.Identity != "" {
		source, err := certs.Open(options.Identity, nil)
		if err != nil {
			return nil, fmt.Errorf("%w: Identity: %w", clerk.ErrOptions, err)
		}
		options.DialOptions = append([]grpc.DialOption{source.DialOption(certs.ClientOptions{})}, options.DialOptions...)
	}
	options.DialOptions = forward.Allow(options.DialOptions)
	addresses := slices.Clone(options.Coordinators)
	for i := range addresses {
		addresses[i] = strings.TrimSpace(addresses[i])
	}
	router, err := route.Open(ctx, route.Options{Coordinators: addresses, RefusedTimeout: options.RefusedTimeout, Dial: options.DialOptions})
	if err != nil {
		return nil, convertError(err)
	}
	return &Client{router: router, dial: options.DialOptions}, nil
}

// Close closes the connections. Closing twice is harmless.
func (c *Client) Close() error { return c.router.Close() }

// call sends a request that is safe to repeat to the coordinator's primary.
func (c *Client) call(ctx context.Context, request *pb.Request) (*pb.Response, error) {
	response, err := c.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: request, Resend: true})
	if err != nil {
		return nil, convertError(err)
	}
	return response, nil
}

func convertError(err error) error {
	var refusal *route.Error
	switch {
	case errors.Is(err, route.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	case errors.Is(err, route.ErrWrongCluster), errors.Is(err, route.ErrNoCoordinator):
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case errors.As(err, &refusal):
		if code := refusal.Code; code == pb.Code_CODE_INVALID_ARGUMENT || code == pb.Code_CODE_DENIED || code == pb.Code_CODE_VERSION {
			return fmt.Errorf("%w: %s", ErrRefused, refusal.Message)
		}
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// Status returns the nodes and the plan, as the coordinator's primary sees them.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	nodes, err := c.nodes(ctx)
	if err != nil {
		return nil, err
	}
	return parseStatus(nodes), nil
}

func (c *Client) nodes(ctx context.Context) (*pb.NodesResponse, error) {
	response, err := c.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Nodes{Nodes: &pb.NodesRequest{}}}, Resend: true})
	switch {
	case errors.Is(err, route.ErrOutcomeUnknown): // a query has no effect
		return nil, errors.Join(fmt.Errorf("%w: it has not responded", ErrUnavailable), ctxerr.Cause(ctx))
	case err != nil:
		return nil, convertError(err)
	case len(response.GetNodes().GetNodes()) == 0:
		return nil, ErrNotManaged
	}
	return response.GetNodes(), nil
}

// awaitHeartbeats waits until every node that is up has sent a new heartbeat. Until then, the coordinator may rely on a
// node that crashed just before the call. It returns the last status, or nil.
func (c *Client) awaitHeartbeats(ctx context.Context) (last *Status, err error) {
	first := map[uint64]uint64{} // the sequence with which each node was first seen
	for {
		response, err := c.nodes(ctx)
		if err != nil {
			return last, err
		}
		silent := ""
		for _, n := range response.GetNodes() {
			id, sequence := n.GetNode().GetId(), n.GetSequence()
			if _, seen := first[id]; !seen {
				first[id] = sequence
			}
			if n.GetHealth() == pb.NodeHealth_NODE_HEALTH_UP && sequence != 0 && sequence == first[id] {
				silent = n.GetNode().GetAddress()
			}
		}
		last = parseStatus(response)
		if silent == "" {
			return last, nil
		}
		if err := env.Sleep(ctx, env.Machine(), pollInterval); err != nil {
			return last, fmt.Errorf("manage: waiting for a heartbeat from %s: %w", silent, err)
		}
	}
}

// Wait calls done with the current status, several times a second, until it returns true. It returns the last status, which
// is nil only if there was none. The first call waits for a heartbeat from each node, which takes about a second.
func (c *Client) Wait(ctx context.Context, done func(*Status) bool) (last *Status, err error) {
	if last, err = c.awaitHeartbeats(ctx); err != nil {
		return last, err
	}
	for {
		status, err := c.Status(ctx)
		if err != nil {
			return last, err
		}
		last = status
		if done(status) {
			return status, nil
		}
		if err := env.Sleep(ctx, env.Machine(), pollInterval); err != nil {
			return last, err
		}
	}
}
