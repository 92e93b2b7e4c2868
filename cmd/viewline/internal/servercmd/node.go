package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/threads"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/server"
)

// nodeFlags are the flags that override the node.toml files of a node's replicas.
type nodeFlags struct {
	configs             []string // for `viewline node`
	config, data        string   // for the single-replica commands, like peers
	peers               map[string]string
	listen, admin       string
	logLevel, logFormat string
	drain               time.Duration
	refuseDamage        bool
	backupMaxAge        maxAgeFlag
}

// maxAgeFlag is a duration of at least a second, or 0.
type maxAgeFlag struct{ time.Duration }

// Set implements pflag.Value.
func (f *maxAgeFlag) Set(text string) error {
	age, err := time.ParseDuration(strings.TrimSpace(text))
	if err != nil || age != 0 && age < time.Second {
		return errors.New("must be a duration of at least 1s, such as 26h, or 0 for none")
	}
	f.Duration = age
	return nil
}

// Type implements pflag.Value.
func (*maxAgeFlag) Type() string { return "duration" }

const nodeHelp = `Flags override environment variables, which override node.toml, which overrides the defaults. On
SIGINT or SIGTERM, the node completes the requests in flight and shuts down. SIGHUP is ignored;
certificates are reloaded automatically.

A replica whose disk is full stops, and restarts when there is free space again. viewline status
shows this.

Without [tls] in node.toml, the node uses plaintext, and refuses a non-loopback address unless
--insecure is set.`

// replicaCommand returns the command that runs a node with one replica; verb is coordinator or shardserver. The help
// does not list it, because `viewline node` does the same.
func (a *app) replicaCommand(verb string) *cobra.Command {
	var f nodeFlags
	command := &cobra.Command{
		Use: verb + " --config FILE", Hidden: true, Short: "Run one replica of " + map[string]string{
			"coordinator": "the coordinator", "shardserver": "a shard",
		}[verb],
		Long: "Run a node with one replica in the foreground, from the node.toml that viewline init created.\n\n" + nodeHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := f.read(verb)
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), &f, []string{f.config}, []*config.NodeConfig{cfg})
		},
	}
	flags := command.Flags()
	flags.StringVar(&f.config, "config", "", "path of the replica's node.toml (VIEWLINE_CONFIG)")
	flags.StringVar(&f.data, "data", "", "data directory, overriding that in node.toml (VIEWLINE_DATA)")
	flags.StringToStringVar(&f.peers, "peer", nil, "override the addresses of group members: REPLICA=HOST:PORT,... (VIEWLINE_PEER)")
	f.add(flags)
	return command
}

// nodeCommand returns the command that runs a node with replicas of several groups.
func (a *app) nodeCommand() *cobra.Command {
	var f nodeFlags
	command := &cobra.Command{
		Use: "node DIRECTORY... | --config FILE...", Short: "Run replicas of several groups in one process",
		Long: `Run a node with replicas of several groups in the foreground, from the directories that viewline
init created. Pass the replicas' directories, their parent directory, or their node.toml files:

  viewline node /var/lib/viewline
  viewline node coordinator-1 shard-1-1 shard-2-1
  viewline node --config coordinator-1/node.toml --config shard-1-1/node.toml

The replicas have the same address and share its connections. Each process-wide setting (listen,
admin, sessions_max) must be equal in all files, or be set in only one.

` + nodeHelp,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, arguments []string) (err error) {
			if err := rejectMissingPaths(arguments); err != nil {
				return err
			}
			if f.configs, err = a.nodeFiles(append(f.configs, arguments...)); err != nil {
				return err
			}
			configs, err := f.readAll()
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), &f, f.configs, configs)
		},
	}
	flags := command.Flags()
	flags.StringSliceVar(&f.configs, "config", nil, "node.toml of a replica; repeatable (VIEWLINE_CONFIG, comma-separated)")
	f.add(flags)
	return command
}

// rejectMissingPaths explains the arguments of `viewline node` to users who expect subcommands, such as status.
func rejectMissingPaths(paths []string) error {
	for _, path := range paths {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return cli.WithHint(cli.Usagef("node runs the replicas in a directory, but %q does not exist", path),
				"to list, drain or remove the nodes of a cluster, see: viewline nodes --help")
		}
	}
	return nil
}

// add registers the flags that node, coordinator and shardserver share.
func (f *nodeFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.listen, "listen", "", "listen on this address instead of the replica's (VIEWLINE_LISTEN)")
	f.addProcess(flags, "info")
}

// addProcess registers the flags that start shares too.
func (f *nodeFlags) addProcess(flags *pflag.FlagSet, logLevel string) {
	flags.StringVar(&f.admin, "admin", "", "address for /metrics, /healthz, /readyz and /debug/pprof/; a non-loopback address requires TLS or --insecure; "+
		"port 0 picks a free port (VIEWLINE_ADMIN)")
	flags.BoolVar(&f.refuseDamage, "refuse-damage", false,
		"exit if a log or checkpoint is damaged, instead of repairing it from other replicas (VIEWLINE_REFUSE_DAMAGE)")
	flags.Var(&f.backupMaxAge, "backup-max-age",
		"raise the Prometheus alert ViewlineBackupOverdue if no backup succeeds for this long; "+
			"0 expects no backups (VIEWLINE_BACKUP_MAX_AGE)")
	f.addLogAndDrain(flags, logLevel)
}

// nodeOptions returns the options that the flags of addProcess set.
func (f *nodeFlags) nodeOptions(a *app, logger *slog.Logger) server.NodeOptions {
	options := server.NodeOptions{
		Logger: logger, Insecure: a.Insecure, Network: a.Network, RefuseDamage: f.refuseDamage,
	}
	return server.WithGoMemoryLimit(server.WithBackupMaxAge(options, f.backupMaxAge.Duration))
}

// addLogAndDrain registers the flags that gateway shares too.
func (f *nodeFlags) addLogAndDrain(flags *pflag.FlagSet, logLevel string) {
	flags.StringVar(&f.logLevel, "log-level", logLevel, "log level: debug, info, warn or error (VIEWLINE_LOG_LEVEL)")
	flags.StringVar(&f.logFormat, "log-format", "text", "log format: text or json (VIEWLINE_LOG_FORMAT)")
	flags.DurationVar(&f.drain, "drain", 10*time.Second, "how long to wait for requests in flight at shutdown (VIEWLINE_DRAIN)")
}

// runNode runs a node until ctx ends. files are the paths of configs.
func (a *app) runNode(ctx context.Context, f *nodeFlags, files []string, configs []*config.NodeConfig) error {
	ctx, logger, err := f.openLog(ctx, a)
	if err != nil {
		return err
	}
	adapting, stop := context.WithCancel(ctx)
	defer stop()
	go threads.Adapt(adapting) // a process-wide setting, so it belongs to the command and not to the server
	go budget.PaceCollector(adapting)
	err = server.RunReplicas(ctx, configs, f.nodeOptions(a, logger), f.drain)
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	// The address may be held by a process that runs other replicas of this node.
	if all, failed := config.FilesOfProcess(files[0]); failed == nil && len(all) > len(files) {
		insecure := ""
		if configs[0].TLS == nil {
			insecure, _ = insecureFlag(configs[0].Address())
		}
		return cli.WithHint(err, "replicas that share an address must run in one process: "+
			"stop the other process, then run: "+runCommand(insecure, all...))
	}
	return err
}

func (f *nodeFlags) read(verb string) (*config.NodeConfig, error) {
	if f.config == "" {
		return nil, cli.Usagef("--config is required: the node.toml that `viewline init` created for this node")
	}
	cfg, err := config.ReadNodeConfig(f.config)
	if err != nil {
		return nil, err
	}
	if expected := replicaVerb(cfg.Group); verb != expected {
		return nil, cli.Usagef("%s configures another kind of node: use viewline %s", f.config, expected)
	}
	if f.data != "" {
		cfg.Data = f.data
	}
	f.override(cfg)
	return cfg, f.readPeers(cfg)
}

// nodeFiles expands each directory in paths to the node.toml files in it, which must all belong to one process.
func (a *app) nodeFiles(paths []string) (files []string, err error) {
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			files = append(files, path)
			continue
		}
		switch processes, err := config.ProcessesIn(path); {
		case err != nil:
			return nil, err
		case len(processes) == 0:
			return nil, cli.Usagef("there is no %s in %s or its subdirectories: create them with viewline init, or use viewline start", config.NodeFile, path)
		case len(processes) > 1:
			several := fmt.Errorf("%w: %s has the replicas of %d nodes", config.ErrConfig, path, len(processes))
			return nil, cli.WithHint(several, "run each in its own terminal or service:\n"+strings.TrimRight(a.runCommands(processes), "\n"))
		default:
			files = append(files, processes[0].Files...)
		}
	}
	return files, nil
}

// readAll reads the node.toml files of `viewline node`.
func (f *nodeFlags) readAll() ([]*config.NodeConfig, error) {
	if len(f.configs) == 0 {
		return nil, cli.Usagef("a directory or --config is required: the node.toml that `viewline init` created for each replica of this node")
	}
	configs := make([]*config.NodeConfig, len(f.configs))
	for i, file := range f.configs {
		cfg, err := config.ReadNodeConfig(file)
		if err != nil {
			return nil, err
		}
		f.override(cfg)
		configs[i] = cfg
	}
	return configs, config.CheckSameProcess(f.configs, configs)
}

// override applies --listen and --admin to a configuration.
func (f *nodeFlags) override(cfg *config.NodeConfig) {
	if f.listen != "" {
		cfg.Listen = f.listen
	}
	if f.admin != "" {
		cfg.Admin = f.admin
	}
}

// readPeers replaces the peers in node.toml with those of --peer.
func (f *nodeFlags) readPeers(cfg *config.NodeConfig) error {
	if len(f.peers) == 0 {
		return nil
	}
	cfg.Peers = nil
	for name, address := range f.peers {
		replica, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			return cli.Usagef("--peer %s=%s: %q is not a replica number", name, address, name)
		}
		cfg.Peers = append(cfg.Peers, config.Member{Replica: uint32(replica), Address: address})
	}
	slices.SortFunc(cfg.Peers, func(a, b config.Member) int { return cmp.Compare(a.Replica, b.Replica) })
	return cfg.Validate()
}

// openLog returns the logger of a server, and makes the command's output asynchronous; see cli.App.QueueOutput.
func (f *nodeFlags) openLog(ctx context.Context, a *app) (context.Context, *slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, nil, cli.Usagef("--log-level: %w", err)
	}
	if f.logFormat != "text" && f.logFormat != "json" {
		return nil, nil, cli.Usagef("invalid --log-format %q: must be text or json", f.logFormat)
	}
	ctx, logger := a.QueueOutput(ctx, func(output io.Writer) slog.Handler {
		if f.logFormat == "json" {
			return slog.NewJSONHandler(output, &slog.HandlerOptions{Level: level})
		}
		return slog.NewTextHandler(output, &slog.HandlerOptions{Level: level})
	})
	return ctx, logger, nil
}
