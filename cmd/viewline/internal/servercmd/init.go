package servercmd

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
)

func (a *app) initCommand() *cobra.Command {
	var joining joinFlags
	var backend string
	var useTLS bool
	command := &cobra.Command{
		Use: "init CLUSTER.toml | --join GROUP", Short: "Create the directories of a new cluster, or of a node that joins one",
		Long: `Create a new cluster: generate its ID and, for each replica, a directory with its configuration
(node.toml) and an empty data directory. The command is idempotent. CLUSTER.toml lists the replicas.
Replicas of different groups may share an address, and then run in one process:

  directory = "viewline-data"      # parent of the replicas' directories (default)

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

  [timeouts]                       # defaults; raise them for high-latency networks
  heartbeat = "50ms"               # heartbeat interval of an idle primary
  view_change = "300ms"            # a primary that is silent for 1 to 2 times this is replaced

[timeouts] and these top-level settings can be changed later in each node.toml, and take effect when
that node restarts:

  sessions_max = 4096              # maximum number of clients per node
  memory = "2GiB"                  # memory limit of each shard
  history = "auto"                 # retention of old versions: auto, or 15s to 24h

witness = true makes a replica store only the log, without the state. A group can have at most one
witness, alongside one to three full replicas.

` + initPlacementHelp + `A top-level backend = "raft", or --backend raft, replicates every group with hashicorp/raft instead
of Viewstamped Replication (vr). backend in a [[shard]] applies to that shard, and
coordinator_backend to the coordinator. A group's backend cannot be changed later. Raft supports
sync and memory durability; it does not support witnesses or viewline force.
` + initTLSHelp + initJoinHelp,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			if joining.requested() {
				if backend != "" {
					return cli.Usagef("--backend cannot be used with --join: a new replica uses the backend of its group")
				}
				return a.join(cmd.Context(), &joining, arguments)
			}
			if len(arguments) != 1 {
				return cli.Usagef("wrong number of arguments (%d); usage: %s", len(arguments), cmd.UseLine())
			}
			return a.initialise(arguments[0], backend, useTLS, joining.forRestore)
		},
	}
	joining.add(command)
	command.Flags().BoolVar(&useTLS, "tls", false, "create certificates for the nodes and a first user, and encrypt all connections (VIEWLINE_TLS)")
	command.Flags().StringVar(&backend, "backend", "", "replication backend, vr or raft, of the groups that do not set their own "+
		"(default: the file's backend) (VIEWLINE_BACKEND)")
	return command
}

func (a *app) initialise(file, backend string, useTLS, forRestore bool) error {
	layout, err := config.ReadLayout(file)
	if err != nil {
		return err
	}
	if backend != "" {
		layout.Backend = strings.ToLower(backend)
	}
	layout.TLS, layout.ForRestore = useTLS, forRestore
	result, err := provision.Initialise(layout)
	if err != nil {
		return err
	}
	return a.writeInitialised(layout, result)
}

func (a *app) writeInitialised(layout *config.Layout, result *provision.InitResult) error {
	if a.Output == "json" {
		return a.WriteJSON(a.initialisedJSON(layout, result))
	}
	message := "created cluster %s in %s; start each node in its own terminal or service:\n"
	if !result.Changed {
		message = "cluster %s already exists in %s; nothing was changed. Its nodes:\n"
	}
	text := cli.PlacementOfLayout(layout).Text(a.KeyFormat) + fmt.Sprintf(message, result.Cluster, layout.Directory)
	if layout.ForRestore && !result.Changed {
		text = "--for-restore has no effect on an existing cluster. To create a new one, set another directory in the file.\n" + text
	}
	var addresses []string
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			addresses = append(addresses, member.Address)
		}
	}
	processes, err := config.Processes(result.Nodes...)
	if err != nil {
		return err
	}
	useTLS := slices.ContainsFunc(processes, func(p *config.Process) bool { return p.Configs[0].TLS != nil })
	insecure, notes := "", ""
	if !useTLS {
		insecure, notes = insecureFlag(addresses...)
	}
	text += a.runCommands(processes)
	for _, edit := range result.Ignored {
		text += "Ignored: " + edit + ".\n"
	}
	if !result.Changed {
		text += a.WithProgramName(fmt.Sprintf("If the membership has changed since, viewline member list%s shows the current members. "+
			"Omit the --config of a removed replica, and delete its directory.\n", insecure))
	}
	if len(result.Missing) > 0 {
		text += fmt.Sprintf("Missing: %s. That is expected for a removed member; a member that has lost its data rejoins with: viewline init --join GROUP --replica N\n",
			strings.Join(result.Missing, ", "))
	}
	var coordinators []string
	for _, member := range layout.Coordinator {
		coordinators = append(coordinators, member.Address)
	}
	text += "Then, in another terminal:\n"
	if !slices.Equal(coordinators, cli.DefaultCoordinators()) {
		text += fmt.Sprintf("  export VIEWLINE_COORDINATORS=%s\n", strings.Join(coordinators, ","))
	}
	if useTLS {
		identity, err := filepath.Abs(filepath.Join(layout.Directory, "users", config.FirstUser))
		if err != nil {
			return err
		}
		text += "  export VIEWLINE_IDENTITY=" + keytext.ShellQuote(identity) + "\n"
	}
	text += a.WithProgramName("  viewline status") + insecure + "\n"
	if layout.ForRestore && result.Changed {
		text += a.WithProgramName("  viewline restore LOCATION") + insecure + "      # the nodes reject other clients until this completes\n"
	}
	text += notes + certificateAdvice(result, useTLS)
	_, err = fmt.Fprint(a.Out, text)
	return err
}

func (a *app) initialisedJSON(layout *config.Layout, result *provision.InitResult) map[string]any {
	fields := map[string]any{"cluster": result.Cluster, "changed": result.Changed, "nodes": result.Nodes, "missing": result.Missing}
	if len(result.Ignored) > 0 {
		fields["ignored"] = result.Ignored
	}
	if result.TLS != nil {
		fields["tls"] = result.TLS
	}
	if placement := cli.PlacementOfLayout(layout); placement.Text(a.KeyFormat) != "" {
		fields["placement"] = placement.JSON(a.KeyFormat)
	}
	return fields
}

// certificateAdvice tells the operator what to do with the certificates that init created.
func certificateAdvice(result *provision.InitResult, useTLS bool) string {
	created := result.TLS
	switch {
	case created == nil:
		return ""
	case !useTLS: // repeated until the nodes use the certificates
		return fmt.Sprintf("The certificates are in %s and %s, but the node.toml files do not use them yet. To enable TLS on the running cluster, see docs/operate/SECURITY.md.\n",
			created.Nodes, filepath.Dir(created.User))
	case !created.Changed:
		return ""
	}
	return fmt.Sprintf("Each node needs its replicas' directories and, next to them, its identity directory from %s. Anyone with the CA key in %s can impersonate any node or user:\n"+
		"move that directory to a safe place off this machine. It is needed only to issue certificates (viewline cert).\n", created.Nodes, created.Authority)
}

const initTLSHelp = `
--tls also creates a CA, a certificate for each node, and one for the user admin, who has full
access. All connections are then encrypted and authenticated with the cluster's certificates.
`

// isNodeDirectory reports whether an identity directory has a node certificate for an address.
func isNodeDirectory(directory, address string) bool {
	found, err := certs.Read(directory)
	return err == nil && found.HasAddress(address)
}

const initJoinHelp = `
--join creates a new replica for a group (a shard number or "coordinator") of a running cluster. Run
it on the new machine: it fetches the configuration and settings from the cluster (--coordinators),
and creates one directory. Then start the node. It catches up as a learner, and becomes a member
with viewline member add or viewline member replace.

  viewline init --join 2 --address 10.0.0.9:7101

The address may be that of a node with replicas of other groups, which then also runs the new one.

--replica N is for a member whose disk was lost or replaced: it rejoins under its own number, as a
new incarnation, with viewline member replace. Without --replica, the new replica gets the next
unused number. To create two replicas before either is a member, pass a number for the second.

In a cluster with TLS, the new node needs a certificate: --authority DIRECTORY issues one, or
--identity names a directory that already has it (see viewline cert node).`

// joinFlags are the flags of `viewline init --join`.
type joinFlags struct {
	group, address, directory, authority string
	replica                              uint32
	witness                              bool
	forRestore                           bool // applies to a new cluster, not to --join
}

func (f *joinFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.group, "join", "", "create a new replica of this group: a shard number or \"coordinator\"")
	cli.CommandLineOnly(flags, "join")
	flags.StringVar(&f.address, "address", "", "HOST:PORT of the new replica (VIEWLINE_ADDRESS)")
	flags.StringVar(&f.authority, "authority", "", "directory of the CA that issues the new node's certificate (VIEWLINE_AUTHORITY)")
	flags.Uint32Var(&f.replica, "replica", 0, "number of the new replica: an unused one, or that of a member that has lost its data; 0 picks the next (VIEWLINE_REPLICA)")
	flags.BoolVar(&f.witness, "witness", false, "make the new replica a witness, which stores only the log (VIEWLINE_WITNESS)")
	flags.BoolVar(&f.forRestore, "for-restore", false, "create a cluster that rejects clients until viewline restore completes (VIEWLINE_FOR_RESTORE)")
	flags.StringVar(&f.directory, "directory", "", "directory of the new replica (default: the node's name, in the current directory) (VIEWLINE_DIRECTORY)")
}

// requested reports whether any flag asks for a new replica. --authority does not count, because VIEWLINE_AUTHORITY may
// be set for other commands.
func (f *joinFlags) requested() bool {
	return *f != joinFlags{forRestore: f.forRestore, authority: f.authority}
}

func (a *app) join(ctx context.Context, f *joinFlags, arguments []string) (err error) {
	if f.group == "" || f.address == "" || len(arguments) > 0 {
		return cli.Usagef("a new replica requires --join GROUP and --address HOST:PORT, and takes no cluster file")
	}
	if f.forRestore {
		return cli.Usagef("--for-restore cannot be used with --join: it applies only to a new cluster")
	}
	group, err := cli.ParseGroup(f.group)
	if err != nil {
		return err
	}
	defer func() { err = cli.Interrupted(ctx, err, "rerun the command to resume") }()
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(bounded)
	if err != nil {
		return err
	}
	nodeIdentity := ""
	if isNodeDirectory(a.Identity, f.address) {
		nodeIdentity = a.Identity
	}
	if a.Identity != "" && nodeIdentity == "" && f.authority == "" {
		return cli.Usagef("the new node needs its own certificate: pass --authority DIRECTORY, or --identity with the certificate of node %s", f.address)
	}
	result, err := provision.Join(bounded, provision.JoinOptions{
		Dial: a.DialOptions, Identity: nodeIdentity, Authority: f.authority,
		Groups: groups, Group: group, Replica: f.replica, Address: f.address, Witness: f.witness, Directory: f.directory,
	})
	if err != nil {
		return err
	}
	return a.writeJoined(result)
}

func (a *app) writeJoined(result *provision.JoinResult) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	name := config.NodeName(result.Group, result.Replica)
	message := fmt.Sprintf("created %s of cluster %s; start it in its own terminal or service:\n", name, result.Cluster)
	if !result.Changed {
		message = fmt.Sprintf("%s of cluster %s already exists; nothing was changed. Its node:\n", name, result.Cluster)
	}
	insecure, notes := "", ""
	if a.Identity == "" {
		insecure, notes = insecureFlag(result.Address)
	}
	files, err := config.FilesOfProcess(result.Node) // includes new replicas that are not members yet
	if err != nil {
		return err
	}
	command := runCommand(insecure, files...)
	if result.Changed && (result.Shares || len(files) > 1) {
		message = fmt.Sprintf("created %s of cluster %s. It shares a process with the other replicas at %s: stop that process if it is running, and start it with all of them:\n",
			name, result.Cluster, result.Address)
	}
	if result.Shares && len(files) == 1 { // the other replicas' files are in another directory
		command = "viewline node" + insecure + " --config " + result.Node + " --config FILE ..."
	}
	message += "  " + command + "\n"
	switch group := groupname.Argument(result.Group); {
	case result.Member:
		message += "It is already a member.\n"
	case result.Returns:
		message += fmt.Sprintf("Then make it a member:\n  viewline member replace%s --group %s %d %s\n", insecure, group, result.Replica, result.Address)
	default:
		message += fmt.Sprintf("Then make it a member:\n  viewline member add%s --group %s %s\n", insecure, group, result.Address)
		message += fmt.Sprintf("or, to replace replica N:\n  viewline member replace%s --group %s N %s\n", insecure, group, result.Address)
	}
	for note := range strings.Lines(result.Note) {
		notes += "Note: " + strings.TrimSpace(note) + ".\n"
	}
	_, err = fmt.Fprint(a.Out, a.WithProgramName(message+notes))
	return err
}

const initPlacementHelp = `placement = "range" with splits = ["g", "n"] puts the keys below g on the first shard, those from g
on the second, and those from n on the third. placement = "hashtag" keeps keys with the same {tag}
on one shard. [[pin]] with oid and shard pins one key to a shard. None of these can be changed later.

`
