// Package gateway serves a cluster's keys, transactions and watches over HTTP and JSON. docs/guide/HTTP.md is the
// manual, and openapi.json describes the API.
//
// A transaction needs no state in a gateway, so any request may go to any gateway. A read returns a fingerprint of its
// read set (readset.go). A commit is one clerk.Update that repeats those reads, compares the fingerprints and writes
// (commit.go). An idempotency record is written by the same Update (idempotency.go), or by a client that gives up
// (cancel.go). On request, the Update begins at the first read and outlasts conflicts, so that the transaction waits
// for its turn at hot keys (turn.go). A client that describes its call (clientcall.go) keeps its place in a queue for
// longer than a request may wait (job.go).
//
// A gateway has no credentials of its own. It connects one clerk for each caller's token (pool.go), and the nodes
// enforce the grants.
package gateway

import (
	"cmp"
	"context"
	_ "embed" // for the OpenAPI description
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/logging/lograte"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// The defaults of Options.
const (
	DefaultTimeout           = 10 * time.Second
	DefaultIdempotencyPrefix = callopt.RecordPrefix
	DefaultIdempotencyTTL    = 10 * time.Minute
)

const (
	// bodyBytesMax fits the largest transaction in base64.
	bodyBytesMax = 24 << 20
	// bufferedBytesMax limits the request and response bodies of all requests in flight.
	bufferedBytesMax = 256 << 20
	// smallBodyBytes is the size up to which Options.BufferedBytesMax does not apply.
	smallBodyBytes = 4 << 10
)

//go:embed openapi.json
var openAPI string

// Options configure a Gateway. Only Clerk.Coordinators is required.
type Options struct {
	// Clerk is how to connect to the cluster. With an Identity, each caller must send a token, which replaces Token.
	// Concurrency is ignored.
	Clerk clerk.Options
	// Timeout limits the time that a request waits for the cluster.
	Timeout time.Duration
	// Hosts are the names that a plaintext request may have in its Host header, besides localhost and IP addresses.
	Hosts []string
	// IdempotencyPrefix is the key prefix of the idempotency records, and IdempotencyTTL their minimum lifetime.
	IdempotencyPrefix string
	IdempotencyTTL    time.Duration
	// BufferedBytesMax, if set, returns a lower limit on the bodies in flight, or 0. One request may exceed it.
	BufferedBytesMax func() int64
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger
}

// Gateway is an http.Handler. Create it with New and release it with Close.
type Gateway struct {
	options Options
	routes  []route
	clerks  *pool
	turns   turnTable
	jobs    jobTable
	// nodes has the connections for readiness checks, and readyDial returns their options.
	nodes     operator.Pool
	readyDial func() ([]grpc.DialOption, error)
	buffered  atomic.Int64 // see bufferedBytesMax
	watches   atomic.Int64
	// conflicts counts them per minute, and conflictWarnings limits the warnings about them.
	conflicts, conflictWarnings lograte.Limiter
	// stopping ends at shutdown. It ends the watches, which would otherwise never drain.
	stopping   context.Context
	endWatches context.CancelFunc
}

// route is an operation of the API.
type route struct {
	method, path string
	parameters   []string // of the query
	public       bool     // it needs neither a token nor a clerk
	handle       func(*call) error
}

// keyPath is the path of the routes that have the key in their path.
const keyPath = "/v1/keys/{key}"

// New returns a gateway. It connects to the cluster at the first request.
func New(options Options) *Gateway {
	options.Timeout = cmp.Or(options.Timeout, DefaultTimeout)
	options.IdempotencyPrefix = cmp.Or(options.IdempotencyPrefix, DefaultIdempotencyPrefix)
	options.IdempotencyTTL = cmp.Or(options.IdempotencyTTL, DefaultIdempotencyTTL)
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Gateway{options: options, clerks: newPool(options.Clerk, options.Timeout)}
	g.turns = turnTable{clerks: g.clerks, parked: map[turnID]*turn{}}
	g.jobs.parked = map[jobKey]*job{}
	g.readyDial = sync.OnceValues(g.newReadyDial)
	g.stopping, g.endWatches = context.WithCancel(context.Background())
	g.routes = []route{
		{http.MethodGet, keyPath, nil, false, (*call).getKey},
		{http.MethodPut, keyPath, []string{"ttl", "version", "raw"}, false, (*call).putKey},
		{http.MethodDelete, keyPath, []string{"version", "raw"}, false, (*call).deleteKey},
		{http.MethodGet, "/v1/keys", []string{"key"}, false, (*call).getKey},
		{http.MethodPut, "/v1/keys", []string{"key", "ttl", "version", "raw"}, false, (*call).putKey},
		{http.MethodDelete, "/v1/keys", []string{"key", "version", "raw"}, false, (*call).deleteKey},
		{http.MethodPost, "/v1/read", nil, false, (*call).read},
		{http.MethodPost, "/v1/commit", nil, false, (*call).commit},
		{http.MethodPost, cancelPath, nil, false, (*call).cancel},
		{http.MethodPost, "/v1/release", nil, false, (*call).release},
		{http.MethodGet, watchPath, []string{"key", "prefix", "after", "keys_only"}, false, (*call).watch},
		{http.MethodPost, "/v1/mark", []string{"key", "prefix", "after"}, false, (*call).mark},
		{http.MethodGet, "/openapi.json", nil, true, func(c *call) error { return c.send(http.StatusOK, jsonType, []byte(openAPI)) }},
		{http.MethodGet, "/healthz", nil, true, func(c *call) error { return c.send(http.StatusOK, "text/plain", []byte("ok\n")) }},
		{http.MethodGet, "/readyz", nil, true, (*call).ready},
	}
	return g
}

// stop ends what would outlast the requests in flight: the watches, the jobs and the turns.
func (g *Gateway) stop() {
	g.endWatches()
	g.jobs.close()
	g.turns.close()
}

// Close ends the watches and turns, and closes the connections to the cluster.
func (g *Gateway) Close() {
	g.stop()
	g.clerks.close()
	_ = g.nodes.Close() // it fails only for a closed connection
}

// call is one request in flight.
type call struct {
	*Gateway
	w          http.ResponseWriter
	header     http.Header // of the response
	r          *http.Request
	query      url.Values
	user       string // empty if the cluster has no TLS
	entry      *poolEntry
	clerk      *clerk.Clerk
	timeout    time.Duration // from timeoutHeader, or 0
	client     *clientCall   // from callHeader, or nil
	turn       *turn         // owned by this call, or nil
	reserved   int64         // this call's share of Gateway.buffered
	prefetched int           // the part of reserved that is for the values of a commit's reads
	retained   int           // the memory that the call's reads have added to a Txn
}

// ServeHTTP implements http.Handler. It does not use http.ServeMux, which redirects paths with "//" or "..", and would
// so change keys.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Gateway: g, w: w, header: w.Header(), r: r}
	defer c.finish()
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	if err := c.serve(); err != nil && !c.sendErrorEvent(err) {
		c.sendError(err)
	}
}

// finish releases what the call still holds.
func (c *call) finish() {
	c.endTurn()
	c.buffered.Add(-c.reserved)
}

func (c *call) serve() error {
	if err := c.checkOrigin(); err != nil {
		return err
	}
	route, err := c.findRoute()
	if err != nil {
		return err
	}
	if err := c.parseQuery(route); err != nil {
		return err
	}
	if route.public {
		return route.handle(c)
	}
	if err := c.checkHeaders(); err != nil {
		return err
	}
	if c.timeout, err = c.durationHeader(timeoutHeader); err != nil {
		return err
	}
	if c.client, err = c.parseClientCall(); err != nil {
		return err
	}
	token, err := c.authenticate()
	if err != nil {
		return err
	}
	entry, err := c.clerks.acquire(c.r.Context(), token, route.path == cancelPath)
	if err != nil {
		return err
	}
	defer c.clerks.release(entry)
	c.entry, c.clerk = entry, entry.clerk
	return c.checkRecord(c.handle(route))
}

func (c *call) findRoute() (*route, error) {
	path, method := c.r.URL.Path, c.r.Method
	if strings.HasPrefix(path, "/v1/keys/") {
		path = keyPath
	}
	if method == http.MethodHead && path != watchPath {
		method = http.MethodGet
	}
	var allowed []string
	for i := range c.routes {
		if r := &c.routes[i]; r.path == path && r.method == method {
			return r, nil
		} else if r.path == path {
			allowed = append(allowed, r.method)
		}
	}
	if allowed == nil {
		return nil, errorf(codeUnknownPath, "unknown path %.100q; /openapi.json describes the API", path)
	}
	c.w.Header().Set("Allow", strings.Join(allowed, ", "))
	return nil, errorf(codeMethod, "%s allows only %s", path, strings.Join(allowed, ", "))
}

// checkOrigin rejects requests that a web page of another site has caused. The Host check prevents DNS rebinding; over
// TLS, the certificate does that.
func (c *call) checkOrigin() error {
	host := (&url.URL{Host: c.r.Host}).Hostname()
	named := func(name string) bool { return strings.EqualFold(name, host) }
	if _, err := netip.ParseAddr(host); err != nil && c.r.TLS == nil && host != "" && !named("localhost") && !slices.ContainsFunc(c.options.Hosts, named) {
		return errorf(codeForeignOrigin, "Host %.100q is not a name of this gateway; use its IP address, or start it with --allow-host", host)
	}
	switch site, origin := c.r.Header.Get("Sec-Fetch-Site"), c.r.Header.Get("Origin"); {
	case site == "same-origin": // only the browser can set it, and it holds even if a proxy has rewritten Host
		return nil
	case site == "cross-site" || site == "same-site":
		return errorf(codeForeignOrigin, "cross-origin requests are not allowed: Sec-Fetch-Site is %s", site)
	case origin != "" && origin != "http://"+c.r.Host && origin != "https://"+c.r.Host:
		return errorf(codeForeignOrigin, "cross-origin requests are not allowed: "+
			"Origin is %.100q, but Host is %.100q; "+
			"a reverse proxy must forward Host with its port (nginx: proxy_set_header Host $http_host)",
			origin, c.r.Host)
	}
	return nil
}

// authenticate returns the caller's token, which the nodes verify. With an Identity the token is never empty, because a
// clerk without a token would use the identity's certificate.
func (c *call) authenticate() (token string, err error) {
	header := c.r.Header.Get("Authorization")
	if c.options.Clerk.Identity == "" {
		if header != "" {
			return "", refusef("this gateway connects to its cluster without TLS and cannot use tokens; omit the Authorization header")
		}
		return "", nil
	}
	scheme, token, _ := strings.Cut(header, " ")
	token = strings.TrimSpace(token)
	user, _, valid := grants.SplitToken(token)
	if !valid || !strings.EqualFold(scheme, "Bearer") {
		return "", errorf(codeUnauthenticated, "the token is missing or malformed; send Authorization: Bearer vl_..., with a token from viewline user token")
	}
	c.user = user
	return token, nil
}

// timeoutHeader is how long the client will wait. The cluster refuses work that cannot finish in that time.
const timeoutHeader = "Viewline-Timeout"

// durationHeader returns the value of a header, or 0 if there is none.
func (c *call) durationHeader(name string) (time.Duration, error) {
	values := c.r.Header.Values(name)
	if len(values) == 0 {
		return 0, nil
	}
	value, err := time.ParseDuration(values[0])
	if err != nil || value <= 0 {
		return 0, refusef("send one %s with a positive duration, such as 10m", name)
	}
	return value, nil
}

// withTimeout returns the context for the call's requests to the cluster.
func (c *call) withTimeout() (context.Context, context.CancelFunc) {
	ctx := c.client.withAge(c.r.Context())
	return context.WithTimeout(ctx, min(cmp.Or(c.timeout, c.options.Timeout), c.options.Timeout))
}

// reserve accounts for buffered bytes until the call ends.
func (c *call) reserve(bytes int) error {
	c.reserved += int64(bytes)
	buffered, limit := c.buffered.Add(int64(bytes)), int64(bufferedBytesMax)
	if c.options.BufferedBytesMax != nil && c.reserved > smallBodyBytes {
		if lower := c.options.BufferedBytesMax(); lower > 0 && buffered-c.reserved > lower {
			limit = min(limit, lower)
		}
	}
	if buffered > limit {
		return errorf(codeOverloaded, "the requests in flight exceed the limit of %d bytes", limit)
	}
	return nil
}

// readBody returns the request's body, which is never nil. It reserves bytes as they arrive, so that a slow client
// cannot hold memory that it does not use.
func (c *call) readBody(limit int) ([]byte, error) {
	if encoding := c.r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, refusef("Content-Encoding %.50q is not supported", encoding)
	}
	if c.r.Header["Content-Range"] != nil { // RFC 9110, section 14.5
		return nil, errorf(codeInvalid, "Content-Range is not supported; send the whole value")
	}
	body := make([]byte, 0, 512)
	for c.r.ContentLength <= int64(limit) && len(body) <= limit {
		body = slices.Grow(body, 1)
		n, err := c.r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		if full := c.reserve(n); full != nil {
			return nil, full
		}
		if errors.Is(err, io.EOF) && len(body) <= limit {
			return body, nil
		}
		if err != nil && len(body) <= limit {
			return nil, errorf(codeIncomplete, "the request was cut off, or did not arrive within %v: %v", transferTimeout, err)
		}
	}
	return nil, errorf(codeLimit, "the request body exceeds the limit of %d bytes", limit)
}

const jsonType = "application/json"

// send writes a complete response. It returns nil, because a failed write cannot be reported to the client.
func (c *call) send(status int, contentType string, body []byte) error {
	c.extendWriteDeadline()
	c.w.Header().Set("Content-Type", contentType)
	c.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	c.w.WriteHeader(status)
	_, _ = c.w.Write(body)
	return nil
}

func (c *call) sendJSON(status int, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return c.send(status, jsonType, append(body, '\n'))
}

// extendWriteDeadline disconnects a client that does not read the next write in time.
func (c *call) extendWriteDeadline() {
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(transferTimeout)) // fails only without a connection
}
