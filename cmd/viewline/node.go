package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/internal/server"
	"github.com/viewline/viewline/internal/threads"
)

func (a *App) initCommand() *cobra.Command {
	var newcomer joinFlags
	var backend string
	var secured bool
	command := &cobra.Command{
		Use: "init CLUSTER.toml | --join GROUP", GroupID: "run", Short: "Set up the directories of a new cluster, or of one more node",
		Long: `Set up a new cluster: make its id, and for each replica a directory with its configuration (node.toml) and an empty data
directory. Running it again changes nothing. The file lists the replicas; those of different groups may have the same address, and
then run in one process:

  directory = "viewline-data"      # where the replicas' directories go; this is the default

  [[coordinator]]
  replica = 1
  address = "127.0.0.1:7001"
  # ... replicas 2 and 3

  [[shard]]
  id = 1
  [[shard.replica]]
  replica = 1
  address = "127.0.0.1:7001"
  # ... and so on

  [timeouts]                       # for machines far from each other; these are the defaults
  heartbeat = "50ms"               # how often an idle primary gives a sign of life
  view_change = "300ms"            # after how long without one, to twice that, it is replaced

[timeouts], and above all tables sessions_max = 4096 (how many clients a node takes), memory = "2GiB" (the limit of each
shard's memory) and history = "2m" (how long it keeps old versions there, for watches and reads of the past), may be changed in
every node.toml later, and count from that node's next start.

With witness = true a replica keeps the log that the others need and has no state: one of a group at most, beside one to
three others.

` + initPlacementHelp + `backend = "raft" above all that, or --backend raft, makes hashicorp/raft replicate every group instead of Viewstamped
Replication (vr); backend under a [[shard]] is for that shard, and coordinator_backend for the coordinator. A group's backend
cannot be changed later. Raft has durability sync and memory, and neither leases, witnesses, log = "wal" nor viewline force.
` + initTLSHelp + initJoinHelp,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if newcomer.requested() {
				if backend != "" {
					return Usagef("a new replica has the backend of its group: leave --backend out")
				}
				return a.join(cmd.Context(), &newcomer, arguments)
			}
			if len(arguments) != 1 {
				return Usagef("wrong number of arguments, %d; usage: %s", len(arguments), cmd.UseLine())
			}
			return a.initialise(arguments[0], backend, secured, newcomer.forRestore)
		},
	}
	newcomer.add(command)
	command.Flags().BoolVar(&secured, "tls", false, "make certificates for the nodes and a first user, and encrypt all connections (VIEWLINE_TLS)")
	command.Flags().StringVar(&backend, "backend", "", "vr or raft: what replicates the groups of which the file does not say it by themselves; "+
		"default: the file's (VIEWLINE_BACKEND)")
	return command
}

func (a *App) initialise(file, backend string, secured, forRestore bool) error {
	layout, err := server.ReadLayout(file)
	if err != nil {
		return err
	}
	if backend != "" {
		layout.Backend = strings.ToLower(backend)
	}
	layout.TLS, layout.ForRestore = secured, forRestore
	done, err := server.Initialise(layout)
	if err != nil {
		return err
	}
	return a.writeInitialised(layout, done)
}

func (a *App) writeInitialised(layout *server.Layout, done *server.Initialised) error {
	if a.Output == "json" {
		return a.WriteJSON(a.initialisedJSON(layout, done))
	}
	said := "cluster %s is set up in %s; start its nodes, each in a terminal or service of its own:\n"
	if !done.Changed {
		said = "cluster %s was set up in %s before; nothing is changed. Its nodes:\n"
	}
	text := PlacementOfLayout(layout).Text(a.KeyFormat) + fmt.Sprintf(said, done.Cluster, layout.Directory)
	if layout.ForRestore && !done.Changed {
		text = "A cluster that exists does not become one for a restore. For a new one, write another directory into the file.\n" + text
	}
	var addresses []string
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			addresses = append(addresses, member.Address)
		}
	}
	processes, err := server.Processes(done.Nodes...)
	if err != nil {
		return err
	}
	secured := slices.ContainsFunc(processes, func(p *server.Process) bool { return p.Configs[0].TLS != nil })
	insecure, why := "", ""
	if !secured {
		insecure, why = insecureFlag(addresses...)
	}
	text += a.runCommands(processes)
	for _, edit := range done.Ignored {
		text += "Ignored: " + edit + ".\n"
	}
	if !done.Changed {
		text += a.WithProgramName(fmt.Sprintf("If the members of a group were changed since, viewline member list%s shows them. "+
			"Leave out the --config of a replica that has left, and delete its directory.\n", insecure))
	}
	if len(done.Missing) > 0 {
		text += fmt.Sprintf("Not here any more: %s. A member that was removed needs nothing; one whose data is lost comes back with: viewline init --join GROUP --replica N\n",
			strings.Join(done.Missing, ", "))
	}
	var coordinators []string
	for _, member := range layout.Coordinator {
		coordinators = append(coordinators, member.Address)
	}
	text += "Then, in another:\n"
	if !slices.Equal(coordinators, DefaultCoordinators()) {
		text += fmt.Sprintf("  export VIEWLINE_COORDINATORS=%s\n", strings.Join(coordinators, ","))
	}
	if secured {
		identity, err := filepath.Abs(filepath.Join(layout.Directory, "users", server.FirstUser))
		if err != nil {
			return err
		}
		text += "  export VIEWLINE_IDENTITY=" + keytext.ShellQuote(identity) + "\n"
	}
	text += a.WithProgramName("  viewline status") + insecure + "\n"
	if layout.ForRestore && done.Changed {
		text += a.WithProgramName("  viewline restore PLACE") + insecure + "      # until that has ended, the nodes serve nobody else\n"
	}
	text += why + certificateAdvice(done, secured)
	_, err = fmt.Fprint(a.Out, text)
	return err
}

func (a *App) initialisedJSON(layout *server.Layout, done *server.Initialised) map[string]any {
	said := map[string]any{"cluster": done.Cluster, "changed": done.Changed, "nodes": done.Nodes, "missing": done.Missing}
	if len(done.Ignored) > 0 {
		said["ignored"] = done.Ignored
	}
	if done.TLS != nil {
		said["tls"] = done.TLS
	}
	if by := PlacementOfLayout(layout); by.Text(a.KeyFormat) != "" {
		said["placement"] = by.JSON(a.KeyFormat)
	}
	return said
}

// certificateAdvice says what to do with the certificates of a cluster.
func certificateAdvice(done *server.Initialised, secured bool) string {
	made := done.TLS
	switch {
	case made == nil:
		return ""
	case !secured: // said until it is done
		return fmt.Sprintf("The certificates are in %s and %s, but the nodes' files do not name them yet. To switch the running cluster over, see docs/SECURITY.md.\n",
			made.Nodes, filepath.Dir(made.User))
	case !made.Changed:
		return ""
	}
	return fmt.Sprintf("Each node needs its replicas' directories, and beside them its own in %s. Whoever has the key in %s can be any node and any user:\n"+
		"move that directory to a safe place off this machine. It is needed for new certificates only (viewline cert).\n", made.Nodes, made.Authority)
}

// runCommands returns a line with the command for each process. A comment names the host of each that is not on loopback.
func (a *App) runCommands(processes []*server.Process) (text string) {
	for _, process := range processes {
		config := process.Configs[0]
		insecure, _ := insecureFlag(config.Address())
		remote := insecure != ""
		if config.TLS != nil {
			insecure = ""
		}
		command := runCommand(insecure, config.Group, process.Files...)
		if host, _, _ := net.SplitHostPort(config.Address()); remote {
			text += fmt.Sprintf("  %s    # on %s\n", command, keytext.ShellQuote(host))
		} else {
			text += "  " + a.WithProgramName(command) + "\n"
		}
	}
	return text
}

// runCommand returns the command that runs the replicas of these files in one process. group is that of the first.
func runCommand(insecure string, group uint32, files ...string) string {
	verb := "node"
	if len(files) == 1 {
		verb = replicaVerb(group)
	}
	command := "viewline " + verb + insecure
	for _, file := range files {
		command += " --config " + keytext.ShellQuote(file)
	}
	return command
}

// insecureFlag returns the additional flags for commands that talk to these addresses, and a line that explains them;
// nothing if all addresses are on loopback.
func insecureFlag(addresses ...string) (flag, why string) {
	options := clerk.Options{Coordinators: addresses}
	if options.Validate() == nil {
		return "", ""
	}
	return " --insecure", "Other machines reach these addresses, and the connections are in plaintext: --insecure (or VIEWLINE_INSECURE=1) says that only trusted ones do.\n"
}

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
func (a *App) replicaCommand(verb string) *cobra.Command {
	var chosen nodeFlags
	command := &cobra.Command{
		Use: verb + " --config FILE", GroupID: "run", Short: "Run one replica of " + map[string]string{
			"coordinator": "the coordinator", "shardserver": "a shard",
		}[verb],
		Long: "Run one node in the foreground, from the node.toml that init wrote. " + nodeHelp,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := chosen.read(verb)
			if err != nil {
				return err
			}
			return a.runNode(cmd.Context(), &chosen, []string{chosen.config}, []*server.NodeConfig{config})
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
func (a *App) nodeCommand() *cobra.Command {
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
func (a *App) runNode(ctx context.Context, chosen *nodeFlags, files []string, configs []*server.NodeConfig) error {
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
		Logger: logger, Insecure: a.Insecure, Version: BuildVersion().Version, RefuseDamage: chosen.refuseDamage,
	}, chosen.drain)
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	// Perhaps another process runs other replicas of this address.
	if all, failed := server.FilesOfProcess(files[0]); failed == nil && len(all) > len(files) {
		insecure := ""
		if configs[0].TLS == nil {
			insecure, _ = insecureFlag(configs[0].Address())
		}
		return WithHint(err, "replicas with one address run in one process: stop the other one, then: "+runCommand(insecure, configs[0].Group, all...))
	}
	return err
}

func (f *nodeFlags) read(verb string) (*server.NodeConfig, error) {
	if f.config == "" {
		return nil, Usagef("--config is missing: the node.toml that `viewline init` wrote for this node")
	}
	config, err := server.ReadNodeConfig(f.config)
	if err != nil {
		return nil, err
	}
	if right := replicaVerb(config.Group); verb != right {
		return nil, Usagef("%s is the file of a node of another kind: use viewline %s", f.config, right)
	}
	if f.data != "" {
		config.Data = f.data
	}
	f.override(config)
	return config, f.readPeers(config)
}

// nodeFiles replaces each directory among the paths by the node files in it, which must be those of one process.
func (a *App) nodeFiles(paths []string) (files []string, err error) {
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			files = append(files, path)
			continue
		}
		switch processes, err := server.ProcessesIn(path); {
		case err != nil:
			return nil, err
		case len(processes) == 0:
			return nil, Usagef("there is no %s in %s or its subdirectories: viewline init makes them, and viewline start needs none", server.NodeFile, path)
		case len(processes) > 1:
			several := fmt.Errorf("%w: %s has the replicas of %d nodes", server.ErrConfig, path, len(processes))
			return nil, WithHint(several, "run each in a terminal or service of its own:\n"+strings.TrimRight(a.runCommands(processes), "\n"))
		default:
			files = append(files, processes[0].Files...)
		}
	}
	return files, nil
}

// readAll reads the files of command node.
func (f *nodeFlags) readAll() ([]*server.NodeConfig, error) {
	if len(f.configs) == 0 {
		return nil, Usagef("a directory or --config is missing: the node.toml that `viewline init` wrote for each replica of this node")
	}
	configs := make([]*server.NodeConfig, len(f.configs))
	for i, file := range f.configs {
		config, err := server.ReadNodeConfig(file)
		if err != nil {
			return nil, err
		}
		f.override(config)
		configs[i] = config
	}
	return configs, server.CheckTogether(f.configs, configs)
}

// override replaces the settings of the process by those of the flags.
func (f *nodeFlags) override(config *server.NodeConfig) {
	if f.listen != "" {
		config.Listen = f.listen
	}
	if f.admin != "" {
		config.Admin = f.admin
	}
}

// readPeers replaces the peers of the file by those of --peer.
func (f *nodeFlags) readPeers(config *server.NodeConfig) error {
	if len(f.peers) == 0 {
		return nil
	}
	config.Peers = nil
	for name, address := range f.peers {
		replica, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			return Usagef("--peer %s=%s: %q is not a replica", name, address, name)
		}
		config.Peers = append(config.Peers, server.Member{Replica: uint32(replica), Address: address})
	}
	slices.SortFunc(config.Peers, func(a, b server.Member) int { return cmp.Compare(a.Replica, b.Replica) })
	return config.Validate()
}

func (f *nodeFlags) logger(a *App) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
		return nil, Usagef("--log-level: %w", err)
	}
	options := &slog.HandlerOptions{Level: level}
	switch f.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(a.Err, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(a.Err, options)), nil
	default:
		return nil, Usagef("--log-format is %q, need text or json", f.logFormat)
	}
}
