package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/access"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/server/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// errInsecure: a coordinator's address is not on loopback, and the connection would be plaintext.
var errInsecure = errors.New("refusing plaintext")

// Dial connects a clerk. Connecting is limited by --timeout, even for commands that may run longer.
func (a *App) Dial(ctx context.Context) (*clerk.Clerk, error) {
	limited, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := a.PrepareConnection(); err != nil {
		return nil, err
	}
	defer a.NoteConnecting()()
	c, err := clerk.Dial(limited, a.ClerkOptions())
	if errors.Is(err, clerk.ErrUnavailable) && !errors.Is(err, clerk.ErrNoCoordinator) && !errors.Is(err, clerk.ErrWrongCluster) {
		err = fmt.Errorf("%w at %s: %w", ErrNoCoordinator, strings.Join(a.Coordinators, ", "), err)
	}
	return c, err
}

// RefusedTimeout is how long a command waits while every address refuses connections, because the cluster may be
// starting.
const RefusedTimeout = 3 * time.Second

// NoteConnecting shows a message until the returned function is called.
func (a *App) NoteConnecting() (end func()) {
	a.Notice.Start("waiting for the coordinator at " + strings.Join(a.Coordinators, ", "))
	return a.Notice.Stop
}

func (a *App) ClerkOptions() clerk.Options {
	options := clerk.Options{
		Coordinators: a.Coordinators, Insecure: a.Insecure, RefusedTimeout: RefusedTimeout, Identity: a.Identity, Token: a.token,
		DialOptions: server.DialThrough(a.Network, ""),
	}
	if a.Restoring {
		options.DialOptions = append(options.DialOptions, rpc.AsRestore())
	}
	return options
}

// PrepareConnection checks the coordinator's addresses and further ones. The error is errInsecure if --insecure would allow
// them.
func (a *App) PrepareConnection(others ...string) error {
	if err := a.checkToken(); err != nil {
		return err
	}
	options := a.ClerkOptions()
	options.Coordinators = slices.Concat(options.Coordinators, others)
	err := options.Validate()
	if err == nil {
		return a.authenticate()
	}
	if options.Insecure = true; options.Validate() == nil {
		return fmt.Errorf("%w to %s: not all of it is on loopback", errInsecure, strings.Join(options.Coordinators, ","))
	}
	if options.Insecure, options.Token = false, ""; options.Validate() == nil {
		return Usage(err) // it is about --token
	}
	return err
}

// WithClerk calls a function with a clerk; --timeout limits both connecting and the function.
func (a *App) WithClerk(ctx context.Context, use func(context.Context, *clerk.Clerk) error) (err error) {
	whole := ctx
	defer func() { err = InterruptedRequest(whole, err) }()
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	a.Notice.Start(a.WithProgramName("waiting for the shards' answer; what is wrong shows: viewline status"))
	defer a.Notice.Stop()
	return use(ctx, c)
}

// ErrUnchanged means that a change of users was rejected.
var ErrUnchanged = NewError(ExitRefused, "nothing was changed", "")

// checkToken returns an error for a token that cannot be used.
func (a *App) checkToken() error {
	_, _, is := grants.SplitToken(a.token)
	switch {
	case a.token == "":
		return nil
	case !is:
		return Usagef("--token is none that viewline user token has printed: they begin with vl_ and the user's name")
	case a.Identity == "":
		return Usagef("a token is sent over TLS only: give --identity DIRECTORY too, with the cluster's ca.crt")
	}
	return nil
}

// authenticate opens the user's identity directory once, if there is one, and warns if its certificate ends soon.
func (a *App) authenticate() error { return a.loadIdentity(operator.CertificateWarning) }

func (a *App) loadIdentity(least time.Duration) error {
	if a.authenticated {
		return nil
	}
	if a.Identity == "" {
		return nil
	}
	source, err := certs.Open(a.Identity, nil)
	if err != nil {
		return err
	}
	a.authenticated = true
	a.DialOptions = append(a.DialOptions, grpc.WithTransportCredentials(source.Client(certs.ClientOptions{Anonymous: a.token != ""})))
	if a.token != "" {
		a.DialOptions = append(a.DialOptions, grpc.WithPerRPCCredentials(access.Bearer(a.token)))
	}
	own := source.Identity()
	if left := time.Until(own.Ends); !own.Ends.IsZero() && left < least {
		fmt.Fprintf(a.Err, "viewline: the certificate in %s ends at %s; %s\n",
			a.Identity, own.Ends.UTC().Format("2006-01-02 15:04 MST"), own.Remedy())
	}
	return nil
}

// errNoCoordinator: no coordinator could be asked for the members of the cluster.
var ErrNoCoordinator = errors.New("no coordinator answers")

// Groups asks the coordinator for the groups and their members.
func (a *App) Groups(ctx context.Context) ([]operator.Group, error) {
	groups, _, err := a.Topology(ctx)
	return groups, err
}

// Topology is groups, and also returns where objects lie.
func (a *App) Topology(ctx context.Context) (groups []operator.Group, by *Placement, err error) {
	if err := a.PrepareConnection(); err != nil {
		return nil, nil, err
	}
	defer a.NoteConnecting()()
	router, err := route.Open(ctx, route.Options{Coordinators: a.Coordinators, RefusedTimeout: RefusedTimeout, Dial: a.DialOptions})
	if errors.Is(err, route.ErrNoCoordinator) || errors.Is(err, route.ErrWrongCluster) {
		return nil, nil, err
	}
	if errors.Is(err, route.ErrDenied) {
		return nil, nil, CoordinatorError(err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w at %s: %w", ErrNoCoordinator, strings.Join(a.Coordinators, ", "), err)
	}
	defer func() { err = errors.Join(err, router.Close()) }()
	current := router.Map()
	add := func(id uint32) {
		group := operator.Group{ID: id, Cluster: fmt.Sprintf("%x", current.Cluster)}
		for _, member := range current.Members(id) {
			group.Members = append(group.Members, operator.Member{Replica: member.Replica, Address: member.Address, Witness: member.Witness})
		}
		groups = append(groups, group)
	}
	add(route.CoordinatorGroup)
	for _, shard := range current.Shards() {
		add(uint32(shard))
	}
	return groups, placementOfMap(current), nil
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
