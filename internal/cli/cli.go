// Package cli holds what all commands share.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/server"
)

// DefaultCoordinators is the default coordinator address: that of examples/cluster.toml. The first is that of start.
func DefaultCoordinators() []string {
	return []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}
}

// Streams are the standard streams of a command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
	Program  string // by which the program was called; empty: viewline
	// Network carries the connections to a cluster, for tests. nil is TCP.
	Network server.Network
}

// ProgramName returns the name for commands that the program prints. Only a relative path differs from viewline, as in the manual: an
// absolute one may be a file that go run removes.
func ProgramName(program string) string {
	if filepath.IsAbs(program) || strings.ContainsAny(program, " \t'\"$&;") {
		return "viewline"
	}
	return program
}

// WithProgramName returns a text whose commands are for this machine: they begin with the name by which the program was called.
func (s *Streams) WithProgramName(text string) string {
	return strings.ReplaceAll(text, "viewline ", cmp.Or(s.Program, "viewline")+" ")
}

// App is the state that all commands share, with the persistent flags.
type App struct {
	Streams
	arguments    []string // the command line
	Coordinators []string
	// coordinatorsNamed: the coordinators were given on the command line, not by a variable or by default.
	CoordinatorsExplicit bool
	Output               string
	OutputExplicit       bool // on the command line, like coordinatorsNamed
	KeyFormat            KeyFormat
	Timeout              time.Duration
	Insecure             bool
	token                string            // of a user
	Identity             string            // the directory of a user's certificate
	DialOptions          []grpc.DialOption // for connections to nodes
	authenticated        bool              // dialing has the credentials of identity
	Notice               Notice
	Restoring            bool // the clerk is that of a restore
}

// Run builds a command tree with newRoot, adds the global flags, executes one command line, and returns its exit code.
func Run(ctx context.Context, arguments []string, io Streams, newRoot func(*App) *cobra.Command) int {
	a := &App{Streams: io, arguments: arguments, DialOptions: server.DialThrough(io.Network, "")}
	a.Notice.to = a.Progress()
	out := &outputWriter{Writer: io.Out, notice: &a.Notice}
	a.Out = out
	root := newRoot(a)
	a.configure(root)
	root.SetArgs(arguments)
	command, err := root.ExecuteContextC(ctx)
	var stopped interruptedError // also by an output that closed, as with `| head -1`, but not by one that is full
	if err == nil || errors.As(err, &stopped) && out.err != nil && !errors.Is(out.err, syscall.EPIPE) {
		err = out.err
	}
	code, hint := Classify(err, command.CommandPath())
	if err != nil {
		fmt.Fprintf(io.Err, "viewline: %s\n", a.KeyFormat.errorText(err))
		if hint != "" {
			fmt.Fprintf(io.Err, "  %s\n", io.WithProgramName(hint))
		}
	}
	return code
}

// configure adds the global flags and the usage error handling to a complete command tree.
func (a *App) configure(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.CoordinatorsExplicit, a.OutputExplicit = cmd.Flags().Changed("coordinators"), cmd.Flags().Changed("output")
		if err := setFromEnvironment(cmd.Flags(), os.LookupEnv); err != nil {
			return err
		}
		a.token = grants.TrimToken(a.token)
		return a.validate()
	}
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.SetFlagErrorFunc(a.FlagError)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.Coordinators, "coordinators", DefaultCoordinators(),
		"addresses of the coordinator's replicas; one that answers is enough (VIEWLINE_COORDINATORS)")
	flags.StringVarP(&a.Output, "output", "o", "table", "how to write results: table or json (VIEWLINE_OUTPUT)")
	flags.Var(&a.KeyFormat, "key-format", "raw, or text to accept and print binary and tuple keys: see viewline get --help (VIEWLINE_KEY_FORMAT)")
	flags.DurationVar(&a.Timeout, "timeout", 10*time.Second, "give up after this time; 0: never (VIEWLINE_TIMEOUT)")
	flags.BoolVar(&a.Insecure, "insecure", false, "allow plaintext on addresses that other machines reach (VIEWLINE_INSECURE)")
	flags.StringVar(&a.token, "token", "", "what viewline user token has printed, to act as that user; of --identity only ca.crt counts then (VIEWLINE_TOKEN)")
	flags.StringVar(&a.Identity, "identity", "", "speak TLS, as the user whose certificate is in this directory: ca.crt, tls.crt, tls.key (VIEWLINE_IDENTITY)")
	root.SetHelpCommand(helpCommand())
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	wrapArgumentErrors(root)
}

// validate checks the persistent flags.
func (a *App) validate() error {
	a.Output = strings.ToLower(a.Output)
	if a.Output != "table" && a.Output != "json" {
		return Usagef("--output is %q, need table or json", a.Output)
	}
	if a.Timeout < 0 {
		return Usagef("--timeout is %v, need 0 or more", a.Timeout)
	}
	return nil
}

// WithTimeout limits a command to --timeout.
func (a *App) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.Timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, a.Timeout)
}
