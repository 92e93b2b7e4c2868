package server

import (
	"context"
	"log/slog"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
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

// usersFetcher sends a request to the coordinator.
type usersFetcher func(context.Context, *pb.UsersRequest) (*pb.UsersResponse, error)

// userPoller keeps the user table of a node's guard current. Each request also tells the coordinator which version the
// guard uses, for the commands that wait until a change is in force.
type userPoller struct {
	guard    *rpc.Guard
	logger   *slog.Logger
	fetch    usersFetcher
	holder   uint64
	outdated chan struct{} // ends the pause between two polls
}

func newUserPoller(guard *rpc.Guard, logger *slog.Logger, fetch usersFetcher) *userPoller {
	return &userPoller{
		guard: guard, logger: logger, fetch: fetch, holder: provision.RandomID(), outdated: make(chan struct{}, 1),
	}
}

// noteVersion causes a poll at once if the guard's table is older than version.
func (p *userPoller) noteVersion(version uint64) {
	if version > p.guard.Users().Version() {
		select {
		case p.outdated <- struct{}{}:
		default:
		}
	}
}

// run polls until ctx ends.
func (p *userPoller) run(ctx context.Context) {
	for synced := false; ctx.Err() == nil; {
		asked := time.Now()
		confirmed, err := p.refresh(ctx, asked, synced)
		// After a failure, fetch the whole table: a forced coordinator may have lost changes and reused their version numbers.
		if synced = err == nil; !synced {
			p.logger.Debug("cannot fetch the users from the coordinator", "error", err)
			env.Pause(ctx, usersRetryInterval)
		} else if confirmed {
			select {
			case <-ctx.Done():
			case <-p.outdated:
			case <-time.After(usersPollInterval - time.Since(asked)):
			}
		}
	}
}

// refresh fetches the table once, and reports whether the request has confirmed the current version. If synced is set,
// the response omits the users when the version is unchanged.
func (p *userPoller) refresh(ctx context.Context, asked time.Time, synced bool) (confirmed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, usersPollInterval)
	defer cancel()
	table, request := p.guard.Users(), &pb.UsersRequest{Holder: &p.holder}
	if synced {
		have := table.Version()
		request.Have = &have
	}
	response, err := p.fetch(ctx, request)
	if err != nil {
		return false, err
	}
	confirmed = synced && response.GetVersion() == table.Version()
	if !confirmed {
		if table, err = wire.ParseUsers(response); err != nil {
			return false, err
		}
	}
	p.guard.Renew(table, asked)
	return confirmed, nil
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
