package rpc

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/node/openfiles"
)

// InsecureListenError means that a node would accept plaintext on an address that other machines can reach.
type InsecureListenError struct {
	Address string
}

// Error includes advice.
func (e *InsecureListenError) Error() string {
	return fmt.Sprintf("node: refusing to listen on %s without TLS: anyone who can connect could read and write all data; "+
		"configure [tls], listen on a loopback address, or set insecure if the network is trusted", e.Address)
}

const (
	// listenTimeout is how long to retry an address that is in use. A process that was just killed holds its port for a moment,
	// and so does a child process between fork and exec if it inherited a listener that has just been closed.
	listenTimeout       = time.Second
	listenRetryInterval = 10 * time.Millisecond
)

// Listen opens a TCP address for Options.Listener, with the checks that Open makes for Options.Listen.
func Listen(address string, insecure bool) (net.Listener, error) {
	return listen(Options{Listen: address, Insecure: insecure})
}

// listen opens the address in the options, or uses their listener. It refuses an address that other machines can
// reach, unless that is allowed.
func listen(options Options) (net.Listener, error) {
	if options.Listener != nil {
		return options.Listener, checkListenAddress(options, options.Listener.Addr())
	}
	address, err := net.ResolveTCPAddr("tcp", options.Listen)
	if err != nil {
		return nil, fmt.Errorf("%w: Listen: %w", ErrOptions, err)
	}
	if err := checkListenAddress(options, address); err != nil {
		return nil, err
	}
	for start := time.Now(); ; time.Sleep(listenRetryInterval) {
		listener, err := net.ListenTCP("tcp", address)
		switch {
		case err == nil:
			return listener, nil
		case !errors.Is(err, syscall.EADDRINUSE) || time.Since(start) > listenTimeout:
			return nil, fmt.Errorf("node: listening on %s: %w", options.Listen, err)
		}
	}
}

// checkListenAddress rejects plaintext on TCP addresses other than loopback, including the wildcard address.
func checkListenAddress(options Options, address net.Addr) error {
	tcp, ok := address.(*net.TCPAddr)
	if !ok || tcp.IP.IsLoopback() || options.Insecure || options.Certificates != nil && !options.PreferTLS {
		return nil
	}
	return &InsecureListenError{Address: address.String()}
}

// ShareBudget closes the new connections of a listener while a budget has no room for them.
func ShareBudget(listener net.Listener, files *openfiles.Budget, priority openfiles.Priority) net.Listener {
	limited := newLimitListener(listener, math.MaxInt)
	limited.files, limited.priority = files, priority
	return limited
}

// limitListener limits the open connections, and can close them all. On its own, gRPC would wait at shutdown for a connection
// that was accepted but sends nothing.
type limitListener struct {
	net.Listener
	max int
	// maxForMemory, if set, returns a further limit.
	maxForMemory func() int
	// files, if set, is a budget that the connections share with others.
	files    *openfiles.Budget
	priority openfiles.Priority

	mu      sync.Mutex
	open    map[*trackedConn]struct{} // Invariant: len(open) <= max.
	closed  bool                      // no more connections are accepted
	refused uint64                    // rejected at the limit
}

// trackedConn removes itself from its listener when it is closed.
type trackedConn struct {
	net.Conn
	owner *limitListener
}

func newLimitListener(listener net.Listener, limit int) *limitListener {
	return &limitListener{Listener: listener, max: limit, open: map[*trackedConn]struct{}{}}
}

// Accept returns the next connection within the limit, and closes those above it.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if accepted := l.add(fastio.Wrap(raw, keepaliveTimeout)); accepted != nil {
			return accepted, nil
		}
		_ = raw.Close() // nothing was sent on it
	}
}

func (l *limitListener) add(raw net.Conn) *trackedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.open) >= l.max || l.maxForMemory != nil && len(l.open) >= l.maxForMemory() {
		l.refused++
		return nil
	}
	if l.files != nil && !l.files.Acquire(l.priority) {
		l.refused++
		return nil
	}
	accepted := &trackedConn{Conn: raw, owner: l}
	l.open[accepted] = struct{}{}
	return accepted
}

// Close closes the connection.
func (c *trackedConn) Close() error {
	defer c.owner.remove(c)
	return c.Conn.Close()
}

func (l *limitListener) remove(c *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, open := l.open[c]; open && l.files != nil {
		l.files.Release()
	}
	delete(l.open, c)
}

// closeAll closes every connection and accepts no more.
func (l *limitListener) closeAll() {
	l.mu.Lock()
	l.closed = true
	open := maps.Clone(l.open)
	l.mu.Unlock()
	for accepted := range open {
		_ = accepted.Close() // the connection is closed in any case
	}
}

// count returns the number of open and of refused connections.
func (l *limitListener) count() (open, refused uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint64(len(l.open)), l.refused
}
