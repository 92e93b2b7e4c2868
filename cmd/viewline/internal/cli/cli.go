// Package cli holds what all commands of viewline share: the global flags and Run (cli.go), connections to a cluster
// (connect.go), tables, JSON and progress lines (output.go), key notation (keyformat.go), and the mapping from errors
// to exit codes and hints (exit.go).
//
// Results go to App.Out; warnings and progress go to App.Err. A command returns its error instead of printing it, and
// Run prints it with a hint. The comment of cmd/viewline explains how to add a command.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/access/forward"
	"github.com/viewline/viewline/internal/parts/access/grants"
)

// DefaultCoordinators returns the default of --coordinators: the addresses in examples/cluster.toml. `viewline start`
// listens on the first one by default.
func DefaultCoordinators() []string {
	return []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}
}

// Streams are the standard streams of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	Program  string // the name to use in suggested commands; empty means viewline
	// Log is the queue in front of Err for the writers that must not block; see QueueOutput. By default Run creates
	// one.
	Log *logqueue.Queue
	// Network carries the connections to a cluster, for tests. nil is TCP.
	Network server.Network
	// ObjectStore answers the requests to buckets, for tests. nil is the network.
	ObjectStore http.RoundTripper
}

// ProgramName returns the name to use in suggested commands, given os.Args[0]. It keeps a relative path such as
// ./viewline, but not an absolute one, which may be a temporary file of `go run`, nor one that needs quoting.
func ProgramName(program string) string {
	if filepath.IsAbs(program) || strings.ContainsAny(program, " \t'\"$&;") {
		return "viewline"
	}
	return program
}

// WithProgramName rewrites the suggested commands in text to start with Program. Use it only for commands that are to
// run on this machine.
func (s *Streams) WithProgramName(text string) string {
	return strings.ReplaceAll(text, "viewline ", cmp.Or(s.Program, "viewline")+" ")
}

// App is the state that all commands share: the streams, the global flags, and the connection settings derived from
// them.
type App struct {
	Streams
	arguments    []string // the command line
	parsed       []string // the same, as the parser gets it
	Coordinators []string
	// CoordinatorsExplicit is set if --coordinators was on the command line, rather than from the environment or the
	// default.
	CoordinatorsExplicit bool
	Output               string
	OutputExplicit       bool // --output was on the command line
	KeyFormat            KeyFormat
	Timeout              time.Duration
	Insecure             bool
	token                string            // a user's bearer token
	Identity             string            // the directory with a user's certificate
	DialOptions          []grpc.DialOption // for connections to nodes; complete after PrepareConnection
	authenticated        bool              // DialOptions has the credentials of Identity
	Notice               Notice
	Restoring            bool         // clerks may write to a cluster that is being restored
	ToolErrors           []ToolErrors // the exit codes that command packages add
	// These are nil until QueueOutput.
	queuedOut *queuedOutput
	ignored   chan os.Signal
}

// UseEmbedded makes the command connect to a store in this process, whichever cluster the flags name.
func (a *App) UseEmbedded(store *server.Store) {
	a.Coordinators, a.Network, a.DialOptions = []string{store.Address}, store.Network(), store.DialOptions()
	a.Identity, a.token = "", ""
}

// Run builds a command tree with newRoot, adds the global flags, executes one command line, and returns its exit code.
func Run(ctx context.Context, arguments []string, streams Streams, newRoot func(*App) *cobra.Command) int {
	a := &App{Streams: streams, arguments: arguments}
	a.DialOptions = forward.Allow(server.DialThrough(streams.Network, ""))
	a.Log = cmp.Or(a.Log, new(logqueue.Queue))
	defer a.closeLog()
	a.Notice.to = a.Progress()
	out := &outputWriter{Writer: streams.Out, notice: &a.Notice}
	a.Out = out
	root := newRoot(a)
	a.configure(root)
	a.parsed = protectNegativeNumbers(root, arguments)
	root.SetArgs(a.parsed)
	command, err := root.ExecuteContextC(ctx)
	if a.queuedOut != nil {
		err = errors.Join(a.queuedOut.flush(), err)
	}
	var interrupt interruptedError
	// A failed write cancels some commands. A closed pipe, as with `| head -1`, counts as an interrupt; any other write error,
	// such as a full disk, is reported as itself.
	if err == nil || errors.As(err, &interrupt) && out.err != nil && !errors.Is(out.err, syscall.EPIPE) {
		err = out.err
	}
	return a.Report(err, command.CommandPath())
}

// Report prints an error, if there is one, with its hint, and returns its exit code. command is as for Classify.
func (a *App) Report(err error, command string) int {
	if status, isChild := errors.AsType[ExitStatus](err); isChild {
		return int(status)
	}
	code, hint := Classify(err, command, a.ToolErrors...)
	if err != nil {
		fmt.Fprintf(a.Err, "viewline: %s\n", enroll.Redact(a.KeyFormat.errorText(err))) // errors quote misplaced arguments
		if hint != "" {
			fmt.Fprintf(a.Err, "  %s\n", a.WithProgramName(hint))
		}
	}
	return code
}

// configure adds the global flags and the usage error handling to a complete command tree.
func (a *App) configure(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return a.completeFlags(cmd) }
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.SetFlagErrorFunc(a.FlagError)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.Coordinators, "coordinators", DefaultCoordinators(),
		"addresses of the coordinator's replicas; one reachable address is enough (VIEWLINE_COORDINATORS)")
	flags.StringVarP(&a.Output, "output", "o", "table", "output format: table or json (VIEWLINE_OUTPUT)")
	flags.Var(&a.KeyFormat, "key-format", "key notation: raw, or text for binary and tuple keys; see viewline get --help (VIEWLINE_KEY_FORMAT)")
	flags.DurationVar(&a.Timeout, "timeout", 10*time.Second, "timeout of the command; 0 means none (VIEWLINE_TIMEOUT)")
	flags.BoolVar(&a.Insecure, "insecure", false, "allow plaintext connections on non-loopback addresses (VIEWLINE_INSECURE)")
	flags.StringVar(&a.token, "token", "", "authenticate with a token from viewline user token; only ca.crt of --identity is then used (VIEWLINE_TOKEN)")
	flags.StringVar(&a.Identity, "identity", "", "use TLS with the ca.crt, tls.crt and tls.key in this directory (VIEWLINE_IDENTITY)")
	AllowEmpty(flags, "identity", "no TLS")
	Overridable(flags, "output", "timeout")
	root.SetHelpCommand(helpCommand())
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	wrapArgumentErrors(root)
}

// completeFlags checks the command line, and adds the flags from the environment.
func (a *App) completeFlags(cmd *cobra.Command) error {
	if cmd.DisableFlagParsing { // a shell asks for completions
		return nil
	}
	if err := checkArguments(cmd, a.parsed); err != nil {
		return err
	}
	a.CoordinatorsExplicit, a.OutputExplicit = cmd.Flags().Changed("coordinators"), cmd.Flags().Changed("output")
	if err := setFromEnvironment(cmd.Flags(), os.Getenv); err != nil {
		return err
	}
	a.token = grants.TrimToken(a.token)
	if a.token == "" && cmd.Flags().Changed("token") { // the command would use the certificate instead
		return Usagef("--token or %s is blank", EnvName("token"))
	}
	return cmp.Or(a.validate(), checkDryRun(cmd))
}

// validate checks the global flags.
func (a *App) validate() error {
	a.Output = strings.ToLower(a.Output)
	if a.Output != "table" && a.Output != "json" {
		return Usagef("invalid --output %q: must be table or json", a.Output)
	}
	if a.Timeout < 0 {
		return Usagef("invalid --timeout %v: must not be negative", a.Timeout)
	}
	return nil
}

// WithTimeout returns a context that ends after --timeout.
func (a *App) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, a.Timeout)
}
