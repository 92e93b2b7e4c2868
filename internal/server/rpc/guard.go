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
	began          time.Time
	users          atomic.Pointer[grants.Copy]
}

// NewGuard returns a Guard that does not know the users yet. administrators may do everything, whatever the users' table says.
func NewGuard(administrators []string, e env.Env) *Guard {
	g := &Guard{administrators: administrators, env: env.Or(e)}
	g.began = g.env.Now()
	g.users.Store(grants.NewCopy())
	return g
}

func (g *Guard) millis(at time.Time) int64 { return at.Sub(g.began).Milliseconds() }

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
	errStranger = errors.New("this node requires a certificate or a token of its cluster")
	// errNobody: no role is stated for the method.
	errNobody = errors.New("unknown method")
	// errNoNode: a user calls what only nodes do.
	errNoNode = errors.New("only nodes may replicate")
	// errSilent: the node cannot know whether the user's grants still hold.
	errSilent = fmt.Errorf("this node cannot check permissions: it has not reached the coordinator for %d s", grants.ValidMillis/1000)
)

// caller is who opened a connection or a session. nil stands for one who may do everything.
type caller struct {
	guard *Guard
	who   access.Identity
	token *[sha256.Size]byte // the hash of the token's secret, if the caller is known by one
	// known is what the caller may do by one version of the users, so that it is looked up only once for each.
	known atomic.Pointer[permitted]
}

// permitted is what a user may do by a table.
type permitted struct {
	table  *grants.Table
	rights *grants.Rights
	ends   time.Time // of the token; zero: never
	err    error     // the table does not know the token
}

// callerOf returns the caller of a method.
func (g *Guard) callerOf(ctx context.Context) *caller {
	who := access.Of(ctx)
	if who.Kind == access.Unchecked {
		return nil
	}
	c := &caller{guard: g, who: who}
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
		c.who.Refusal = "the token is malformed"
		return
	}
	hash := sha256.Sum256([]byte(secret))
	c.who, c.token = access.Identity{Kind: access.User, Name: name}, &hash
}

// rights returns what a user may do now.
func (c *caller) rights() (*grants.Rights, error) {
	if c.token == nil && slices.Contains(c.guard.administrators, c.who.Name) {
		return administrator(), nil
	}
	users, now := c.guard.users.Load(), c.guard.env.Now()
	if !users.Valid(c.guard.millis(now)) {
		return nil, errSilent
	}
	known := c.known.Load()
	if known == nil || known.table != users.Latest() {
		known = c.lookUp(users.Latest())
		c.known.Store(known)
	}
	if !known.ends.IsZero() && !now.Before(known.ends) {
		return nil, fmt.Errorf("%w: the token of %s has expired", errStranger, c.who.Name)
	}
	return known.rights, known.err
}

func administrator() *grants.Rights {
	return grants.NewRights([]grants.Grant{{Right: grants.Administer}})
}

func (c *caller) lookUp(table *grants.Table) *permitted {
	found := &permitted{table: table}
	user := table.User(c.who.Name)
	if c.token != nil {
		at := -1
		if user != nil {
			at = slices.IndexFunc(user.Tokens, func(t grants.Token) bool { return t.Hash == *c.token })
		}
		if at < 0 {
			found.err = fmt.Errorf("%w: unknown token for user %s", errStranger, c.who.Name)
			return found
		}
		if ends := user.Tokens[at].Ends; ends != 0 {
			found.ends = time.UnixMilli(int64(min(ends, 1<<53)))
		}
	}
	if user != nil {
		found.rights = grants.NewRights(user.Grants)
		if c.token != nil && slices.Contains(c.guard.administrators, c.who.Name) {
			found.rights = administrator()
		}
	}
	return found
}

// mayCall returns why the caller may not call a method with a request, which is nil for a stream.
func (c *caller) mayCall(method string, request any) error {
	role := roles.OfCall(method, request)
	switch {
	case c == nil || role == roles.Anybody || c.who.Kind == access.Node && role != roles.Unstated:
		return nil
	case c.who.Kind == access.Stranger && c.who.Refusal != "":
		return fmt.Errorf("%w: %s", errStranger, c.who.Refusal)
	case c.who.Kind == access.Stranger:
		return errStranger
	case role == roles.Known && c.token == nil:
		return nil
	case role == roles.Unstated:
		return fmt.Errorf("%w: %s is not available to any caller", errNobody, method)
	}
	rights, err := c.rights()
	switch {
	case err != nil:
		return err
	case role == roles.Known, role == roles.Administrator && rights.Administers():
		return nil
	case role == roles.Administrator:
		return &roles.DeniedError{User: c.who.Name, What: roles.Deed(method), Grant: "administer", Unknown: rights == nil}
	default:
		return fmt.Errorf("%w, and this is the certificate of user %s", errNoNode, c.who.Name)
	}
}

// refuse returns why the caller may not send a request, or nil.
func (c *caller) refuse(request *pb.Request) *pb.Error {
	if c == nil || c.who.Kind == access.Node || request.GetBody() == nil {
		return nil
	}
	rights, err := c.rights()
	if errors.Is(err, errSilent) && c.token == nil && roles.OfRequest(request) == roles.Known {
		return nil
	}
	if err == nil {
		err = roles.Check(c.who.Name, rights, request)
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
	case errors.Is(err, errSilent):
		return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: err.Error()}
	case errors.As(err, &denied), errors.Is(err, errStranger), errors.Is(err, errNoNode), errors.Is(err, errNobody):
		return &pb.Error{Code: pb.Code_CODE_DENIED, Message: err.Error(), Unauthenticated: errors.Is(err, errStranger)}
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
	case errors.Is(err, errStranger):
		code = codes.Unauthenticated
	}
	detailed, problem := status.New(code, refusal.GetMessage()).WithDetails(refusal)
	if problem != nil {
		return status.Error(code, refusal.GetMessage())
	}
	return detailed.Err()
}

// deniedIn returns the refusal that deniedStatus has put into a status, or nil.
func deniedIn(err error) *pb.Error {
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
	case c.who.Kind == access.Node:
		return "node " + strings.Join(c.who.Addresses, ",")
	case c.token != nil:
		return "user " + c.who.Name + " by a token"
	case c.who.Kind == access.User:
		return "user " + c.who.Name
	default:
		return "stranger"
	}
}

// MayAdminister returns why the owner of a certificate is no administrator, or nil. what is what it wants to do.
func (g *Guard) MayAdminister(who access.Identity, what string) error {
	if who.Kind != access.User {
		return errors.New("only administrators may " + what)
	}
	c := &caller{guard: g, who: who}
	rights, err := c.rights()
	if err != nil || rights.Administers() {
		return err
	}
	return &roles.DeniedError{User: who.Name, What: what, Grant: "administer", Unknown: rights == nil}
}
