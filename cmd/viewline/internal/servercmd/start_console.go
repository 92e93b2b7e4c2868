package servercmd

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/consolecmd"
	"github.com/viewline/viewline/internal/node/server"
)

// storeConsole is the --console of start.
type storeConsole struct {
	enabled bool
	url     string // empty unless it is served
}

func (c *storeConsole) add(flags *pflag.FlagSet) {
	flags.BoolVar(&c.enabled, "console", false, "also serve the web console on a free loopback port; see viewline console --help")
	cli.CommandLineOnly(flags, "console")
}

// serve starts the console of a store, if it is enabled.
func (c *storeConsole) serve(ctx context.Context, a *cli.App, store *server.Store) (stop func()) {
	switch stop = func() {}; {
	case !c.enabled:
	case store.TLS && store.AdminIdentity == "":
		fmt.Fprintln(a.Err, "viewline: the store runs without its console: this node has no user's identity; run viewline console --identity DIRECTORY")
	default:
		c.url, stop = consolecmd.ServeStore(ctx, a, store.Address, store.AdminIdentity)
	}
	return stop
}

// addTo adds the URL to the JSON output.
func (c *storeConsole) addTo(started map[string]any) map[string]any {
	if c.url != "" {
		started["console"] = c.url
	}
	return started
}

// text returns the lines for the text output.
func (c *storeConsole) text() string {
	if c.url == "" {
		return ""
	}
	return "Open the console in a browser:\n  " + c.url + "\n"
}
