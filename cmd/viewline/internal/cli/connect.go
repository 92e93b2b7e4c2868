package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/manage"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// errInsecure means that a connection to a non-loopback address would be plaintext, and --insecure is not set.
var errInsecure = errors.New("refusing plaintext")

// Dial connects a clerk. Connecting is limited by --timeout, even for commands that may run longer.
func (a *App) Dial(ctx context.Context) (*clerk.Clerk, error) {
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := a.PrepareConnection(); err != nil {
		return nil, err
	}
	defer a.NoteConnecting()()
	c, err := clerk.Dial(bounded, a.ClerkOptions())
	if errors.Is(err, clerk.ErrUnavailable) && !errors.Is(err, clerk.ErrNoCoordinator) && !errors.Is(err, clerk.ErrWrongCluster) {
		err = unreachableError{a.Coordinators, err}
	}
	return c, err
}

// RefusedTimeout is how long a command retries while every address refuses connections, in case the cluster is still
// starting.
const RefusedTimeout = 3 * time.Second

// NoteConnecting shows a notice if connecting to the coordinator is slow, until the returned function is called.
func (a *App) NoteConnecting() (end func()) {
	a.Notice.Start("waiting for the coordinator at " + strings.Join(a.Coordinators, ", "))
	return a.Notice.Stop
}

// ClerkOptions returns the clerk options that the global flags select.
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

// PrepareConnection validates the token, the coordinator's addresses and any others, and adds the user's credentials to
// DialOptions. It returns errInsecure if only --insecure is missing.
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
	options.Insecure = true
	if options.Validate() == nil {
		return fmt.Errorf("%w to %s: not every address is a loopback address", errInsecure, strings.Join(options.Coordinators, ","))
	}
	options.Insecure, options.Token = false, ""
	if options.Validate() == nil {
		return Usage(err) // the token is the cause
	}
	return err
}

// WithClerk connects a clerk and calls use. --timeout limits both.
func (a *App) WithClerk(ctx context.Context, use func(context.Context, *clerk.Clerk) error) (err error) {
	parent := ctx
	defer func() { err = InterruptedRequest(parent, err) }()
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	a.Notice.Start(a.WithProgramName("waiting for the shards; to diagnose, run viewline status"))
	defer a.Notice.Stop()
	return use(ctx, c)
}

// CheckShardsServe fails if the shards of a range do not respond within --timeout. A backup or an export calls it
// first, because once started it waits for a failed shard.
func (a *App) CheckShardsServe(ctx context.Context, c *clerk.Clerk, within clerk.Range) error {
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	err := c.ViewAgo(bounded, time.Second, func(s *clerk.Snapshot) error { // a current snapshot would abort transactions in flight
		for _, err := range s.Scan(bounded, within, clerk.ScanOptions{KeysOnly: true, Limit: 1}) {
			return err
		}
		return nil
	})
	if errors.Is(err, clerk.ErrSnapshotTooOld) { // a restore has just completed
		return nil
	}
	return err
}

// ErrUnchanged means that a change of users was rejected.
var ErrUnchanged = NewError(ExitRefused, "nothing was changed", "")

// CommandOnCluster returns the start of a command line for the user to copy. It names the cluster, even if its
// address is from the environment, because the command could otherwise reach another one in another shell.
func (a *App) CommandOnCluster(command string) string {
	if !a.CoordinatorsExplicit && slices.Equal(a.Coordinators, DefaultCoordinators()) {
		return "viewline " + command
	}
	return fmt.Sprintf("viewline --coordinators %s %s", keytext.ShellQuote(strings.Join(a.Coordinators, ",")), command)
}

// checkToken rejects a malformed token, and a token without TLS.
func (a *App) checkToken() error {
	_, _, valid := grants.SplitToken(a.token)
	switch {
	case a.token == "":
		return nil
	case !valid:
		return Usagef("invalid --token: a token from viewline user token starts with vl_ and the user name")
	case a.Identity == "":
		return Usagef("a token requires TLS: also pass --identity DIRECTORY with the cluster's ca.crt")
	}
	return nil
}

// authenticate loads the identity directory, if there is one, at most once. It warns if the certificate expires soon.
func (a *App) authenticate() error { return a.loadIdentity(operator.CertificateWarningPeriod) }

func (a *App) loadIdentity(warnWithin time.Duration) error {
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
	a.DialOptions = append(a.DialOptions, source.DialOption(certs.ClientOptions{Anonymous: a.token != ""}))
	if a.token != "" {
		a.DialOptions = append(a.DialOptions, grpc.WithPerRPCCredentials(access.Bearer(a.token)))
	}
	identity := source.Identity()
	if left := time.Until(identity.Expires); !identity.Expires.IsZero() && left < warnWithin {
		fmt.Fprintf(a.Err, "viewline: the certificate in %s expires at %s; %s\n",
			a.Identity, identity.Expires.UTC().Format("2006-01-02 15:04 MST"), identity.Remedy())
	}
	return nil
}

// ErrNoCoordinator means that no replica of the coordinator could be reached.
var ErrNoCoordinator = errors.New("no coordinator is reachable")

// connectionLayers matches what the clerk, the router and the dialer put before the reason of a failed connection.
const connectionLayers = `clerk: unavailable: |manage: the coordinator is unavailable: |` +
	`route: (open|not connected): |\S+ dial tcp( \S+ connect)?: `

// unreachableError is an ErrNoCoordinator with its cause.
type unreachableError struct {
	addresses []string
	cause     error
}

// Error omits the layers that a failure to connect has passed through.
func (e unreachableError) Error() string {
	if errors.Is(e.cause, route.ErrNoMap) {
		return route.ErrNoMap.Error()
	}
	reason := regexp.MustCompile(connectionLayers).ReplaceAllString(e.cause.Error(), "")
	return fmt.Sprintf("%v at %s: %s", ErrNoCoordinator, strings.Join(e.addresses, ", "), reason)
}

// Unwrap returns ErrNoCoordinator and the cause.
func (e unreachableError) Unwrap() []error { return []error{ErrNoCoordinator, e.cause} }

// Groups fetches the groups and their members from the coordinator. The first group is the coordinator.
func (a *App) Groups(ctx context.Context) ([]operator.Group, error) {
	groups, _, err := a.Topology(ctx)
	return groups, err
}

// Topology is like Groups, and also returns the key placement.
func (a *App) Topology(ctx context.Context) (groups []operator.Group, placement *Placement, err error) {
	router, err := a.openRouter(ctx)
	if err != nil {
		return nil, nil, err
	}
	current := router.SettledMap(ctx)
	return operator.GroupsOf(current), placementOfMap(current), router.Close()
}

// WatchGroups is Groups for a command that keeps running: groups returns the current members until stop is called. --timeout
// limits only the connecting.
func (a *App) WatchGroups(ctx context.Context) (groups func() []operator.Group, stop func() error, err error) {
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	router, err := a.openRouter(bounded)
	if err != nil {
		return nil, nil, InterruptedRequest(ctx, err)
	}
	return func() []operator.Group { return operator.GroupsOf(router.Map()) }, router.Close, nil
}

// DialManager connects to the cluster for administration. --timeout limits the connecting.
func (a *App) DialManager(ctx context.Context) (*manage.Client, error) {
	if err := a.PrepareConnection(); err != nil {
		return nil, err
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	defer a.NoteConnecting()()
	// PrepareConnection has checked that plaintext is allowed.
	client, err := manage.Dial(ctx, manage.Options{Coordinators: a.Coordinators, Insecure: true, RefusedTimeout: RefusedTimeout, DialOptions: a.DialOptions})
	if errors.Is(err, manage.ErrUnavailable) && errors.Is(err, route.ErrNotConnected) {
		err = unreachableError{a.Coordinators, err}
	}
	return client, err
}

func (a *App) openRouter(ctx context.Context) (*route.Router, error) {
	if err := a.PrepareConnection(); err != nil {
		return nil, err
	}
	defer a.NoteConnecting()()
	router, err := route.Open(ctx, route.Options{Coordinators: a.Coordinators, RefusedTimeout: RefusedTimeout, Dial: a.DialOptions})
	switch {
	case err == nil, errors.Is(err, route.ErrNoCoordinator), errors.Is(err, route.ErrWrongCluster):
		return router, err
	case errors.Is(err, route.ErrDenied):
		return nil, CoordinatorError(err)
	default:
		return nil, unreachableError{a.Coordinators, err}
	}
}

// CoordinatorError converts a rejection by the coordinator to the matching sentinel error with the coordinator's
// message. It returns other errors unchanged.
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
