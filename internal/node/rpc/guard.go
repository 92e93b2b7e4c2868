package rpc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/access/roles"
	"github.com/viewline/viewline/internal/parts/service"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Guard authorizes calls and requests, using the identity of the connection and the node's copy of the user table. Plaintext
// connections, which a node that requires TLS does not serve, have full access. Guard is safe for concurrent use.
type Guard struct {
	administrators []string
	env            env.Env
	start          time.Time
	users          atomic.Pointer[grants.Copy]
}

// NewGuard returns a Guard without a user table. The certificates of administrators have full access regardless of
// the table, but their tokens do not.
func NewGuard(administrators []string, e env.Env) *Guard {
	g := &Guard{administrators: administrators, env: env.Or(e)}
	g.start = g.env.Now()
	g.users.Store(grants.NewCopy())
	return g
}

func (g *Guard) millis(at time.Time) int64 { return at.Sub(g.start).Milliseconds() }

// Renew installs a user table from the coordinator. asked is a time before the request for it was sent. Renew must not be
// called concurrently.
func (g *Guard) Renew(table *grants.Table, asked time.Time) {
	g.users.Store(g.users.Load().Renew(table, g.millis(asked)))
}

// Users returns the latest user table.
func (g *Guard) Users() *grants.Table { return g.users.Load().Latest() }

// Authorization errors.
var (
	// errUnauthenticated means that the caller has no valid certificate or token.
	errUnauthenticated = errors.New("this node requires a certificate or a token of its cluster")
	// errUnknownMethod means that package roles does not list the method.
	errUnknownMethod = errors.New("unknown method")
	// errNotNode means that a user called a method reserved for nodes.
	errNotNode = errors.New("only nodes may replicate")
	// errUsersStale means that the node's user table is too old to be trusted.
	errUsersStale = fmt.Errorf("this node cannot check permissions: it has not reached the coordinator for %d s", grants.ValidMillis/1000)
)

// caller is the client of a call or a stream. A nil caller has full access.
type caller struct {
	guard    *Guard
	identity access.Identity
	token    *[sha256.Size]byte // the hash of the token's secret, if the caller authenticated with a token
	// cached holds the caller's permissions, so that they are looked up only once for each version of the user table.
	cached atomic.Pointer[permissions]
}

// permissions are a user's rights according to one user table.
type permissions struct {
	table  *grants.Table
	rights *grants.Rights
	expiry time.Time // of the token; zero if it does not expire
	err    error     // set if the token is not in the table
}

// callerOf returns the caller of a method.
func (g *Guard) callerOf(ctx context.Context) *caller {
	who := access.Of(ctx)
	if who.Kind == access.Unchecked {
		return nil
	}
	c := &caller{guard: g, identity: who}
	if who.Kind == access.Stranger {
		c.readToken(ctx)
	}
	return c
}

// readToken sets the caller's identity from a bearer token, if the connection is encrypted.
func (c *caller) readToken(ctx context.Context) {
	from, _ := peer.FromContext(ctx)
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(values) != 1 || from == nil || credentials.CheckSecurityLevel(from.AuthInfo, credentials.PrivacyAndIntegrity) != nil {
		return
	}
	name, secret, is := grants.SplitToken(strings.TrimPrefix(values[0], "Bearer "))
	if !is {
		c.identity.Refusal = "the token is malformed"
		return
	}
	hash := sha256.Sum256([]byte(secret))
	c.identity, c.token = access.Identity{Kind: access.User, Name: name}, &hash
}

// rights returns the user's current rights.
func (c *caller) rights() (*grants.Rights, error) {
	if c.token == nil && slices.Contains(c.guard.administrators, c.identity.Name) {
		return administratorRights(), nil
	}
	users, now := c.guard.users.Load(), c.guard.env.Now()
	if !users.Valid(c.guard.millis(now)) {
		return nil, errUsersStale
	}
	known := c.cached.Load()
	if known == nil || known.table != users.Latest() {
		known = c.lookup(users.Latest())
		c.cached.Store(known)
	}
	if !known.expiry.IsZero() && !now.Before(known.expiry) {
		return nil, fmt.Errorf("%w: the token of %s has expired", errUnauthenticated, c.identity.Name)
	}
	return known.rights, known.err
}

func administratorRights() *grants.Rights {
	return grants.NewRights([]grants.Grant{{Right: grants.Administer}})
}

func (c *caller) lookup(table *grants.Table) *permissions {
	found := &permissions{table: table}
	user := table.User(c.identity.Name)
	if c.token != nil {
		at := -1
		if user != nil {
			at = slices.IndexFunc(user.Tokens, func(t grants.Token) bool { return t.Hash == *c.token })
		}
		if at < 0 {
			found.err = fmt.Errorf("%w: unknown token for user %s", errUnauthenticated, c.identity.Name)
			return found
		}
		if expiry := user.Tokens[at].Ends; expiry != 0 {
			found.expiry = time.UnixMilli(int64(min(expiry, 1<<53)))
		}
	}
	if user != nil {
		found.rights = grants.NewRights(user.Grants)
	}
	return found
}

// authorizeCall returns an error if the caller may not call a method. request is nil for a stream.
func (c *caller) authorizeCall(method string, request any) error {
	role := roles.OfCall(method, request)
	switch {
	case c == nil || role == roles.Anybody || c.identity.Kind == access.Node && role != roles.Unstated:
		return nil
	case c.identity.Kind == access.Stranger && c.identity.Refusal != "":
		return fmt.Errorf("%w: %s", errUnauthenticated, c.identity.Refusal)
	case c.identity.Kind == access.Stranger:
		return errUnauthenticated
	case role == roles.Known && c.token == nil:
		return nil
	case role == roles.Unstated:
		return fmt.Errorf("%w: %s is not available to any caller", errUnknownMethod, method)
	}
	rights, err := c.rights()
	switch {
	case err != nil:
		return err
	case role == roles.Known, role == roles.Administrator && rights.Administers(),
		role == roles.FullReader && rights.ReadsRange(nil, nil):
		return nil
	case role == roles.FullReader:
		return &roles.DeniedError{
			User: c.identity.Name, What: roles.Deed(method), Grant: "read:", Unknown: rights == nil,
		}
	case role == roles.Administrator:
		return &roles.DeniedError{User: c.identity.Name, What: roles.Deed(method), Grant: "administer", Unknown: rights == nil}
	default:
		return fmt.Errorf("%w, and this is the certificate of user %s", errNotNode, c.identity.Name)
	}
}

// authorizeRequest returns an error if the caller may not send a stream request.
func (c *caller) authorizeRequest(request *pb.Request) *pb.Error {
	if c == nil || c.identity.Kind == access.Node || request.GetBody() == nil {
		return nil
	}
	rights, err := c.rights()
	if errors.Is(err, errUsersStale) && c.token == nil && roles.OfRequest(request) == roles.Known {
		return nil
	}
	if err == nil {
		err = roles.Check(c.identity.Name, rights, request)
	}
	return deniedError(err)
}

// describe returns the caller of a stream request for its handler.
func (c *caller) describe(clientStream uint64) service.Caller {
	if c == nil || c.identity.Kind == access.Node {
		return service.Caller{Session: clientStream}
	}
	rights, err := c.rights()
	return service.Caller{Session: clientStream, User: c.identity.Name, ReadOnly: err != nil || !rights.WritesAny()}
}

// deniedError converts an authorization error to the wire format.
func deniedError(err error) *pb.Error {
	var denied *roles.DeniedError
	var limit *txn.LimitError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errUsersStale):
		return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: err.Error()}
	case errors.As(err, &denied), errors.Is(err, errUnauthenticated), errors.Is(err, errNotNode), errors.Is(err, errUnknownMethod):
		return &pb.Error{Code: pb.Code_CODE_DENIED, Message: err.Error(), Unauthenticated: errors.Is(err, errUnauthenticated)}
	case errors.As(err, &limit): // the same error as the shard would return
		return &pb.Error{Code: pb.Code_CODE_LIMIT, Message: err.Error(), LimitName: limit.Name, Limit: limit.Limit, Actual: limit.Actual}
	default:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: err.Error()}
	}
}

// deniedStatus converts an authorization error to a gRPC status.
func deniedStatus(err error) error {
	rejection := deniedError(err)
	code := codes.PermissionDenied
	switch {
	case rejection.GetCode() == pb.Code_CODE_UNAVAILABLE:
		code = codes.Unavailable
	case errors.Is(err, errUnauthenticated):
		code = codes.Unauthenticated
	}
	detailed, problem := status.New(code, rejection.GetMessage()).WithDetails(rejection)
	if problem != nil {
		return status.Error(code, rejection.GetMessage())
	}
	return detailed.Err()
}

// denialFromStatus returns the error that deniedStatus attached to a status, or nil.
func denialFromStatus(err error) *pb.Error {
	for _, detail := range status.Convert(err).Details() {
		if rejection, is := detail.(*pb.Error); is {
			return rejection
		}
	}
	return nil
}

// String names the caller in the audit log.
func (c *caller) String() string {
	switch {
	case c == nil:
		return "unchecked"
	case c.identity.Kind == access.Node:
		return "node " + strings.Join(c.identity.Addresses, ",")
	case c.token != nil:
		return "user " + c.identity.Name + " by a token"
	case c.identity.Kind == access.User:
		return "user " + c.identity.Name
	default:
		return "stranger"
	}
}

// AuthorizeAdmin returns an error unless the identity is an administrator. what names the attempted action in the error.
func (g *Guard) AuthorizeAdmin(who access.Identity, what string) error {
	if who.Kind != access.User {
		return errors.New("only administrators may " + what)
	}
	c := &caller{guard: g, identity: who}
	rights, err := c.rights()
	if err != nil || rights.Administers() {
		return err
	}
	return &roles.DeniedError{User: who.Name, What: what, Grant: "administer", Unknown: rights == nil}
}
