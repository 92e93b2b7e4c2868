package consolecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/console"
	"github.com/viewline/viewline/cmd/viewline/internal/console/live"
	"github.com/viewline/viewline/cmd/viewline/internal/demo"
)

// withCluster connects to the cluster that the flags of client select, and calls use with its source.
func withCluster(ctx context.Context, client *cli.App, use func(console.Source) error) (err error) {
	groups, stop, err := client.WatchGroups(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	manager, err := client.DialManager(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, cli.NoHint)
	}
	defer func() { err = errors.Join(err, manager.Close()) }()
	source, err := live.Open(ctx, live.Options{Groups: groups, Manager: manager, Dial: client.DialOptions})
	if err != nil {
		return cli.Interrupted(ctx, err, cli.NoHint)
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	session := newSession(console.SourceLive, "Cluster at "+strings.Join(client.Coordinators, ", "))
	return use(console.Source{Session: session, Events: console.Live(source)})
}

// ServeDemo prints the URL of the demo's console, and serves it until ctx ends.
func ServeDemo(ctx context.Context, a *cli.App, controls *demo.Controls) error {
	// The user's --identity and --token belong to another cluster.
	client := &cli.App{Streams: a.Streams, Coordinators: controls.Cluster.Coordinators(), Identity: controls.Cluster.Identity()}
	return withCluster(ctx, client, func(source console.Source) error {
		source.Session, source.Demo = newSession(console.SourceDemo, "Demo"), controls
		return serve(ctx, a, console.DefaultAddress, source)
	})
}

// ServeStore serves the console of this process's store in the background, until ctx ends or stop is called. A
// failure is only a warning, because it must not stop the store; url is then empty or does not work.
func ServeStore(ctx context.Context, a *cli.App, address, identity string) (url string, stop func()) {
	warn := func(err error) { fmt.Fprintf(a.Err, "viewline: the store runs without its console: %v\n", err) }
	server, err := console.Listen(console.DefaultAddress)
	if err != nil {
		warn(err)
		return "", func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		defer server.Close()
		client := &cli.App{Streams: a.Streams, Coordinators: []string{address}, Insecure: a.Insecure, Identity: identity}
		if err := withCluster(ctx, client, func(source console.Source) error { return server.Serve(ctx, source) }); err != nil && ctx.Err() == nil {
			warn(err)
		}
	})
	return server.URL(), func() {
		cancel()
		running.Wait()
	}
}
