// Package consolecmd implements `viewline console`, and the console that `viewline start` and `viewline demo` serve on
// request. The server is in cmd/viewline/internal/console.
package consolecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/console"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

const help = `Serve a web console that shows health, replication, transactions and hot keys. It has four sources:

  a running cluster  by default; it is read-only, and uses --coordinators, --identity and --token
  --seed N           a replay of that seed of viewline sim cluster
  FILE               a replay of a recording from viewline trace -o json; - is standard input
  --play             a playground with lessons, in which you inject the faults and run the clients

The command prints a URL and runs until Ctrl-C. It listens only on loopback, and the URL contains a
secret, because other users of this machine can reach loopback too. From another machine, use an SSH
tunnel. Only administrators see the events of a cluster with TLS.

--out writes a replay as one HTML file that needs no server. It contains key names, but no values.

The exit code is 0 after Ctrl-C, and also for a seed that fails; 1 for an invalid recording.`

type flags struct {
	seed                 uint64
	profile, out, listen string
	play                 bool
}

// Command returns `viewline console`.
func Command(a *cli.App) *cobra.Command {
	var f flags
	command := &cobra.Command{
		Use: "console [FILE]", Short: "Show a cluster, a replay or a playground in the browser", Long: help,
		Example: `  viewline console
  viewline console --play
  viewline console --seed 4711 --out page.html`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, files []string) error {
			seeded := cmd.Flags().Changed("seed")
			switch replay := seeded || len(files) > 0; {
			case seeded && len(files) > 0, replay && f.play:
				return cli.Usagef("choose only one of FILE, --seed and --play")
			case f.profile != "" && !seeded:
				return cli.Usagef("--profile requires --seed N")
			case cmd.Flags().Changed("out") && (f.out == "" || !replay || cmd.Flags().Changed("listen")):
				return cli.Usagef("--out requires a file name, and FILE or --seed N, and excludes --listen")
			case replay:
				return f.replay(cmd.Context(), a, files)
			case f.play:
				return serve(cmd.Context(), a, f.listen, console.Source{Session: newSession(console.SourcePlayground, "Playground")})
			}
			return withCluster(cmd.Context(), a, func(source console.Source) error { return serve(cmd.Context(), a, f.listen, source) })
		},
	}
	set := command.Flags()
	set.Uint64Var(&f.seed, "seed", 0, "replay this seed of viewline sim cluster")
	set.StringVar(&f.profile, "profile", "", "with --seed: the fault profile, as for viewline sim cluster")
	set.BoolVar(&f.play, "play", false, "serve the playground, which needs no cluster")
	set.StringVar(&f.out, "out", "", "write the replay to this HTML file instead of serving it")
	set.StringVar(&f.listen, "listen", console.DefaultAddress, "listen on this loopback HOST:PORT; port 0 picks a free port")
	cli.CommandLineOnly(set, "seed", "profile", "play", "out", "listen")
	return command
}

func newSession(source, title string) console.Session {
	build := buildinfo.Current()
	return console.Session{Source: source, Title: title, Version: build.Version + " (" + build.Revision + ")"}
}

// replay serves or exports a seed, or the recording in the only file.
func (f *flags) replay(ctx context.Context, a *cli.App, files []string) (err error) {
	if err := a.RefuseOverwrite("--out", f.out, files...); err != nil {
		return err
	}
	var session console.Session
	var events []trace.Event
	if len(files) > 0 {
		session = newSession(console.SourceReplay, "Recording "+filepath.Base(files[0]))
		events, err = readRecording(ctx, a, files[0])
	} else {
		session, events, err = f.runSeed(a)
	}
	if err != nil {
		return err
	}
	if f.out == "" {
		return serve(ctx, a, f.listen, console.Source{Session: session, Events: console.Replay(events)})
	}
	page, err := console.Export(session, events)
	if err != nil {
		return err
	}
	if err := os.WriteFile(f.out, page, 0o600); err != nil {
		return cli.WithHint(err, "pass another file with --out")
	}
	fmt.Fprintf(a.Err, "viewline: %s contains the names of keys, nodes and users; check them before you share it\n", f.out)
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"file": f.out, "events": len(events), "problems": append([]string{}, session.Problems...)})
	}
	_, err = fmt.Fprintf(a.Out, "Wrote %s with %d events. Open it in a browser.\n", f.out, len(events))
	return err
}

func (f *flags) runSeed(a *cli.App) (console.Session, []trace.Event, error) {
	params, err := cluster.Profile(f.profile)
	if err != nil {
		return console.Session{}, nil, cli.Usage(err)
	}
	var recording boundedRecording
	report, err := cluster.Record(f.seed, params(f.seed), &recording)
	if err != nil {
		report.Problems = append(report.Problems, err.Error())
	}
	session := newSession(console.SourceReplay, strings.TrimSpace(fmt.Sprintf("Seed %d %s", f.seed, f.profile)))
	session.Problems = report.Problems
	for _, problem := range report.Problems {
		fmt.Fprintf(a.Err, "viewline: seed %d: %s\n", f.seed, problem)
	}
	events, err := trace.ReadRecording(&recording.lines)
	return session, events, err
}

// boundedRecording keeps as many events as trace.ReadRecording accepts, so that even a seed that is stuck can be replayed.
// Each write is one event.
type boundedRecording struct {
	lines  bytes.Buffer
	events int
}

// Write implements io.Writer.
func (r *boundedRecording) Write(line []byte) (int, error) {
	if r.events == trace.RecordingEventsMax || r.lines.Len()+len(line) > trace.RecordingBytesMax {
		return 0, fmt.Errorf("the replay has only the first %d events", r.events)
	}
	r.events++
	return r.lines.Write(line)
}

// readRecording reads a file, or standard input for "-".
func readRecording(ctx context.Context, a *cli.App, name string) ([]trace.Event, error) {
	input := a.In
	if name == "-" {
		a.PromptStdin("the recording")
	} else {
		file, err := os.Open(name)
		if err != nil {
			return nil, cli.Usage(err)
		}
		defer file.Close() //nolint:errcheck // it is only read
		input = file
	}
	var events []trace.Event
	read := make(chan error, 1)
	go func() { // a read of a pipe cannot be canceled
		var err error
		events, err = trace.ReadRecording(input)
		read <- err
	}()
	select {
	case <-ctx.Done():
		return nil, cli.Interrupted(ctx, ctx.Err(), cli.NoHint)
	case err := <-read:
		if errors.Is(err, trace.ErrTruncated) {
			fmt.Fprintf(a.Err, "viewline: %s: %v; the replay ends before it\n", name, err)
		} else if err != nil {
			return nil, cli.WithHint(cli.Usagef("%s: %w", name, err), "only JSON can be replayed; record it with: viewline trace -o json > FILE")
		}
		return events, nil
	}
}

// serve prints the URL of a source, and serves it until ctx ends.
func serve(ctx context.Context, a *cli.App, address string, source console.Source) error {
	server, err := console.Listen(address)
	if errors.Is(err, console.ErrAddress) {
		return cli.WithHint(cli.Usage(err), "from another machine, use an SSH tunnel: ssh -L 8080:127.0.0.1:8080 HOST")
	}
	if err != nil {
		return cli.WithHint(err, "pass another address with --listen, or omit it for a free port")
	}
	defer server.Close()
	if a.Output == "json" {
		err = a.WriteJSON(struct {
			URL string `json:"url"`
			console.Session
		}{server.URL(), source.Session})
	} else {
		_, err = fmt.Fprintf(a.Out, "Open the console in a browser; Ctrl-C stops it:\n  %s\n", server.URL())
	}
	if err != nil {
		return err
	}
	return server.Serve(ctx, source)
}
