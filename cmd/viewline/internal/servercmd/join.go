package servercmd

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
)

// waitingGrace is how long a starting node waits for others before it says why.
const waitingGrace = 2 * time.Second

// clusterFlags are the flags of start for forming a cluster.
type clusterFlags struct {
	addresses []string
	expect    int
	zone      string
	tokenFile string
	layout    provision.StoreLayout
	// layoutFlags names the flags of layout. isExplicit reports whether one is on the command line.
	layoutFlags []string
	isExplicit  func(name string) bool
}

func (f *clusterFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.addresses, "join", nil, "join the cluster that has a node at one of these addresses: HOST:PORT,... (VIEWLINE_JOIN)")
	flags.IntVar(&f.expect, "expect", 0, "found a cluster once all N nodes of --join are running and empty (VIEWLINE_EXPECT)")
	flags.StringVar(&f.tokenFile, "token-file", "", "use TLS, and found or join the cluster with the join token in this file; see viewline nodes token (VIEWLINE_TOKEN_FILE)")
	flags.StringVar(&f.zone, "zone", "", "failure domain of this node, such as a rack; the default is its host (VIEWLINE_ZONE)")
	flags.StringVar(&f.layout.Durability, "durability", "sync", "durability of a new cluster: sync or, with --expect 3 or more, async or memory")
	cli.CommandLineOnly(flags, "durability")
	f.layoutFlags = append(cli.AddLayoutFlags(flags, &f.layout), "durability")
	f.isExplicit = flags.Changed
}

// withJoin adds the flags to the options of the node. done must be called when the node has opened.
func (a *app) withJoin(f *clusterFlags, options *server.StoreOptions) (done func(), err error) {
	if options.Layout, err = a.ParseLayout(f.layout); err != nil {
		return nil, err
	}
	options.Join, options.Expect, options.Zone = f.addresses, f.expect, strings.TrimSpace(f.zone)
	var mu sync.Mutex
	var timer *time.Timer
	opened := false
	options.Waiting = func(reason string) {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Stop()
		}
		timer = time.AfterFunc(waitingGrace, func() {
			mu.Lock()
			defer mu.Unlock()
			if !opened {
				a.Notice.Stop()
				fmt.Fprintf(a.Err, "viewline: waiting to join: %s\n", reason)
			}
		})
	}
	return func() {
		mu.Lock()
		defer mu.Unlock()
		opened = true
	}, nil
}

// writeManaged is writeStarted for a node whose replicas the coordinator assigns.
func (a *app) writeManaged(directory string, store *server.Store, next string, console *storeConsole) error {
	state := "Ready"
	if store.Forming {
		state = "It refuses clients until all expected nodes have joined. Listening"
	}
	if store.Created {
		state = "It has founded a new, empty cluster. " + state
	}
	insecure, _ := insecureFlag(store.Address)
	if store.TLS {
		insecure, next = "", next+identityAdvice(store)
	}
	_, err := fmt.Fprintf(a.Out, "Node %s of cluster %s, in %s. %s at %s; Ctrl-C stops it.\nIn another terminal, try:\n%s%s\n%s",
		store.Node, store.Cluster, directory, state, store.Address, next, a.WithProgramName("  viewline nodes"+insecure), console.text())
	return err
}
