package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// userClient are those of a cluster, at its coordinator.
type userClient struct {
	router interface {
		Do(ctx context.Context, call route.Call) (*pb.Response, error)
	}
}

// withUsers connects to the coordinator; --timeout limits everything.
func (a *App) withUsers(ctx context.Context, use func(context.Context, *userClient) error) (err error) {
	whole := ctx
	defer func() { err = InterruptedRequest(whole, err) }()
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := a.PrepareConnection(); err != nil {
		return err
	}
	defer a.NoteConnecting()()
	router, err := route.Open(ctx, route.Options{Coordinators: a.Coordinators, RefusedTimeout: RefusedTimeout, Dial: a.DialOptions})
	if errors.Is(err, route.ErrDenied) {
		return CoordinatorError(err)
	}
	if errors.Is(err, route.ErrWrongCluster) {
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoCoordinator, err)
	}
	defer func() { err = errors.Join(err, router.Close()) }()
	return use(ctx, &userClient{router: router})
}

func (u *userClient) read(ctx context.Context) (*grants.Table, error) {
	response, err := u.router.Do(ctx, route.Call{
		Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}, Resend: true,
	})
	if errors.Is(err, route.ErrInvalidArgument) { // an older release does not know the request
		return nil, fmt.Errorf("%w: the coordinator's primary runs a release without users", clerk.ErrUpgrade)
	}
	if err != nil {
		return nil, CoordinatorError(err)
	}
	return wire.ParseUsers(response.GetUsers())
}

// now returns the earlier of the cluster's time and this machine's, in Unix milliseconds. A token that has expired by then has expired
// even if one of the two clocks is ahead.
func (u *userClient) now(ctx context.Context) (uint64, error) {
	response, err := u.router.Do(ctx, route.Call{
		Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}, Resend: true,
	})
	if err != nil {
		return 0, CoordinatorError(err)
	}
	return min(txn.Timestamp(response.GetTimestamps().GetFirst()).Millis(), uint64(time.Now().UnixMilli())), nil
}

// CoordinatorError returns a refusal of the coordinator in its own words.
func CoordinatorError(err error) error {
	var refusal *route.Error
	if !errors.As(err, &refusal) {
		return err
	}
	switch refusal.Code {
	case pb.Code_CODE_INVALID_ARGUMENT:
		return fmt.Errorf("%w: %s", ErrUnchanged, refusal.Message)
	case pb.Code_CODE_VERSION:
		return fmt.Errorf("%w: %s", clerk.ErrUpgrade, refusal.Message)
	case pb.Code_CODE_DENIED:
		if refusal.Unauthenticated {
			return fmt.Errorf("%w: %s", clerk.ErrUnauthenticated, refusal.Message)
		}
		return fmt.Errorf("%w: %s", clerk.ErrDenied, refusal.Message)
	default:
		return err
	}
}

// update reads a user, and replaces it by what want returns, if the users do not change meanwhile; otherwise it does so again. nil stands for
// no user.
func (u *userClient) update(ctx context.Context, name string, want func(*grants.User) (*grants.User, error)) (*grants.User, error) {
	var wanted *grants.User
	for unknown := false; ; {
		table, err := u.read(ctx)
		if err != nil {
			return nil, err
		}
		if unknown && wanted.Equal(table.User(name)) {
			return wanted, nil // it has happened, although no answer said so
		}
		if wanted, err = want(table.User(name)); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		change := grants.Change{Seen: table.Version(), User: grants.User{Name: name}, Remove: wanted == nil}
		if wanted != nil {
			change.User = *wanted
		}
		_, err = u.router.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: wire.ChangeUser(&change)}}})
		unknown = unknown || errors.Is(err, route.ErrOutcomeUnknown)
		if err == nil || !errors.Is(err, route.ErrStale) && !errors.Is(err, route.ErrOutcomeUnknown) {
			return wanted, CoordinatorError(err)
		}
	}
}
