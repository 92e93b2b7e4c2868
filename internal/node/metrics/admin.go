package metrics

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/viewline/viewline/internal/base/sys/httplimit"
)

// Limits of the admin port.
const (
	connectionsMax    = 64
	requestsMax       = 16 // concurrent requests; more are refused
	headerBytesMax    = 16 << 10
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 10 * time.Second
	writeTimeout      = 2 * time.Minute
	idleTimeout       = time.Minute
)

// Errors of Open.
var (
	// ErrOptions means that the options are invalid.
	ErrOptions = errors.New("metrics: invalid options")
	// ErrInsecure means that other machines could reach a port without encryption and authentication.
	ErrInsecure = errors.New("metrics: without TLS, the admin port must be on a loopback address unless insecure is set")
)

// Options describe an admin port.
type Options struct {
	// Listen is the host and port to listen on; port 0 means any free port, see Addr.
	Listen string
	// ListenFunc opens the listener, for tests. The default is TCP.
	ListenFunc func(address string) (net.Listener, error)
	// Limit, if set, wraps the listener with a further limit of connections.
	Limit func(net.Listener) net.Listener
	// Insecure allows an address that other machines can reach.
	Insecure bool
	// TLS enables HTTPS, on any address. MayRead then authorizes /metrics and MayProfile the profiles; /healthz and /readyz are
	// open to all. Without TLS the port serves HTTP and authorizes nothing.
	TLS                 *tls.Config
	MayRead, MayProfile func(*tls.ConnectionState) error
	// Logger receives the address, and errors. nil: nothing is logged.
	Logger *slog.Logger
	// Node returns the counters of the node.
	Node func() map[string]uint64
	// Replicas returns the replicas that the node hosts, for each request. nil: there are none.
	Replicas func() []Replica
	// Latencies, if set, are exported with the counters.
	Latencies *Latencies
	// Restoring, if set, reports whether the node rejects clients until a restore has finished.
	Restoring func() bool
	// Expired, if set, returns an error while the node's certificate is expired.
	Expired func() error
	// Joining, if set, returns why the node has not finished joining its cluster, or "".
	Joining func() string
}

// Validate returns an ErrOptions for the first invalid option, or nil.
func (o Options) Validate() error {
	if o.Node == nil {
		return fmt.Errorf("%w: no Node", ErrOptions)
	}
	if o.TLS != nil && (o.MayRead == nil || o.MayProfile == nil) {
		return fmt.Errorf("%w: TLS without MayRead and MayProfile", ErrOptions)
	}
	if o.Replicas == nil {
		return nil
	}
	for _, r := range o.Replicas() {
		if r.Replicator == nil || r.Describe == nil {
			return fmt.Errorf("%w: replica %d of group %d has no Replicator or no Describe", ErrOptions, r.Replica, r.Group)
		}
	}
	return nil
}

// Admin is an open admin port. It serves /metrics, /healthz and /readyz for supervisors, and /debug/pprof/ for `go tool pprof`.
type Admin struct {
	listener net.Listener
	server   *http.Server
	logger   *slog.Logger
	cancel   context.CancelFunc // cancels every request
	slots    chan struct{}      // a semaphore for the requests in flight
	serving  sync.WaitGroup
	open     sync.WaitGroup // connections
	once     sync.Once
	err      error
}

// Open listens and serves until Close. Errors are ErrOptions, ErrInsecure, and network errors.
func Open(options Options) (*Admin, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	address, err := Resolve(options.Listen, options.Insecure || options.TLS != nil)
	if err != nil {
		return nil, err
	}
	if options.ListenFunc == nil {
		options.ListenFunc = func(string) (net.Listener, error) { return net.ListenTCP("tcp", address) }
	}
	listener, err := options.ListenFunc(address.String())
	if err != nil {
		return nil, fmt.Errorf("metrics: listening on %s: %w", options.Listen, err)
	}
	if options.Limit != nil {
		listener = options.Limit(listener)
	}
	if options.TLS != nil {
		listener = tls.NewListener(listener, options.TLS)
	}
	ctx, cancel := context.WithCancel(context.Background())
	a := &Admin{logger: options.Logger, cancel: cancel, slots: make(chan struct{}, requestsMax)}
	a.server = &http.Server{
		Handler: a.limitConcurrency(handler(options)), BaseContext: func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: readHeaderTimeout, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: headerBytesMax, ConnState: a.trackConnection, ErrorLog: slog.NewLogLogger(options.Logger.Handler(), slog.LevelDebug),
	}
	a.listener = httplimit.Listener(a.server, listener, connectionsMax)
	a.serving.Go(a.serve)
	a.logger.Info("admin port", "address", a.Addr())
	return a, nil
}

// Resolve returns the address on which Open would listen, or the ErrOptions or ErrInsecure that it would return.
func Resolve(listen string, insecure bool) (*net.TCPAddr, error) {
	address, err := net.ResolveTCPAddr("tcp", listen)
	if err != nil {
		return nil, fmt.Errorf("%w: Listen: %w", ErrOptions, err)
	}
	if !address.IP.IsLoopback() && !insecure {
		return nil, fmt.Errorf("%w: %s", ErrInsecure, listen)
	}
	return address, nil
}

// trackConnection counts open connections for Close. http.Server.Close does not wait for rejected connections, which linger for
// half a second.
func (a *Admin) trackConnection(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		a.open.Add(1)
	case http.StateClosed, http.StateHijacked:
		a.open.Done()
	case http.StateActive, http.StateIdle:
	}
}

func (a *Admin) serve() {
	if err := a.server.Serve(a.listener); !errors.Is(err, http.ErrServerClosed) {
		a.logger.Warn("the admin port has stopped serving", "error", err)
	}
}

func handler(options Options) http.Handler {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(newCollector(options.Node, options.Replicas), collectors.NewGoCollector(), collectors.NewBuildInfoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), newBuildGauge())
	if l := options.Latencies; l != nil {
		registry.MustRegister(l.requests, l.queueWaits)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", options.authorize(options.MayRead, promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: slog.NewLogLogger(options.Logger.Handler(), slog.LevelWarn), Registry: nil,
	})))
	mux.HandleFunc("GET /healthz", healthz(options.Replicas))
	mux.HandleFunc("GET /readyz", probe(options.Replicas, (*replicaReport).unreadyReason, options.unreadyReasons))
	mux.Handle(profilesPath, options.authorize(options.MayProfile, http.HandlerFunc(serveProfiles)))
	if options.Insecure || options.TLS != nil { // DNS rebinding does not get past client certificates
		return mux
	}
	return requireLocalHost(mux)
}

// authorize wraps a handler of an HTTPS port with an authorization check.
func (o *Options) authorize(may func(*tls.ConnectionState) error, next http.Handler) http.Handler {
	if o.TLS == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := may(r.TLS); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// requireLocalHost rejects requests whose Host is not localhost or a loopback address. This prevents DNS rebinding, by which a
// web site could make a local browser read the port.
func requireLocalHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			http.Error(w, "the host name must be localhost or a loopback address", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// limitConcurrency limits the number of concurrent requests.
func (a *Admin) limitConcurrency(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case a.slots <- struct{}{}:
		default:
			http.Error(w, "too many concurrent requests", http.StatusServiceUnavailable)
			return
		}
		defer func() { <-a.slots }()
		next.ServeHTTP(w, r)
	})
}

// Addr returns the address of the port.
func (a *Admin) Addr() string { return a.listener.Addr().String() }

// Close closes the port and ends all requests, including profiles in progress. It returns when no request is being
// handled any more. Closing twice is harmless.
func (a *Admin) Close() error {
	a.once.Do(func() {
		a.cancel()
		a.err = a.server.Close()
		a.serving.Wait() // no new connections arrive any more
		a.open.Wait()
		for range requestsMax {
			a.slots <- struct{}{} // waits for a request to finish; the slot is never released
		}
	})
	return a.err
}
