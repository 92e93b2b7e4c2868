package admincmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// userClient reads and changes the user table at the coordinator.
type userClient struct {
	router interface {
		Do(ctx context.Context, call route.Call) (*pb.Response, error)
	}
	groups []operator.Group
	// version is that of the table which update has written, or has found unfit for its change. It was current by
	// updatedAt, which is zero until then.
	version   uint64
	updatedAt time.Time
}

// withUsers connects to the coordinator and calls use. --timeout limits both. After an update, it waits until the
// resulting table is in force. It also does so if there was nothing to change, because the command may be the retry of
// one that was interrupted.
func (a *app) withUsers(ctx context.Context, use func(context.Context, *userClient) error) (err error) {
	parent := ctx
	defer func() {
		if !cli.IsInterrupted(err) {
			err = cli.InterruptedRequest(parent, err)
		}
	}()
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := a.PrepareConnection(); err != nil {
		return err
	}
	defer a.NoteConnecting()()
	router, err := route.Open(ctx, route.Options{Coordinators: a.Coordinators, RefusedTimeout: cli.RefusedTimeout, Dial: a.DialOptions})
	if errors.Is(err, route.ErrDenied) {
		return cli.CoordinatorError(err)
	}
	if errors.Is(err, route.ErrWrongCluster) || errors.Is(err, route.ErrNoMap) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", cli.ErrNoCoordinator, err)
	}
	defer func() { err = errors.Join(err, router.Close()) }()
	users := &userClient{router: router, groups: operator.GroupsOf(router.Map())}
	err = use(ctx, users)
	if users.updatedAt.IsZero() {
		return err
	}
	a.Notice.Start("waiting until all nodes have confirmed the users, for at most 10 seconds")
	if interrupt := users.awaitInForce(parent); interrupt != nil && err == nil {
		return cli.Interrupted(parent, interrupt, "the change is stored, and takes effect within 10 seconds")
	}
	return err
}

// fetch requests the table. The response omits the users if they have the version have, which may be nil.
func (u *userClient) fetch(ctx context.Context, have *uint64) (*pb.UsersResponse, error) {
	request := &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{Have: have, Holder: new(uint64(0))}}}
	response, err := u.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: request, Resend: true})
	return response.GetUsers(), err
}

func (u *userClient) read(ctx context.Context) (*grants.Table, error) {
	response, err := u.fetch(ctx, nil)
	if err != nil {
		return nil, cli.CoordinatorError(err)
	}
	return wire.ParseUsers(response)
}

// now returns the earlier of the cluster's time and this machine's, in Unix milliseconds. A token that has expired by then has expired
// even if one of the two clocks is ahead.
func (u *userClient) now(ctx context.Context) (uint64, error) {
	response, err := u.router.Do(ctx, route.Call{
		Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}, Resend: true,
	})
	if err != nil {
		return 0, cli.CoordinatorError(err)
	}
	return min(txn.Timestamp(response.GetTimestamps().GetFirst()).Millis(), uint64(time.Now().UnixMilli())), nil
}

// update applies modify to a user with compare-and-set on the table's version, and retries on a conflict or a lost
// response. A nil user means that the user does not exist.
func (u *userClient) update(ctx context.Context, name string, modify func(*grants.User) (*grants.User, error)) (*grants.User, error) {
	var updated *grants.User
	for unknown := false; ; {
		table, err := u.read(ctx)
		if err != nil {
			return nil, err
		}
		if unknown && updated.Equal(table.User(name)) {
			u.version, u.updatedAt = table.Version(), time.Now()
			return updated, nil // the change was applied, but its response was lost
		}
		if updated, err = modify(table.User(name)); err != nil {
			u.version, u.updatedAt = table.Version(), time.Now()
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		change := grants.Change{Seen: table.Version(), User: grants.User{Name: name}, Remove: updated == nil}
		if updated != nil {
			change.User = *updated
		}
		_, err = u.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: wire.ChangeUser(&change)}}})
		if err == nil {
			u.version, u.updatedAt = table.Version()+1, time.Now()
			return updated, nil
		}
		unknown = unknown || errors.Is(err, route.ErrOutcomeUnknown)
		if !errors.Is(err, route.ErrStale) && !errors.Is(err, route.ErrOutcomeUnknown) {
			return nil, cli.CoordinatorError(err)
		}
	}
}

// errNotInForce means that a node may still use an earlier user table.
var errNotInForce = errors.New("not all nodes have confirmed the users")

// awaitInForce returns once no node grants access by a table before the result of update. It fails only if ctx ends:
// whatever happens to the coordinator or to the caller's own access, all earlier copies expire.
func (u *userClient) awaitInForce(ctx context.Context) error {
	expiry, cancel := context.WithDeadline(ctx, u.updatedAt.Add(grants.ExpiredMillis*time.Millisecond))
	defer cancel()
	err := operator.Poll(expiry, func() error {
		response, err := u.fetch(expiry, &u.version)
		if errors.Is(err, route.ErrDenied) {
			return operator.Final{Err: err}
		}
		if err != nil || response.GetInForce() < u.version {
			return errNotInForce
		}
		return nil
	})
	if err == nil {
		return nil
	}
	<-expiry.Done()
	return ctx.Err()
}
