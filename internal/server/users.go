package server

import (
	"context"
	"log/slog"
	"time"

	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// usersPollInterval is how often a node asks the coordinator for the users, and how long it waits for an answer.
	usersPollInterval = grants.AskMillis * time.Millisecond
	// usersRetryInterval is the pause after a question without an answer.
	usersRetryInterval = 200 * time.Millisecond
)

// needsUsers reports whether the node has to know the users: it finds out who its callers are.
func (n *RunningNode) needsUsers() bool { return n.certificates != nil }

// hasStaticAdministrator reports whether somebody may administer the cluster who is not in the table of users.
func (n *RunningNode) hasStaticAdministrator() bool {
	return n.process.TLS == nil || config.AllowsPlaintext(n.process.TLS) || len(n.process.TLS.Administrators) > 0
}

// userPoller keeps a node's guard informed of the users.
type userPoller struct {
	guard  *rpc.Guard
	logger *slog.Logger
	fetch  func(context.Context, *pb.UsersRequest) (*pb.UsersResponse, error)
}

// run asks until ctx ends.
func (f *userPoller) run(ctx context.Context) {
	for heard := false; ctx.Err() == nil; {
		asked := time.Now()
		err := f.refresh(ctx, asked, heard)
		// After a failure it asks for everything: a coordinator that was started by force may have lost changes, and count them again.
		if heard = err == nil; !heard {
			f.logger.Debug("cannot fetch the users from the coordinator", "error", err)
			sleep(ctx, usersRetryInterval)
			continue
		}
		sleep(ctx, usersPollInterval-time.Since(asked))
	}
}

// refresh asks once. The answer has no users if they are still those that the guard knows.
func (f *userPoller) refresh(ctx context.Context, asked time.Time, heard bool) error {
	ctx, cancel := context.WithTimeout(ctx, usersPollInterval)
	defer cancel()
	table, request := f.guard.Users(), &pb.UsersRequest{}
	if heard {
		have := table.Version()
		request.Have = &have
	}
	answer, err := f.fetch(ctx, request)
	if err != nil {
		return err
	}
	if !heard || answer.GetVersion() != table.Version() {
		if table, err = wire.ParseUsers(answer); err != nil {
			return err
		}
	}
	f.guard.Renew(table, asked)
	return nil
}

// fetchUsers asks the coordinator's primary.
func (r *lazyRouter) fetchUsers(ctx context.Context, request *pb.UsersRequest) (*pb.UsersResponse, error) {
	router, err := r.await(ctx)
	if err != nil {
		return nil, err
	}
	response, err := router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Users{Users: request}}, Resend: true})
	return response.GetUsers(), err
}
