package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/threads"
)

// nodeFlags are the flags that supplement the configuration files of a node's replicas.
type nodeFlags struct {
	configs             []string // of command node
	config, data        string   // of the commands for one replica, as are the peers
	peers               map[string]string
	listen, admin       string
	logLevel, logFormat string
	drain               time.Duration
	refuseDamage        bool
}

const nodeHelp = `A flag goes before its variable, that before
the file, that before the default. Interrupt or SIGTERM finishes what is under way and ends in order. SIGHUP is ignored:
new certificates are loaded without a signal.

A replica whose disk is full stops, and is opened again when there is room; viewline status says so meanwhile.

Without [tls] in its file a node speaks plaintext, and refuses an address that other machines reach unless --insecure is given.`

// replicaCommand returns the command that runs a node with one replica; verb is coordinator or shardserver.
func (a *app) replicaCommand(verb string) *cobra.Command {
	var chosen nodeFlags
	command := &cobra.Command{
		Use: verb + " --config FILE", GroupID: "run", Short: "Run one replica of " + map[string]string{
			"coordinator": "the coordinator", "shardserver": "a shard",
		}[verb],
		Long: "Run one node in the foreground, from the node.toml that init wrote. " + nodeHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := chosen.read(verb)
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), &chosen, []string{chosen.config}, []*config.NodeConfig{cfg})
		},
	}
	flags := command.Flags()
	flags.StringVar(&chosen.config, "config", "", "the node's file (VIEWLINE_CONFIG)")
	flags.StringVar(&chosen.data, "data", "", "the replica's data directory, instead of the file's (VIEWLINE_DATA)")
	flags.StringToStringVar(&chosen.peers, "peer", nil, "reach these members of the group at other addresses: REPLICA=HOST:PORT,... (VIEWLINE_PEER)")
	chosen.add(flags)
	return command
}

// nodeCommand returns the command that runs a node with replicas of several groups.
func (a *app) nodeCommand() *cobra.Command {
	var chosen nodeFlags
	command := &cobra.Command{
		Use: "node DIRECTORY... | --config FILE...", GroupID: "run", Short: "Run replicas of several groups in one process",
		Long: `Run one node in the foreground, with the replicas of several groups, from the directories that init made. Give the directory of
each replica, the directory that contains them, or their node.toml files:

  viewline node /var/lib/viewline
  viewline node coordinator-1 shard-1-1 shard-2-1
  viewline node --config coordinator-1/node.toml --config shard-1-1/node.toml --config shard-2-1/node.toml

They have the same address, and share its connections. What the files say of the process (listen, admin, sessions_max) has to be
the same in all, or in one only. ` + nodeHelp,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, arguments []string) (err error) {
			if chosen.configs, err = a.nodeFiles(append(chosen.configs, arguments...)); err != nil {
				return err
			}
			configs, err := chosen.readAll()
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), &chosen, chosen.configs, configs)
		},
	}
	flags := command.Flags()
	flags.StringSliceVar(&chosen.configs, "config", nil, "the file of each replica (VIEWLINE_CONFIG, with commas)")
	chosen.add(flags)
	return command
}

// add adds the flags for any number of replicas.
func (f *nodeFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.listen, "listen", "", "listen here instead of the replica's address (VIEWLINE_LISTEN)")
	flags.BoolVar(&f.refuseDamage, "refuse-damage", false,
		"do not start with a damaged log or checkpoint, instead of repairing it from the other replicas (VIEWLINE_REFUSE_DAMAGE)")
	f.addProcess(flags, "info")
}

// addProcess adds the flags that start has too.
func (f *nodeFlags) addProcess(flags *pflag.FlagSet, logLevel string) {
	flags.StringVar(&f.admin, "admin", "", "serve /metrics, /healthz, /readyz and /debug/pprof/ here: a loopback address, or any address with TLS or --insecure; "+
		"port 0 picks a free port (VIEWLINE_ADMIN)")
	flags.StringVar(&f.logLevel, "log-level", logLevel, "debug, info, warn or error (VIEWLINE_LOG_LEVEL)")
	flags.StringVar(&f.logFormat, "log-format", "text", "text or json (VIEWLINE_LOG_FORMAT)")
	flags.DurationVar(&f.drain, "drain", 10*time.Second, "how long SIGTERM waits for what is under way (VIEWLINE_DRAIN)")
}

// runNode runs a node until the context ends. files are those of the replicas.
func (a *app) runNode(ctx context.Context, chosen *nodeFlags, files []string, configs []*config.NodeConfig) error {
	logger, err := chosen.logger(a)
	if err != nil {
		return err
	}
	defer ignoreSignals()()
	adapting, stop := context.WithCancel(ctx)
	defer stop()
	go threads.Adapt(adapting) // here, because this process is the node's alone
	server.CollectInTime(configs)
	err = server.RunReplicas(ctx, configs, server.NodeOptions{
		Logger: logger, Insecure: a.Insecure, Version: cli.BuildVersion().Version, RefuseDamage: chosen.refuseDamage,
	}, chosen.drain)
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	// Perhaps another process runs other replicas of this address.
	if all, failed := config.FilesOfProcess(files[0]); failed == nil && len(all) > len(files) {
		insecure := ""
		if configs[0].TLS == nil {
			insecure, _ = insecureFlag(configs[0].Address())
		}
		return cli.WithHint(err, "replicas with one address run in one process: stop the other one, then: "+runCommand(insecure, configs[0].Group, all...))
	}
	return err
}

func (f *nodeFlags) read(verb string) (*config.NodeConfig, error) {
	if f.config == "" {
		return nil, cli.Usagef("--config is missing: the node.toml that `viewline init` wrote for this node")
	}
	cfg, err := config.ReadNodeConfig(f.config)
	if err != nil {
		return nil, err
	}
	if right := replicaVerb(cfg.Group); verb != right {
		return nil, cli.Usagef("%s is the file of a node of another kind: use viewline %s", f.config, right)
	}
	if f.data != "" {
		cfg.Data = f.data
	}
	f.override(cfg)
	return cfg, f.readPeers(cfg)
}

// nodeFiles replaces each directory among the paths by the node files in it, which must be those of one process.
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
			return nil, cli.Usagef("there is no %s in %s or its subdirectories: viewline init makes them, and viewline start needs none", config.NodeFile, path)
		case len(processes) > 1:
			several := fmt.Errorf("%w: %s has the replicas of %d nodes", config.ErrConfig, path, len(processes))
			return nil, cli.WithHint(several, "run each in a terminal or service of its own:\n"+strings.TrimRight(a.runCommands(processes), "\n"))
		default:
			files = append(files, processes[0].Files...)
		}
	}
	return files, nil
}

// readAll reads the files of command node.
func (f *nodeFlags) readAll() ([]*config.NodeConfig, error) {
	if len(f.configs) == 0 {
		return nil, cli.Usagef("a directory or --config is missing: the node.toml that `viewline init` wrote for each replica of this node")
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
	return configs, config.CheckTogether(f.configs, configs)
}

// override replaces the settings of the process by those of the flags.
func (f *nodeFlags) override(cfg *config.NodeConfig) {
	if f.listen != "" {
		cfg.Listen = f.listen
	}
	if f.admin != "" {
		cfg.Admin = f.admin
	}
}

// readPeers replaces the peers of the file by those of --peer.
func (f *nodeFlags) readPeers(cfg *config.NodeConfig) error {
	if len(f.peers) == 0 {
		return nil
	}
	cfg.Peers = nil
	for name, address := range f.peers {
		replica, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			return cli.Usagef("--peer %s=%s: %q is not a replica", name, address, name)
		}
		cfg.Peers = append(cfg.Peers, config.Member{Replica: uint32(replica), Address: address})
	}
	slices.SortFunc(cfg.Peers, func(a, b config.Member) int { return cmp.Compare(a.Replica, b.Replica) })
	return cfg.Validate()
}

func (f *nodeFlags) logger(a *app) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, cli.Usagef("--log-level: %w", err)
	}
	options := &slog.HandlerOptions{Level: level}
	switch f.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(a.Err, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(a.Err, options)), nil
	default:
		return nil, cli.Usagef("--log-format is %q, need text or json", f.logFormat)
	}
}
