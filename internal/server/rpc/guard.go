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

	"github.com/viewline/viewline/internal/access"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/access/roles"
	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Guard decides who may do what on a node, by the identity of each connection and by the node's copy of the users. Callers on
// plaintext connections, which only a node without certificates takes, may do everything. It is safe for concurrent use.
type Guard struct {
	administrators []string
	env            env.Env
	start          time.Time
	users          atomic.Pointer[grants.Copy]
}

// NewGuard returns a Guard that does not know the users yet. administrators may do everything, whatever the users' table says.
func NewGuard(administrators []string, e env.Env) *Guard {
	g := &Guard{administrators: administrators, env: env.Or(e)}
	g.start = g.env.Now()
	g.users.Store(grants.NewCopy())
	return g
}

func (g *Guard) millis(at time.Time) int64 { return at.Sub(g.start).Milliseconds() }

// Renew gives the guard the users as the coordinator has answered. asked is a time before the question was sent. It must not be called
// concurrently.
func (g *Guard) Renew(table *grants.Table, asked time.Time) {
	g.users.Store(g.users.Load().Renew(table, g.millis(asked)))
}

// Users returns the newest users that the guard has heard of.
func (g *Guard) Users() *grants.Table { return g.users.Load().Latest() }

// Refusals of a guard.
var (
	// errStranger: the caller is nobody that this cluster knows.
	errUnauthenticated = errors.New("this node requires a certificate or a token of its cluster")
	// errNobody: no role is stated for the method.
	errUnknownMethod = errors.New("unknown method")
	// errNoNode: a user calls what only nodes do.
	errNotNode = errors.New("only nodes may replicate")
	// errSilent: the node cannot know whether the user's grants still hold.
	errUsersStale = fmt.Errorf("this node cannot check permissions: it has not reached the coordinator for %d s", grants.ValidMillis/1000)
)

// caller is who opened a connection or a session. nil stands for one who may do everything.
type caller struct {
	guard    *Guard
	identity access.Identity
	token    *[sha256.Size]byte // the hash of the token's secret, if the caller is known by one
	// cached is what the caller may do by one version of the users, so that it is looked up only once for each.
	cached atomic.Pointer[permissions]
}

// permissions is what a user may do by a table.
type permissions struct {
	table  *grants.Table
	rights *grants.Rights
	expiry time.Time // of the token; zero: never
	err    error     // the table does not know the token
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

// readToken takes a token for an identity, if its connection is encrypted.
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

// rights returns what a user may do now.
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
		if ends := user.Tokens[at].Ends; ends != 0 {
			found.expiry = time.UnixMilli(int64(min(ends, 1<<53)))
		}
	}
	if user != nil {
		found.rights = grants.NewRights(user.Grants)
		if c.token != nil && slices.Contains(c.guard.administrators, c.identity.Name) {
			found.rights = administratorRights()
		}
	}
	return found
}

// authorizeCall returns why the caller may not call a method with a request, which is nil for a stream.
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
	case role == roles.Known, role == roles.Administrator && rights.Administers():
		return nil
	case role == roles.Administrator:
		return &roles.DeniedError{User: c.identity.Name, What: roles.Deed(method), Grant: "administer", Unknown: rights == nil}
	default:
		return fmt.Errorf("%w, and this is the certificate of user %s", errNotNode, c.identity.Name)
	}
}

// authorizeRequest returns why the caller may not send a request, or nil.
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

// deniedError converts a guard's refusal to the wire format.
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
	case errors.As(err, &limit): // as the shard says it
		return &pb.Error{Code: pb.Code_CODE_LIMIT, Message: err.Error(), LimitName: limit.Name, Limit: limit.Limit, Actual: limit.Actual}
	default:
		return &pb.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: err.Error()}
	}
}

// deniedStatus converts a guard's refusal to the status of a method.
func deniedStatus(err error) error {
	refusal := deniedError(err)
	code := codes.PermissionDenied
	switch {
	case refusal.GetCode() == pb.Code_CODE_UNAVAILABLE:
		code = codes.Unavailable
	case errors.Is(err, errUnauthenticated):
		code = codes.Unauthenticated
	}
	detailed, problem := status.New(code, refusal.GetMessage()).WithDetails(refusal)
	if problem != nil {
		return status.Error(code, refusal.GetMessage())
	}
	return detailed.Err()
}

// denialFromStatus returns the refusal that deniedStatus has put into a status, or nil.
func denialFromStatus(err error) *pb.Error {
	for _, detail := range status.Convert(err).Details() {
		if refusal, is := detail.(*pb.Error); is {
			return refusal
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

// AuthorizeAdmin returns why the owner of a certificate is no administrator, or nil. what is what it wants to do.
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
