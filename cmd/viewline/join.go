package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/server"
)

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

func (a *App) join(ctx context.Context, chosen *joinFlags, arguments []string) (err error) {
	if chosen.group == "" || chosen.address == "" || len(arguments) > 0 {
		return Usagef("a new replica needs --join GROUP and --address HOST:PORT, and no file")
	}
	if chosen.forRestore {
		return Usagef("--for-restore is for a new cluster, and --join for one that serves")
	}
	group, err := ParseGroup(chosen.group)
	if err != nil {
		return err
	}
	defer func() { err = Interrupted(ctx, err, "run it again: it goes on where it was") }()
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
		return Usagef("the new node needs a certificate of its own: give --authority DIRECTORY, or as --identity a directory with the certificate of node %s", chosen.address)
	}
	done, err := server.Join(limited, server.JoinOptions{
		Dial: a.DialOptions, Identity: own, Authority: chosen.authority,
		Groups: groups, Group: group, Replica: chosen.replica, Address: chosen.address, Witness: chosen.witness, Directory: chosen.directory,
	})
	if err != nil {
		return err
	}
	return a.writeJoined(done)
}

func (a *App) writeJoined(done *server.Joined) error {
	if a.Output == "json" {
		return a.WriteJSON(done)
	}
	name := server.NodeName(done.Group, done.Replica)
	said := fmt.Sprintf("%s of cluster %s is set up; start it, in a terminal or service of its own:\n", name, done.Cluster)
	if !done.Changed {
		said = fmt.Sprintf("%s of cluster %s was set up before; nothing is changed. Its node:\n", name, done.Cluster)
	}
	insecure, why := "", ""
	if a.Identity == "" {
		insecure, why = insecureFlag(done.Address)
	}
	files, err := server.FilesOfProcess(done.Node) // also those of new replicas, which are not members yet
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

// replicaVerb returns the command that runs a node of a group.
func replicaVerb(group uint32) string {
	if group == server.CoordinatorGroup {
		return "coordinator"
	}
	return "shardserver"
}

// groupArgument returns the name of a group on the command line.
func groupArgument(group uint32) string {
	if group == server.CoordinatorGroup {
		return "coordinator"
	}
	return strconv.FormatUint(uint64(group), 10)
}

// ParseGroup parses such a name.
func ParseGroup(text string) (uint32, error) {
	if text == "coordinator" {
		return server.CoordinatorGroup, nil
	}
	number, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0, Usagef("the group is %q, need a shard's number or coordinator", text)
	}
	return uint32(number), nil
}
