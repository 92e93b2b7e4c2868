package servercmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
	"github.com/viewline/viewline/cmd/viewline/internal/threads"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/vr"
)

// startFlags are the flags of start.
type startFlags struct {
	nodeFlags
	directory, advertise string
	forRestore           bool
	http                 httpFlags
	console              storeConsole
	join                 clusterFlags

	memory, history, leases, electionTimeout string // empty keeps the replicas' values
}

func (a *app) startCommand() *cobra.Command {
	var f startFlags
	command := &cobra.Command{
		Use: "start", Short: "Run a persistent store, alone or as a node of a cluster",
		Long: `Run a single-node store in the foreground. The command creates --dir, or reopens it with its data,
and prints what to try next. Every acknowledged write is on disk. On the default address, the other
commands need no flags.

With --join, the node becomes part of a cluster, whose coordinator assigns replicas to it. With the
third node, every group has three. To found a cluster of three machines, run on each:

  viewline start --listen :7001 --advertise HOST:7001 --join db1:7001,db2:7001,db3:7001 \
    --expect 3 --token-file token

The file has the output of viewline nodes token --new, and enables TLS. For certificates from your own
CA, pass --join and the node's --identity instead. Without TLS, a non-loopback address requires
--insecure. The address may change between runs.

If the cluster will have several shards, choose --placement now, because changing it later takes a
backup and a restore. Use hashtag if transactions and scans stay within a group of keys that can
share a tag, such as {u7}/name and {u7}/mail; range, with --split, if you scan many keys in order
and write all over the key space; and otherwise the default, hash.

--memory, --history, --leases and --election-timeout apply to all replicas of this node, which keep
them until you pass other values. Give all nodes the same.

If --dir was created by viewline init, start without --join leaves it unchanged, prints the command
that runs it, and exits with code 3.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, logger, err := f.openLog(cmd.Context(), a)
			if err != nil {
				return err
			}
			a.WarnOfIgnoredVariables(cmd.Flags())
			return a.start(ctx, &f, logger)
		},
	}
	flags := command.Flags()
	flags.StringVar(&f.directory, "dir", "viewline-data", "data directory (VIEWLINE_DIR)")
	flags.StringVar(&f.listen, "listen", cli.DefaultCoordinators()[0], "listen on this HOST:PORT; port 0 picks a free port (VIEWLINE_LISTEN)")
	flags.StringVar(&f.advertise, "advertise", "", "HOST:PORT that clients connect to, if different from --listen (VIEWLINE_ADVERTISE)")
	flags.BoolVar(&f.forRestore, "for-restore", false, "create a store that rejects clients until viewline restore completes (VIEWLINE_FOR_RESTORE)")
	flags.StringVar(&f.http.address, "http", "", "also serve HTTP and JSON on this HOST:PORT; see viewline gateway --help (VIEWLINE_HTTP)")
	flags.StringVar(&f.memory, "memory", "",
		"memory limit of each shard on this node, beyond which its data spill to disk: "+
			"a size from 32MiB, auto, or 0 for none; a new node defaults to auto (VIEWLINE_MEMORY)")
	flags.StringVar(&f.history, "history", "",
		"how long this node's shards keep old versions: 15s to 24h, or auto for 2m and up to 24h while that is "+
			"cheap; a new cluster defaults to auto (VIEWLINE_HISTORY)")
	flags.StringVar(&f.leases, "leases", "",
		"true makes reads faster, but possibly stale after a machine was suspended; "+
			"false unless an earlier start has set it (VIEWLINE_LEASES)")
	flags.StringVar(&f.electionTimeout, "election-timeout", "",
		"how long a silent primary keeps its role, view_change in node.toml: 150ms to 1m; "+
			"a new cluster defaults to 300ms (VIEWLINE_ELECTION_TIMEOUT)")
	f.http.add(flags)
	f.console.add(flags)
	f.join.add(flags)
	f.addProcess(flags, "warn")
	// The chart passes these before its extraArgs.
	cli.Overridable(flags, "listen", "admin", "advertise", "expect", "backend", "shards", "leases", "election-timeout")
	cli.Overridable(flags, "memory", "history", "log-level")
	return command
}

func (a *app) start(ctx context.Context, f *startFlags, logger *slog.Logger) (err error) {
	var listener net.Listener
	url := ""
	if f.http.address != "" {
		if listener, err = a.listenHTTP(&f.http, "--http", false); err != nil {
			return err
		}
		defer listener.Close() //nolint:errcheck // the gateway has closed it, unless the store did not open
		url = "http://" + listener.Addr().String()
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go threads.Adapt(ctx)
	go budget.PaceCollector(ctx)
	store, err := a.openStore(ctx, f, server.StoreOptions{
		Directory: f.directory, Listen: f.listen, Advertise: f.advertise, Admin: f.admin, ForRestore: f.forRestore,
		Node: f.nodeOptions(a, logger),
	})
	if err != nil && ctx.Err() != nil { // the node may have served already, so this is a shutdown like any other
		logger.Info("stopped while starting", "error", err)
		return nil
	}
	if err != nil {
		return a.addStartHint(f, err)
	}
	defer a.warnOfIgnoredFlags(ctx, &f.join, store)()
	defer f.console.serve(ctx, a.App, store)()
	if err = a.writeStarted(f.directory, store, url, &f.console); err != nil {
		stop()
	}
	if listener == nil {
		return errors.Join(err, f.markRefusal(store.Run(ctx, f.drain)))
	}
	options := f.http.options
	options.Clerk, options.Logger = clerk.Options{Coordinators: []string{store.Address}, Insecure: a.Insecure, Logger: logger}, logger
	options.BufferedBytesMax = func() int64 { return store.Memory() / storeGatewayShare }
	// The store stops after the gateway, whose requests in flight need it.
	running, stopStore := context.WithCancel(context.WithoutCancel(ctx))
	served := make(chan error, 1)
	go func() {
		defer stopStore()
		served <- gateway.New(options).Serve(ctx, store.LimitGateway(listener), nil, f.drain)
	}()
	err = errors.Join(err, f.markRefusal(store.Run(running, f.drain)))
	stop()
	return errors.Join(err, <-served)
}

func (a *app) openStore(ctx context.Context, f *startFlags, options server.StoreOptions) (*server.Store, error) {
	if err := a.withTLS(f, &options); err != nil {
		return nil, err
	}
	var err error
	if options.Settings, err = f.settings(); err != nil {
		return nil, err
	}
	opened, err := a.withJoin(&f.join, &options)
	if err != nil {
		return nil, err
	}
	a.Notice.Start("opening " + f.directory)
	defer a.Notice.Stop()
	defer opened()
	return server.OpenStore(ctx, options)
}

// settings returns the keys of node.toml that the flags set.
func (f *startFlags) settings() (map[string]string, error) {
	settings := map[string]string{}
	for _, flag := range []struct{ name, key, value string }{
		{"memory", "memory", f.memory},
		{"history", "history", f.history},
		{"leases", "leases", f.leases},
		{"election-timeout", "view_change", f.electionTimeout},
	} {
		value := strings.TrimSpace(flag.value)
		if value == "" {
			continue
		}
		if err := config.ValidateSettings(map[string]string{flag.key: value}); err != nil {
			return nil, cli.Usagef("--%s: %v", flag.name, err)
		}
		settings[flag.key] = value
	}
	return settings, nil
}

// addStartHint replaces the hint of a startup error with one that fits a single-node store.
func (a *app) addStartHint(f *startFlags, err error) error {
	err = f.markRefusal(err)
	var initialized *provision.InitDirectoryError
	switch {
	case errors.As(err, &initialized) && len(initialized.Processes) == 0:
		return cli.WithHint(err, "it contains no replica: rerun viewline init, or pass another --dir")
	case errors.As(err, &initialized):
		return cli.WithHint(err, "pass another --dir, or run this cluster with:\n"+strings.TrimRight(a.runCommands(initialized.Processes), "\n"))
	case errors.As(err, new(*rpc.InsecureListenError)):
		return cli.WithHint(err, "for TLS, pass --token-file (see viewline nodes token --help); or pass --insecure if only trusted machines can reach that network")
	case errors.Is(err, server.ErrJoined):
		insecure, _ := insecureFlag(f.listen)
		return cli.WithHint(err, "run it with: viewline node"+insecure+" "+keytext.ShellQuote(f.directory))
	case errors.Is(err, operator.ErrNotForRestore):
		return cli.WithHint(err, "nothing was changed; restore into a new --dir, or run this store without --for-restore")
	case errors.Is(err, datadir.ErrInUse):
		return cli.WithHint(err, "another process is running this store: use it, stop it, or pass another --dir")
	case errors.Is(err, syscall.EADDRINUSE) && errors.Is(err, server.ErrAdminPort):
		return cli.WithHint(err, "another program is listening there: stop it, or pass another address with --admin HOST:PORT")
	case errors.Is(err, syscall.EADDRINUSE):
		return cli.WithHint(err, "another program is listening there: stop it, or pass another address with --listen HOST:PORT")
	case repair.Of(err) != nil && f.refuseDamage && len(f.join.addresses) > 0:
		return cli.WithHint(err, "keep the directory, and start without --refuse-damage: "+
			"the replica then fetches the checkpoint of another")
	case isUnusableReplica(err) && len(f.join.addresses) > 0:
		return cli.WithHint(err, "if the other nodes serve its group, "+
			"move that replica's directory (such as shard-1-2) out of "+
			keytext.ShellQuote(f.directory)+" and start again: the cluster replaces the replica")
	case errors.Is(err, provision.ErrDataMissing), errors.Is(err, datadir.ErrNotInitialized), errors.Is(err, datadir.ErrNotEmpty):
		return cli.WithHint(err, "nothing was changed; for a new store, pass another --dir")
	case isUnusableReplica(err):
		return cli.WithHint(err, "if no other node has this data, restore a backup into a new --dir")
	}
	return err
}

// errDamageRefused has an exit code after which the service manager does not restart the node.
var errDamageRefused = cli.NewError(cli.ExitRefused, "--refuse-damage is set", "")

// markRefusal adds errDamageRefused to an error that ends the node because of --refuse-damage.
func (f *startFlags) markRefusal(err error) error {
	if f.refuseDamage && isUnusableReplica(err) {
		return fmt.Errorf("%w: %w", errDamageRefused, err)
	}
	return err
}

// isUnusableReplica reports whether the files of a replica are damaged, incomplete or outdated.
func isUnusableReplica(err error) bool {
	return errors.Is(err, vr.ErrDamaged) || errors.Is(err, raft.ErrDamaged) || errors.Is(err, datadir.ErrNotInitialized)
}

func (a *app) writeStarted(directory string, store *server.Store, url string, console *storeConsole) error {
	if a.Output == "json" {
		started := map[string]any{
			"cluster": store.Cluster, "directory": directory, "address": store.Address, "created": store.Created, "restoring": store.Restoring,
		}
		if store.Node != "" {
			started["node"], started["forming"] = store.Node, store.Forming
		}
		if store.TLS {
			started["tls"] = true
		}
		if store.AdminIdentity != "" {
			started["admin_identity"] = store.AdminIdentity
		}
		if url != "" {
			started["http"] = url
		}
		return a.WriteJSON(console.addTo(started))
	}
	verb := "Reopened the"
	if store.Created {
		verb = "Created a"
	}
	next := ""
	if !slices.Equal(a.Coordinators, cli.DefaultCoordinators()) || store.Address != a.Coordinators[0] {
		next = "  export VIEWLINE_COORDINATORS=" + keytext.ShellQuote(store.Address) + "\n"
	}
	for _, name := range []string{cli.EnvName("identity"), cli.EnvName("token")} { // they belong to another cluster
		if os.Getenv(name) != "" && !store.TLS {
			next += "  unset " + name + "\n"
		}
	}
	if store.Node != "" {
		return a.writeManaged(directory, store, next, console)
	}
	insecure, _ := insecureFlag(store.Address)
	intro, commands := "In another terminal, try", []string{"put%s greeting hello", "get%s greeting", "status%s"}
	if store.Restoring {
		intro, commands = "It rejects other clients until a backup is restored. In another terminal, run", []string{"restore%s LOCATION"}
	}
	for _, command := range commands {
		next += a.WithProgramName("  viewline ") + fmt.Sprintf(command, insecure) + "\n"
	}
	if url != "" && !store.Restoring {
		next += "  curl " + keytext.ShellQuote(url+"/v1/keys/greeting") + "\n"
	}
	_, err := fmt.Fprintf(a.Out, "%s store in %s. Ready at %s; Ctrl-C stops it.\n%s:\n%s", verb, directory, store.Address, intro, next+console.text())
	return err
}
