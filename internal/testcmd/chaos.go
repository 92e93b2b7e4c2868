package testcmd

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/chaos"
	"github.com/viewline/viewline/internal/cli"
)

func (a *app) chaosCommand() *cobra.Command {
	var options chaos.Options
	command := &cobra.Command{
		Use: "chaos", GroupID: "try", Short: "Hurt a cluster of processes under load in every way, and check every answer",
		Long: `Start a cluster of processes on free loopback ports (nine with 3 replicas a group), and hurt it while 16 clients (clerks)
move money:

  1. Processes. The primary of each shard in turn, that of the coordinator, and all of one shard are killed (kill -9; all of
     a shard by SIGTERM in async and memory, which do not survive the other). A primary gets SIGTERM. A shard's and the
     coordinator's primary are stopped (SIGSTOP) until others have replaced them, and go on.
  2. Links between replicas, over the groups in turn. Primaries are cut off, one way and both; groups are divided; links are
     slow, stand still, break, and alter bytes.
  3. Links of half the clients to a primary, of a shard to the coordinator, and between shards. They are cut, slow, break, or
     stand still until all of it arrives late.
  4. Members, by the commands of an operator. A replica of a shard, a primary and a replica of the coordinator are replaced by
     new ones; a replica whose disk is wiped comes back; a group grows by two and shrinks by any two. Meanwhile another
     replica, sometimes the primary or the new one, is killed, stopped or cut off. A replica that has left must serve nobody.

As root on Linux, each node has a network namespace of its own, and packets between them are dropped (--partitions
namespaces). Otherwise proxies discard what passes (proxy): then the links between two groups are left alone, and members
change once, at the end. Nothing of this is left when the command ends, however it ends.

With --shards 3 or more, all replicas of one shard are stopped for minutes while the same clients go on sending it a third
of their load (shard-away). Transactions of the other shards must keep 80 % of the rate that they have with all shards.

In the end every acknowledged transaction is compared with what is stored, and the replicas' states with each other; the
reads and writes of single objects must have been linearizable. Other clients scan, insert and delete, count and append, hold
leases that expire, and read the past: all that must have been strictly serializable. Those that watch must have been told every
change once and in order. The exit code is 0 only if all holds, and enough happened to prove anything.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			var err error
			if options.Binary, err = os.Executable(); err != nil {
				return err
			}
			options.Say = a.linePrinter(cli.Progress{})
			result, err := chaos.Run(cmd.Context(), options)
			if err != nil {
				return cli.Interrupted(cmd.Context(), err, cli.HintCleanedUp)
			}
			return a.writeChaos(result)
		},
	}
	flags := command.Flags()
	flags.IntVar(&options.Rounds, "rounds", 1, "how often to go through all faults")
	flags.DurationVar(&options.Duration, "duration", 0, "begin further rounds until this time is over")
	flags.IntVar(&options.Shards, "shards", 0, "how many; 0: 2, or 3 with --kinds shard-away")
	flags.DurationVar(&options.Away, "away", 2*time.Minute, "how long shard-away keeps a shard away, each of two times")
	flags.IntVar(&options.Replicas, "replicas", 3, "of each group")
	flags.StringVar(&options.Backend, "backend", cluster.BackendVR, "what replicates the groups: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&options.Witness, "witness", false, "one replica of each group is a witness, without a state")
	flags.StringVar(&options.Durability, "durability", "sync", "sync, async or memory")
	flags.StringVar(&options.Log, "log", "", "how the replicas keep their logs: wal (the default) or bbolt; raft has only bbolt")
	flags.StringVar(&options.Placement, "placement", cluster.PlacementHash, "how the cluster places objects on its shards: hash or range")
	flags.StringVar(&options.Partitions, "partitions", chaos.PartitionsNamespaces, "namespaces, proxy or off")
	flags.StringSliceVar(&options.Kinds, "kinds", nil, "only these kinds of faults: "+strings.Join(chaos.Kinds(), ", ")+
		"; clerks, coordinator, shards: all of that family")
	flags.IntVar(&options.Clerks, "clerks", 16, "how many clerks move money")
	flags.IntVar(&options.Accounts, "accounts", 1000, "between how many accounts")
	flags.Uint64Var(&options.Seed, "seed", 1, "draws the transfers")
	return command
}

func (a *app) writeChaos(result chaos.Result) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	rows := make([][]any, len(result.Faults))
	for i, fault := range result.Faults {
		rows[i] = []any{fault.Name, fault.NextCommit.Round(time.Millisecond), fault.Commits}
	}
	fmt.Fprintln(a.Out)
	if err := a.WriteTable([]string{"fault", "next commit after", "commits until the next fault"}, rows); err != nil {
		return err
	}
	fmt.Fprintln(a.Out)
	for _, fault := range result.Faults {
		if fault.Kept > 0 {
			fmt.Fprintf(a.Out, "%s: the other shards kept %.0f %% of their rate (at least 80 %%)\n", fault.Name, 100*fault.Kept)
		}
	}
	if result.Median > 0 {
		fmt.Fprintf(a.Out, "median time to the next commit: %d ms (aim: under 700 ms)\n", result.Median.Milliseconds())
	}
	audit := result.Audit
	_, err := fmt.Fprintf(a.Out, `%d commits, %d conflicts, %d snapshot reads checked for staleness, in %.0f s
%d transfers acknowledged and there, %d aborted and not there; of those whose outcome was unknown %d are there and %d not
%d in %d accounts, to the last unit; all replicas of each group have the same state
%d writes and %d reads of single objects are linearizable; %d writes had an unknown outcome at first
%d updates and %d snapshots of all kinds, with %d scans, are strictly serializable (placement: %s)
%d watchers were told %d changes, each once and in order; %d of these are objects that had expired
faults: %s (partitions: %s)
`, result.Commits, result.Conflicts, result.Gets, result.Took.Seconds(),
		audit.Committed, audit.Aborted, audit.UnknownCommitted, audit.UnknownAborted, audit.Total, audit.Accounts,
		result.Registers.Puts, result.Registers.Gets, result.Registers.Unknown,
		result.Variety.Updates, result.Variety.Views, result.Variety.Scans, result.Placement,
		result.Variety.Watchers, result.Variety.Changes, result.Variety.Expired, formatFaultCounts(result), result.Partitions)
	return err
}

// formatFaultCounts lists the numbers of faults by kind.
func formatFaultCounts(result chaos.Result) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(result.Kinds)) {
		parts = append(parts, fmt.Sprintf("%d %s", result.Kinds[kind], kind))
	}
	return strings.Join(parts, ", ")
}
