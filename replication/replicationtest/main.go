package replicationtest

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"os"
	"slices"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/replication/transport"
)

// childConfigVariable is the environment variable that holds a childConfig.
const childConfigVariable = "VIEWLINE_REPLICATIONTEST"

// defaultParallel is the number of concurrent cases unless -parallel is given. Cases mostly wait for timeouts.
const defaultParallel = "12"

// childConfig configures a child process that runs one replica. File descriptor 3 is its listener.
type childConfig struct {
	Backend   string
	Directory string
	Options   Options
	Addresses map[uint32]string
}

// Main must be called first in a backend's TestMain. In a child process of the suite, it runs a replica and does not
// return.
func Main(backends ...Backend) {
	text := os.Getenv(childConfigVariable)
	if text == "" {
		_ = flag.Set("test.parallel", defaultParallel) // the command line is parsed later, and takes precedence
		return
	}
	if err := runChild(text, backends); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// runChild runs a replica until the parent closes it or exits.
func runChild(text string, backends []Backend) error {
	var o childConfig
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return fmt.Errorf("replicationtest: %s: %w", childConfigVariable, err)
	}
	at := slices.IndexFunc(backends, func(b Backend) bool { return b.Name == o.Backend })
	if at < 0 {
		return fmt.Errorf("replicationtest: backend %q was not passed to Main", o.Backend)
	}
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return fmt.Errorf("replicationtest: listen: %w", err)
	}
	self := uint32(o.Options.Self)
	node, err := transport.New(transport.Options{Cluster: [16]byte{1}, Address: o.Addresses[self]})
	if err != nil {
		return err
	}
	server := grpc.NewServer(transport.Options{}.ServerOptions()...)
	node.RegisterServer(server)
	group, err := node.Group(transport.Local{Group: 7, Replica: self, Backend: o.Backend}, o.Addresses)
	if err != nil {
		return err
	}
	s := &replicaService{}
	s.journal = newJournal(s.errorf)
	o.Options.Streams, o.Options.StateMachine = group, s.journal
	if s.replica, _, err = backends[at].Open(o.Directory, o.Options); err != nil {
		return err
	}
	go func() { _ = server.Serve(listener) }()
	s.end = func() error {
		err := errors.Join(s.replica.Close(), node.Close())
		server.Stop()
		return err
	}
	calls := rpc.NewServer()
	if err := calls.RegisterName("Replica", s); err != nil {
		return fmt.Errorf("replicationtest: %w", err)
	}
	calls.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
	return nil
}
