package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/server/datadir"
)

// ErrInUse means that another process, or another Store of this one, has the directory open.
var ErrInUse = datadir.ErrInUse

// closeTimeout is how long Store.Close waits for the requests of other clients.
const closeTimeout = 10 * time.Second

// OpenOptions configure Open. The zero value is valid.
type OpenOptions struct {
	// Listen is the loopback address on which the store serves. The default is a free port of 127.0.0.1, which changes with
	// each run. Connections are not authenticated: every user of the machine can connect.
	Listen string
	// Logger receives the log messages of the node and the clerk. By default they are discarded.
	Logger *slog.Logger
	// Network replaces TCP, for tests.
	Network Network
}

// Store is a persistent single-node store inside this process. It is safe for concurrent use.
type Store struct {
	address string
	clerk   *clerk.Clerk
	close   func() error
}

// Open creates a store in a directory, or reopens it, and returns when it is serving. It runs the same store as `viewline
// start`, and each can open the other's directory. An acknowledged write is on disk, so the program may exit without calling
// Close.
//
// ctx limits only the call of Open. The directory must be missing, empty, or contain a store; Open leaves any other directory
// unchanged, including one created by `viewline init`. The error is an ErrInUse if the store is open elsewhere. Open also fails
// if the store was created with `viewline start --for-restore` and the restore has not finished.
func Open(ctx context.Context, directory string, options OpenOptions) (*Store, error) {
	standalone, err := server.OpenStandalone(ctx, server.StandaloneOptions{
		Directory: directory, Listen: cmp.Or(options.Listen, "127.0.0.1:0"), Embedded: true,
		Node: NodeOptions{Logger: options.Logger, Network: options.Network},
	})
	if err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	go func() { ended <- standalone.Run(running, closeTimeout) }()
	stopNode := func() error {
		stop()
		return <-ended
	}
	if standalone.Restoring {
		return nil, errors.Join(fmt.Errorf("cluster: the restore into %s has not finished: run viewline start on it, and then viewline restore", directory), stopNode())
	}
	connected, err := clerk.Dial(ctx, clerk.Options{
		Coordinators: []string{standalone.Address}, Logger: options.Logger, DialOptions: server.DialThrough(options.Network, ""),
	})
	if err != nil {
		return nil, errors.Join(err, stopNode())
	}
	closeAll := func() error { return errors.Join(connected.Close(), stopNode()) }
	return &Store{address: standalone.Address, clerk: connected, close: sync.OnceValue(closeAll)}, nil
}

// Clerk returns the store's client, which all goroutines may share. Close closes it.
func (s *Store) Clerk() *clerk.Clerk { return s.clerk }

// Addr returns the address for other clients, such as `viewline backup --coordinators ADDRESS`.
func (s *Store) Addr() string { return s.address }

// Close closes the clerk, stops the node and unlocks the directory. Closing twice is harmless.
func (s *Store) Close() error { return s.close() }
