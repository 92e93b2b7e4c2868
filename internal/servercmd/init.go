package servercmd

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/provision"
)

func (a *app) initCommand() *cobra.Command {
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
					return cli.Usagef("a new replica has the backend of its group: leave --backend out")
				}
				return a.join(cmd.Context(), &newcomer, arguments)
			}
			if len(arguments) != 1 {
				return cli.Usagef("wrong number of arguments, %d; usage: %s", len(arguments), cmd.UseLine())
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

func (a *app) initialise(file, backend string, secured, forRestore bool) error {
	layout, err := config.ReadLayout(file)
	if err != nil {
		return err
	}
	if backend != "" {
		layout.Backend = strings.ToLower(backend)
	}
	layout.TLS, layout.ForRestore = secured, forRestore
	done, err := provision.Initialise(layout)
	if err != nil {
		return err
	}
	return a.writeInitialised(layout, done)
}

func (a *app) writeInitialised(layout *config.Layout, done *provision.Initialised) error {
	if a.Output == "json" {
		return a.WriteJSON(a.initialisedJSON(layout, done))
	}
	said := "cluster %s is set up in %s; start its nodes, each in a terminal or service of its own:\n"
	if !done.Changed {
		said = "cluster %s was set up in %s before; nothing is changed. Its nodes:\n"
	}
	text := cli.PlacementOfLayout(layout).Text(a.KeyFormat) + fmt.Sprintf(said, done.Cluster, layout.Directory)
	if layout.ForRestore && !done.Changed {
		text = "A cluster that exists does not become one for a restore. For a new one, write another directory into the file.\n" + text
	}
	var addresses []string
	for _, group := range layout.Groups() {
		for _, member := range group.Members {
			addresses = append(addresses, member.Address)
		}
	}
	processes, err := config.Processes(done.Nodes...)
	if err != nil {
		return err
	}
	secured := slices.ContainsFunc(processes, func(p *config.Process) bool { return p.Configs[0].TLS != nil })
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
	if !slices.Equal(coordinators, cli.DefaultCoordinators()) {
		text += fmt.Sprintf("  export VIEWLINE_COORDINATORS=%s\n", strings.Join(coordinators, ","))
	}
	if secured {
		identity, err := filepath.Abs(filepath.Join(layout.Directory, "users", config.FirstUser))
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

func (a *app) initialisedJSON(layout *config.Layout, done *provision.Initialised) map[string]any {
	said := map[string]any{"cluster": done.Cluster, "changed": done.Changed, "nodes": done.Nodes, "missing": done.Missing}
	if len(done.Ignored) > 0 {
		said["ignored"] = done.Ignored
	}
	if done.TLS != nil {
		said["tls"] = done.TLS
	}
	if by := cli.PlacementOfLayout(layout); by.Text(a.KeyFormat) != "" {
		said["placement"] = by.JSON(a.KeyFormat)
	}
	return said
}

// certificateAdvice says what to do with the certificates of a cluster.
func certificateAdvice(done *provision.Initialised, secured bool) string {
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

const initTLSHelp = `
With --tls it makes certificates too: an authority, one for each node, and one for a first user, admin, who may do everything.
Then all connections are encrypted, and only who has a certificate of the cluster gets in.
`

// isNodeDirectory reports whether a directory has the certificate of a node at an address.
func isNodeDirectory(directory, address string) bool {
	found, err := certs.Read(directory)
	return err == nil && found.For(address)
}

const initJoinHelp = `
With --join it sets up one more node of a running cluster: a new replica of a group, which is a shard's number or
coordinator. It asks the cluster (--coordinators) for all that the node has to know, its settings too, and makes one directory, on the machine
where it runs. Then start the node: it copies the data, and is no member until viewline member add or replace.

  viewline init --join 2 --address 10.0.0.9:7101

The address may be that of a node with replicas of other groups, which then runs the new one too.

--replica N is for a member whose disk was lost or replaced: it comes back under its own number, as a later incarnation,
once viewline member replace lets it in. Without --replica the new replica gets the next number that was never used. To set
up two before either is a member, give the second one its number.

Where connections are encrypted, the new node needs a certificate too: --authority DIRECTORY makes it, or --identity is a directory
that has it (viewline cert node).`

// joinFlags are the flags of init for a new replica.
type joinFlags struct {
	group, address, directory, authority string
	replica                              uint32
	witness                              bool
	forRestore                           bool // of a new cluster, not of a new replica
}

func (f *joinFlags) add(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.group, "join", "", "set up a new replica of this group: a shard's number, or coordinator (VIEWLINE_JOIN)")
	flags.StringVar(&f.address, "address", "", "where the new replica listens and is reached, HOST:PORT (VIEWLINE_ADDRESS)")
	flags.StringVar(&f.authority, "authority", "", "the directory of the cluster's authority, which makes the new node's certificate (VIEWLINE_AUTHORITY)")
	flags.Uint32Var(&f.replica, "replica", 0, "its number: a new one, or that of a member which has lost its data; 0: the next (VIEWLINE_REPLICA)")
	flags.BoolVar(&f.witness, "witness", false, "the new replica keeps the log, and has no state (VIEWLINE_WITNESS)")
	flags.BoolVar(&f.forRestore, "for-restore", false, "the new cluster serves nobody until viewline restore has ended (VIEWLINE_FOR_RESTORE)")
	flags.StringVar(&f.directory, "directory", "", "the new replica's directory; default: the node's name, here (VIEWLINE_DIRECTORY)")
}

// requested reports whether a new replica is wanted. The variable for the authority is one of other commands too.
func (f *joinFlags) requested() bool {
	return *f != joinFlags{forRestore: f.forRestore, authority: f.authority}
}

func (a *app) join(ctx context.Context, chosen *joinFlags, arguments []string) (err error) {
	if chosen.group == "" || chosen.address == "" || len(arguments) > 0 {
		return cli.Usagef("a new replica needs --join GROUP and --address HOST:PORT, and no file")
	}
	if chosen.forRestore {
		return cli.Usagef("--for-restore is for a new cluster, and --join for one that serves")
	}
	group, err := cli.ParseGroup(chosen.group)
	if err != nil {
		return err
	}
	defer func() { err = cli.Interrupted(ctx, err, "run it again: it goes on where it was") }()
	limited, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(limited)
	if err != nil {
		return err
	}
	own := ""
	if isNodeDirectory(a.Identity, chosen.address) {
		own = a.Identity
	}
	if a.Identity != "" && own == "" && chosen.authority == "" {
		return cli.Usagef("the new node needs a certificate of its own: give --authority DIRECTORY, or as --identity a directory with the certificate of node %s", chosen.address)
	}
	done, err := provision.Join(limited, provision.JoinOptions{
		Dial: a.DialOptions, Identity: own, Authority: chosen.authority,
		Groups: groups, Group: group, Replica: chosen.replica, Address: chosen.address, Witness: chosen.witness, Directory: chosen.directory,
	})
	if err != nil {
		return err
	}
	return a.writeJoined(done)
}

func (a *app) writeJoined(done *provision.Joined) error {
	if a.Output == "json" {
		return a.WriteJSON(done)
	}
	name := config.NodeName(done.Group, done.Replica)
	said := fmt.Sprintf("%s of cluster %s is set up; start it, in a terminal or service of its own:\n", name, done.Cluster)
	if !done.Changed {
		said = fmt.Sprintf("%s of cluster %s was set up before; nothing is changed. Its node:\n", name, done.Cluster)
	}
	insecure, why := "", ""
	if a.Identity == "" {
		insecure, why = insecureFlag(done.Address)
	}
	files, err := config.FilesOfProcess(done.Node) // also those of new replicas, which are not members yet
	if err != nil {
		return err
	}
	command := runCommand(insecure, done.Group, files...)
	if done.Changed && (done.Shares || len(files) > 1) {
		said = fmt.Sprintf("%s of cluster %s is set up. It runs in one process with the other replicas at %s: stop that if it runs, and start it with all of them:\n",
			name, done.Cluster, done.Address)
	}
	if done.Shares && len(files) == 1 { // the others' files are elsewhere
		command = "viewline node" + insecure + " --config " + done.Node + " --config FILE ..."
	}
	said += "  " + command + "\n"
	switch group := groupArgument(done.Group); {
	case done.Member:
		said += "It is a member already.\n"
	case done.Returns:
		said += fmt.Sprintf("Then let it in:\n  viewline member replace%s --group %s %d %s\n", insecure, group, done.Replica, done.Address)
	default:
		said += fmt.Sprintf("Then let it in:\n  viewline member add%s --group %s %s\n", insecure, group, done.Address)
		said += fmt.Sprintf("or, in the place of replica N:\n  viewline member replace%s --group %s N %s\n", insecure, group, done.Address)
	}
	for note := range strings.Lines(done.Note) {
		why += "Note: " + strings.TrimSpace(note) + ".\n"
	}
	_, err = fmt.Fprint(a.Out, a.WithProgramName(said+why))
	return err
}

// groupArgument returns the name of a group on the command line.
func groupArgument(group uint32) string {
	if group == config.CoordinatorGroup {
		return "coordinator"
	}
	return strconv.FormatUint(uint64(group), 10)
}

const initPlacementHelp = `placement = "range" with splits = ["g", "n"] puts the names below g on the first shard, those from g on the second, and those
from n on the third. [[pin]] with oid and shard puts a single object on a shard. Neither can be changed later.

`
