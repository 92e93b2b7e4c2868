package server

import (
	"context"
	"log/slog"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// usersPollInterval is how often a node fetches the user table from the coordinator, and also the timeout of each request.
	usersPollInterval = grants.AskMillis * time.Millisecond
	// usersRetryInterval is the delay after a failed request.
	usersRetryInterval = 200 * time.Millisecond
)

// needsUsers reports whether the node authenticates its callers, and therefore needs the user table.
func (n *RunningNode) needsUsers() bool { return n.certificates != nil }

// hasStaticAdministrator reports whether the cluster can be administered without any entry in the user table.
func (n *RunningNode) hasStaticAdministrator() bool {
	return n.process.TLS == nil || config.AllowsPlaintext(n.process.TLS) || len(n.process.TLS.Administrators) > 0
}

// userPoller keeps the user table of a node's guard current.
type userPoller struct {
	guard  *rpc.Guard
	logger *slog.Logger
	fetch  func(context.Context, *pb.UsersRequest) (*pb.UsersResponse, error)
}

// run polls until ctx ends.
func (p *userPoller) run(ctx context.Context) {
	for synced := false; ctx.Err() == nil; {
		asked := time.Now()
		err := p.refresh(ctx, asked, synced)
		// After a failure, fetch the whole table: a forced coordinator may have lost changes and reused their version numbers.
		if synced = err == nil; !synced {
			p.logger.Debug("cannot fetch the users from the coordinator", "error", err)
			env.Pause(ctx, usersRetryInterval)
			continue
		}
		env.Pause(ctx, usersPollInterval-time.Since(asked))
	}
}

// refresh fetches the table once. If synced is set, the response omits the users when the version is unchanged.
func (p *userPoller) refresh(ctx context.Context, asked time.Time, synced bool) error {
	ctx, cancel := context.WithTimeout(ctx, usersPollInterval)
	defer cancel()
	table, request := p.guard.Users(), &pb.UsersRequest{}
	if synced {
		have := table.Version()
		request.Have = &have
	}
	response, err := p.fetch(ctx, request)
	if err != nil {
		return err
	}
	if !synced || response.GetVersion() != table.Version() {
		if table, err = wire.ParseUsers(response); err != nil {
			return err
		}
	}
	p.guard.Renew(table, asked)
	return nil
}

// fetchUsers sends a request to the coordinator's primary.
func (r *lazyRouter) fetchUsers(ctx context.Context, request *pb.UsersRequest) (*pb.UsersResponse, error) {
	router, err := r.await(ctx)
	if err != nil {
		return nil, err
	}
	response, err := router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Users{Users: request}}, Resend: true})
	return response.GetUsers(), err
}
