package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/node"
	"github.com/viewline/viewline/internal/server"
)

// DefaultCoordinators is the default coordinator address: that of examples/cluster.toml. The first is that of start.
func DefaultCoordinators() []string {
	return []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}
}

// errInsecure: a coordinator's address is not on loopback, and the connection would be plaintext.
var errInsecure = errors.New("refusing plaintext")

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

// run executes one command line and returns its exit code.
func run(ctx context.Context, arguments []string, io Streams) int {
	return Run(ctx, arguments, io, rootCommand)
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

func rootCommand(a *App) *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "viewline",
		Short: "A replicated, sharded store with strictly serializable transactions",
		Long: `viewline is a replicated, sharded key-value store with strictly serializable transactions over any
number of keys and shards. Every group of replicas runs Viewstamped Replication, or Raft where it was set up so.

Run a store on this machine:        viewline start
See a cluster survive failures:     viewline demo

` + ExitCodesHelp,
		Args: RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return a.writeVersion()
			}
			return cmd.Help()
		},
	}
	root.Flags().BoolVar(&showVersion, "version", false, "print the version")
	root.AddGroup(
		&cobra.Group{ID: "use", Title: "Use a cluster:"}, &cobra.Group{ID: "run", Title: "Run a cluster:"},
		&cobra.Group{ID: "try", Title: "Try it:"})
	root.AddCommand(a.startCommand(), a.initCommand(), a.nodeCommand(), a.replicaCommand("coordinator"), a.replicaCommand("shardserver"), a.transferCommand(), a.memberCommand(), a.userCommand(), a.upgradeCommand(), a.forceCommand(), a.certCommand(), a.backupCommand(), a.restoreCommand(), a.statusCommand(), a.txnsCommand(), a.hotCommand(),
		a.getCommand(), a.scanCommand(), a.watchCommand(), a.putCommand(), a.addCommand(), a.deleteCommand(), a.txnCommand(), a.outcomeCommand(), a.whereCommand(),
		a.loadCommand(), a.verifyCommand(), a.demoCommand(), a.chaosCommand(), a.benchCommand(), a.simCommand(), a.versionCommand())
	return root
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

// Dial connects a clerk. Connecting is limited by --timeout, even for commands that may run longer.
func (a *App) Dial(ctx context.Context) (*clerk.Clerk, error) {
	limited, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := a.PrepareConnection(); err != nil {
		return nil, err
	}
	defer a.NoteConnecting()()
	c, err := clerk.Dial(limited, a.ClerkOptions())
	if errors.Is(err, clerk.ErrUnavailable) && !errors.Is(err, clerk.ErrNoCoordinator) && !errors.Is(err, clerk.ErrWrongCluster) {
		err = fmt.Errorf("%w at %s: %w", ErrNoCoordinator, strings.Join(a.Coordinators, ", "), err)
	}
	return c, err
}

// RefusedTimeout is how long a command waits while every address refuses connections, because the cluster may be
// starting.
const RefusedTimeout = 3 * time.Second

// NoteConnecting shows a message until the returned function is called.
func (a *App) NoteConnecting() (end func()) {
	a.Notice.Start("waiting for the coordinator at " + strings.Join(a.Coordinators, ", "))
	return a.Notice.Stop
}

func (a *App) ClerkOptions() clerk.Options {
	options := clerk.Options{
		Coordinators: a.Coordinators, Insecure: a.Insecure, RefusedTimeout: RefusedTimeout, Identity: a.Identity, Token: a.token,
		DialOptions: server.DialThrough(a.Network, ""),
	}
	if a.Restoring {
		options.DialOptions = append(options.DialOptions, node.AsRestore())
	}
	return options
}

// PrepareConnection checks the coordinator's addresses and further ones. The error is errInsecure if --insecure would allow
// them.
func (a *App) PrepareConnection(others ...string) error {
	if err := a.checkToken(); err != nil {
		return err
	}
	options := a.ClerkOptions()
	options.Coordinators = slices.Concat(options.Coordinators, others)
	err := options.Validate()
	if err == nil {
		return a.authenticate()
	}
	if options.Insecure = true; options.Validate() == nil {
		return fmt.Errorf("%w to %s: not all of it is on loopback", errInsecure, strings.Join(options.Coordinators, ","))
	}
	if options.Insecure, options.Token = false, ""; options.Validate() == nil {
		return Usage(err) // it is about --token
	}
	return err
}

// WithClerk calls a function with a clerk; --timeout limits both connecting and the function.
func (a *App) WithClerk(ctx context.Context, use func(context.Context, *clerk.Clerk) error) (err error) {
	whole := ctx
	defer func() { err = InterruptedRequest(whole, err) }()
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	a.Notice.Start(a.WithProgramName("waiting for the shards' answer; what is wrong shows: viewline status"))
	defer a.Notice.Stop()
	return use(ctx, c)
}
