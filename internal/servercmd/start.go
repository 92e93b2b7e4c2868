package servercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/internal/server/provision"
	"github.com/viewline/viewline/internal/threads"
)

// startFlags are the flags of start.
type startFlags struct {
	nodeFlags
	directory, advertise string
	forRestore           bool
}

func (a *app) startCommand() *cobra.Command {
	var chosen startFlags
	command := &cobra.Command{
		Use: "start", GroupID: "run", Short: "Run a persistent store on this machine, with nothing to set up",
		Long: `Run a store with one node in the foreground. It creates --dir, or reopens it with its data, and prints what to try next.
Every acknowledged write is on disk. On the default address, the other commands need no flags.

The address may change from one run to the next. Connections are in plaintext, so an address that other machines reach needs
--insecure. For TLS, several shards or several machines, see: viewline init --help

A directory that viewline init has made is not changed: start prints the command that runs it, and exits with code 3.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.start(cmd.Context(), &chosen) },
	}
	flags := command.Flags()
	flags.StringVar(&chosen.directory, "dir", "viewline-data", "the directory of the store (VIEWLINE_DIR)")
	flags.StringVar(&chosen.listen, "listen", cli.DefaultCoordinators()[0], "listen on this HOST:PORT; port 0 picks a free port (VIEWLINE_LISTEN)")
	flags.StringVar(&chosen.advertise, "advertise", "", "the HOST:PORT that clients use, if it is not that of --listen (VIEWLINE_ADVERTISE)")
	flags.BoolVar(&chosen.forRestore, "for-restore", false, "create a store that serves nobody until viewline restore has ended (VIEWLINE_FOR_RESTORE)")
	chosen.addProcess(flags, "warn")
	return command
}

func (a *app) start(ctx context.Context, chosen *startFlags) error {
	logger, err := chosen.logger(a)
	if err != nil {
		return err
	}
	defer ignoreSignals()()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go threads.Adapt(ctx)
	a.Notice.Start("opening " + chosen.directory)
	store, err := server.OpenStandalone(ctx, server.StandaloneOptions{
		Directory: chosen.directory, Listen: chosen.listen, Advertise: chosen.advertise, Admin: chosen.admin, ForRestore: chosen.forRestore,
		Node: server.NodeOptions{Logger: logger, Insecure: a.Insecure, Version: cli.BuildVersion().Version},
	})
	a.Notice.Stop()
	if err != nil {
		return cli.Interrupted(ctx, a.addStartHint(chosen, err), "run it again: nothing is lost")
	}
	server.CollectInTime(store.Configs())
	if err = a.writeStarted(chosen.directory, store); err != nil {
		stop()
	}
	return errors.Join(err, store.Run(ctx, chosen.drain))
}

// addStartHint adds to an error of start the advice that fits a store with one node.
func (a *app) addStartHint(chosen *startFlags, err error) error {
	var made *provision.InitDirectoryError
	switch {
	case errors.As(err, &made) && len(made.Processes) == 0:
		return cli.WithHint(err, "it has no replica: run viewline init again, or give start another --dir")
	case errors.As(err, &made):
		return cli.WithHint(err, "give start another --dir, or run this cluster with:\n"+strings.TrimRight(a.runCommands(made.Processes), "\n"))
	case errors.Is(err, server.ErrJoined):
		insecure, _ := insecureFlag(chosen.listen)
		return cli.WithHint(err, "run it with: viewline node"+insecure+" "+keytext.ShellQuote(chosen.directory))
	case errors.Is(err, operator.ErrNotForRestore):
		return cli.WithHint(err, "nothing was changed; restore into a new --dir, or run this store without --for-restore")
	case errors.Is(err, datadir.ErrInUse):
		return cli.WithHint(err, "another process runs this store: use that one, stop it, or give another --dir")
	case errors.Is(err, syscall.EADDRINUSE) && errors.Is(err, server.ErrAdminPort):
		return cli.WithHint(err, "another program listens there: stop it, or give another address with --admin HOST:PORT")
	case errors.Is(err, syscall.EADDRINUSE):
		return cli.WithHint(err, "another program listens there: stop it, or give another address with --listen HOST:PORT")
	case errors.Is(err, provision.ErrDataMissing), errors.Is(err, datadir.ErrNotFormatted), errors.Is(err, datadir.ErrNotEmpty):
		return cli.WithHint(err, "nothing was changed; for a new store, give another --dir")
	}
	return err
}

func (a *app) writeStarted(directory string, store *server.Standalone) error {
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{
			"cluster": store.Cluster, "directory": directory, "address": store.Address, "created": store.Created, "restoring": store.Restoring,
		})
	}
	verb := "Reopened the"
	if store.Created {
		verb = "Created a"
	}
	next := ""
	if !slices.Equal(a.Coordinators, cli.DefaultCoordinators()) || store.Address != a.Coordinators[0] {
		next = "  export VIEWLINE_COORDINATORS=" + keytext.ShellQuote(store.Address) + "\n"
	}
	for _, name := range []string{cli.EnvName("identity"), cli.EnvName("token")} { // they are of another cluster
		if os.Getenv(name) != "" {
			next += "  unset " + name + "\n"
		}
	}
	insecure, _ := insecureFlag(store.Address)
	intro, commands := "In another terminal, try", []string{"put%s greeting hello", "get%s greeting", "status%s"}
	if store.Restoring {
		intro, commands = "It serves no other client until a backup is restored. In another terminal, run", []string{"restore%s PLACE"}
	}
	for _, command := range commands {
		next += a.WithProgramName("  viewline ") + fmt.Sprintf(command, insecure) + "\n"
	}
	_, err := fmt.Fprintf(a.Out, "%s store in %s. Ready at %s; Ctrl-C stops it.\n%s:\n%s", verb, directory, store.Address, intro, next)
	return err
}
