package servercmd

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/consolecmd"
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

// serve starts the console of the store at an address, if it is enabled.
func (c *storeConsole) serve(ctx context.Context, a *cli.App, address string) (stop func()) {
	if stop = func() {}; c.enabled {
		c.url, stop = consolecmd.ServeStore(ctx, a, address)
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
