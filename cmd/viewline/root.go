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

// defaultCoordinators is the default coordinator address: that of examples/cluster.toml. The first is that of start.
func defaultCoordinators() []string {
	return []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}
}

// errInsecure: a coordinator's address is not on loopback, and the connection would be plaintext.
var errInsecure = errors.New("refusing plaintext")

// streams are the standard streams of a command.
type streams struct {
	in       io.Reader
	out, err io.Writer
	name     string // by which the program was called; empty: viewline
	// network carries the connections to a cluster, for tests. nil is TCP.
	network server.Network
}

// calledAs returns the name for commands that the program prints. Only a relative path differs from viewline, as in the manual: an
// absolute one may be a file that go run removes.
func calledAs(program string) string {
	if filepath.IsAbs(program) || strings.ContainsAny(program, " \t'\"$&;") {
		return "viewline"
	}
	return program
}

// here returns a text whose commands are for this machine: they begin with the name by which the program was called.
func (s *streams) here(text string) string {
	return strings.ReplaceAll(text, "viewline ", cmp.Or(s.name, "viewline")+" ")
}

// app is the state that all commands share, with the persistent flags.
type app struct {
	streams
	arguments    []string // the command line
	coordinators []string
	// coordinatorsNamed: the coordinators were given on the command line, not by a variable or by default.
	coordinatorsNamed bool
	output            string
	outputNamed       bool // on the command line, like coordinatorsNamed
	keyFormat         keyFormat
	timeout           time.Duration
	insecure          bool
	token             string            // of a user
	identity          string            // the directory of a user's certificate
	dialing           []grpc.DialOption // for connections to nodes
	authenticated     bool              // dialing has the credentials of identity
	waiting           notice
	restores          bool // the clerk is that of a restore
}

// run executes one command line and returns its exit code.
func run(ctx context.Context, arguments []string, io streams) int {
	return Run(ctx, arguments, io, rootCommand)
}

// Run builds a command tree with newRoot, adds the global flags, executes one command line, and returns its exit code.
func Run(ctx context.Context, arguments []string, io streams, newRoot func(*app) *cobra.Command) int {
	a := &app{streams: io, arguments: arguments, dialing: server.DialThrough(io.network, "")}
	a.waiting.to = a.progress()
	out := &output{Writer: io.out, waiting: &a.waiting}
	a.out = out
	root := newRoot(a)
	a.configure(root)
	root.SetArgs(arguments)
	command, err := root.ExecuteContextC(ctx)
	var stopped errInterrupted // also by an output that closed, as with `| head -1`, but not by one that is full
	if err == nil || errors.As(err, &stopped) && out.err != nil && !errors.Is(out.err, syscall.EPIPE) {
		err = out.err
	}
	code, hint := judge(err, command.CommandPath())
	if err != nil {
		fmt.Fprintf(io.err, "viewline: %s\n", a.keyFormat.message(err))
		if hint != "" {
			fmt.Fprintf(io.err, "  %s\n", io.here(hint))
		}
	}
	return code
}

func rootCommand(a *app) *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "viewline",
		Short: "A replicated, sharded store with strictly serializable transactions",
		Long: `viewline is a replicated, sharded key-value store with strictly serializable transactions over any
number of keys and shards. Every group of replicas runs Viewstamped Replication, or Raft where it was set up so.

Run a store on this machine:        viewline start
See a cluster survive failures:     viewline demo

` + exitCodesHelp,
		Args: knownCommand,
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
func (a *app) configure(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.coordinatorsNamed, a.outputNamed = cmd.Flags().Changed("coordinators"), cmd.Flags().Changed("output")
		if err := setFromEnvironment(cmd.Flags(), os.LookupEnv); err != nil {
			return err
		}
		a.token = grants.TrimToken(a.token)
		return a.validate()
	}
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.SetFlagErrorFunc(a.flagError)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.coordinators, "coordinators", defaultCoordinators(),
		"addresses of the coordinator's replicas; one that answers is enough (VIEWLINE_COORDINATORS)")
	flags.StringVarP(&a.output, "output", "o", "table", "how to write results: table or json (VIEWLINE_OUTPUT)")
	flags.Var(&a.keyFormat, "key-format", "raw, or text to accept and print binary and tuple keys: see viewline get --help (VIEWLINE_KEY_FORMAT)")
	flags.DurationVar(&a.timeout, "timeout", 10*time.Second, "give up after this time; 0: never (VIEWLINE_TIMEOUT)")
	flags.BoolVar(&a.insecure, "insecure", false, "allow plaintext on addresses that other machines reach (VIEWLINE_INSECURE)")
	flags.StringVar(&a.token, "token", "", "what viewline user token has printed, to act as that user; of --identity only ca.crt counts then (VIEWLINE_TOKEN)")
	flags.StringVar(&a.identity, "identity", "", "speak TLS, as the user whose certificate is in this directory: ca.crt, tls.crt, tls.key (VIEWLINE_IDENTITY)")
	root.SetHelpCommand(helpCommand())
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	usageErrors(root)
}

// validate checks the persistent flags.
func (a *app) validate() error {
	a.output = strings.ToLower(a.output)
	if a.output != "table" && a.output != "json" {
		return usagef("--output is %q, need table or json", a.output)
	}
	if a.timeout < 0 {
		return usagef("--timeout is %v, need 0 or more", a.timeout)
	}
	return nil
}

// limited limits a command to --timeout.
func (a *app) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.timeout == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, a.timeout)
}

// dial connects a clerk. Connecting is limited by --timeout, even for commands that may run longer.
func (a *app) dial(ctx context.Context) (*clerk.Clerk, error) {
	limited, cancel := a.limited(ctx)
	defer cancel()
	if err := a.secure(); err != nil {
		return nil, err
	}
	defer a.waitForCoordinator()()
	c, err := clerk.Dial(limited, a.clerkOptions())
	if errors.Is(err, clerk.ErrUnavailable) && !errors.Is(err, clerk.ErrNoCoordinator) && !errors.Is(err, clerk.ErrWrongCluster) {
		err = fmt.Errorf("%w at %s: %w", errNoCoordinator, strings.Join(a.coordinators, ", "), err)
	}
	return c, err
}

// refusedTimeout is how long a command waits while every address refuses connections, because the cluster may be
// starting.
const refusedTimeout = 3 * time.Second

// waitForCoordinator shows a message until the returned function is called.
func (a *app) waitForCoordinator() (end func()) {
	a.waiting.waitFor("waiting for the coordinator at " + strings.Join(a.coordinators, ", "))
	return a.waiting.end
}

func (a *app) clerkOptions() clerk.Options {
	options := clerk.Options{
		Coordinators: a.coordinators, Insecure: a.insecure, RefusedTimeout: refusedTimeout, Identity: a.identity, Token: a.token,
		DialOptions: server.DialThrough(a.network, ""),
	}
	if a.restores {
		options.DialOptions = append(options.DialOptions, node.AsRestore())
	}
	return options
}

// secure checks the coordinator's addresses and further ones. The error is errInsecure if --insecure would allow
// them.
func (a *app) secure(others ...string) error {
	if err := a.checkToken(); err != nil {
		return err
	}
	options := a.clerkOptions()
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

// withClerk calls a function with a clerk; --timeout limits both connecting and the function.
func (a *app) withClerk(ctx context.Context, use func(context.Context, *clerk.Clerk) error) (err error) {
	whole := ctx
	defer func() { err = interruptedUse(whole, err) }()
	ctx, cancel := a.limited(ctx)
	defer cancel()
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	a.waiting.waitFor(a.here("waiting for the shards' answer; what is wrong shows: viewline status"))
	defer a.waiting.end()
	return use(ctx, c)
}
