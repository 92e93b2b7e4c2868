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
	"github.com/viewline/viewline/cmd/viewline/internal/chaos"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

const chaosHelp = `Start a cluster of processes on free loopback ports (nine with 3 replicas per group), and inject
faults while 16 clients transfer money between accounts:

  1. Process faults. The primary of each shard, the coordinator's primary, and all replicas of one
     shard are killed with SIGKILL. With async or memory durability, which do not survive that, the
     whole shard gets SIGTERM instead. A primary gets SIGTERM. A shard's primary and the
     coordinator's primary are paused with SIGSTOP until they are replaced, and then resumed.
  2. Network faults between replicas, one group at a time. Primaries are isolated in one or both
     directions, groups are partitioned, and links are delayed, stalled, reset or corrupted.
  3. Network faults between half of the clients and a primary, between a shard and the coordinator,
     and between shards. Links are cut, delayed, reset, or stalled so that all data arrives late.
  4. Membership changes through the operator commands. A shard replica, a primary and a coordinator
     replica are replaced; a replica rejoins with a wiped disk; a group gains two replicas and loses
     any two. Meanwhile another replica, sometimes the primary or the new one, is killed, paused or
     isolated. A removed replica must not serve any request.

As root on Linux, each node gets its own network namespace, and partitions drop packets
(--partitions namespaces). Otherwise proxies discard the traffic (--partitions proxy); links between
groups are then not faulted, and membership changes once, at the end. Namespaces and proxies are
removed however the command ends.

For --kinds: kill, end and stop send SIGKILL, SIGTERM and SIGSTOP to a primary. The JSON output gives
the kind of every injected fault next to its description.

With --shards 3 or more, all replicas of one shard are stopped for minutes while the clients keep
sending it a third of their load (shard-away). Transactions on the other shards must keep 80% of
their normal throughput.

With --moves, random slots move between the shards all the time, except during shard-away. Every
move must finish once the faults are healed.

With --spill, each shard has 64 MiB of memory and 80 MiB of additional data, so it keeps its keys on
disk.

With --joined, three to five nodes run viewline start --join with a join token instead. Each round
takes these steps in random order: nodes join, are drained, lost, wiped, cloned and moved to a new
address; the cluster is upgraded; shards are added, moved and removed; and a node is killed, paused
or partitioned, or its disk fills up or fails. Such faults also strike during the commands. Any
majority must serve, a clone must exit, no group may lose a copy, status and /readyz must agree,
and every command must reach its goal. --seed fixes the steps, and a failure prints them.
Partitions and full disks need root on Linux.

With --joined, parts also fall sick while their nodes keep running (--kinds sick). A node's writes,
fsyncs, reads or all of them hang, take 500 ms or fail; one link fails in one or both directions; a
joining node's name lookups are slow. Clients, which run as an ordinary user, must keep committing,
status must name the cause, and the cluster must recover without a command. These faults need root
on Linux. Sick disks also need strace, and sick reads need --spill.

At the end, every acknowledged transaction is compared with the stored data, and the replicas'
states are compared with each other. Single-key reads and writes must be linearizable. A mixed
workload of scans, inserts, deletes, counters, appends, expiring leases and historical reads must be
strictly serializable. Watchers must receive every change exactly once and in order. The exit code
is 0 only if all checks pass and enough operations committed for the result to be meaningful.`

func (a *app) chaosCommand() *cobra.Command {
	var options chaos.Options
	command := &cobra.Command{
		Use: "chaos", Short: "Inject faults into a local cluster under load, and verify every result",
		Long: chaosHelp,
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
	flags.IntVar(&options.Rounds, "rounds", 1, "number of passes through all faults")
	flags.DurationVar(&options.Duration, "duration", 0, "keep starting rounds until this much time has passed")
	flags.IntVar(&options.Shards, "shards", 0, "number of shards (0: 2, or 3 with --kinds shard-away)")
	flags.DurationVar(&options.Away, "away", 2*time.Minute, "length of each of the two outages of shard-away")
	flags.IntVar(&options.Replicas, "replicas", 3, "number of replicas per group")
	flags.StringVar(&options.Backend, "backend", cluster.BackendVR, "replication backend: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&options.Witness, "witness", false, "make one replica of each group a witness, which stores only the log")
	flags.StringVar(&options.Durability, "durability", "sync", "durability mode: sync, async or memory")
	flags.StringVar(&options.Log, "log", "", "log store: wal or bbolt (default: wal)")
	flags.StringVar(&options.Placement, "placement", cluster.PlacementHash, "key placement: hash or range")
	flags.BoolVar(&options.Spill, "spill", false, "give the shards more data than memory")
	flags.BoolVar(&options.Moves, "moves", false, "keep moving slots between the shards during the faults")
	flags.BoolVar(&options.Joined, "joined", false, "run joined nodes, and mix the faults with an operator's commands")
	flags.StringVar(&options.Partitions, "partitions", chaos.PartitionsNamespaces, "how to partition the network: namespaces, proxy or off")
	flags.StringSliceVar(&options.Kinds, "kinds", nil, "inject only these kinds of faults: "+strings.Join(chaos.Kinds(), ", ")+
		"; or a whole family: clerks, coordinator, shards; with --joined: "+strings.Join(chaos.JoinedKinds(), ", "))
	flags.IntVar(&options.Clerks, "clerks", 16, "number of clients that transfer money")
	flags.IntVar(&options.Accounts, "accounts", 1000, "number of accounts")
	flags.Uint64Var(&options.Seed, "seed", 1, "random seed of the transfers, and of the steps of --joined")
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
			fmt.Fprintf(a.Out, "%s: the other shards kept %.0f%% of their throughput (required: 80%%)\n", fault.Name, 100*fault.Kept)
		}
	}
	if result.Median > 0 {
		fmt.Fprintf(a.Out, "median time to the next commit: %d ms (target: under 700 ms)\n", result.Median.Milliseconds())
	}
	if result.Moves > 0 {
		fmt.Fprintf(a.Out, "%d moves of slots finished\n", result.Moves)
	}
	audit := result.Audit
	_, err := fmt.Fprintf(a.Out, `%d commits, %d conflicts, %d snapshot reads checked for staleness, in %.0f s
%d acknowledged transfers are stored, %d aborted transfers are not; unknown outcomes: %d committed, %d aborted
the balances add up to %d in %d accounts; the replicas of each group have identical state
%d writes and %d reads of single keys are linearizable; %d writes initially had an unknown outcome
%d updates and %d snapshots of the mixed workload, with %d scans, are strictly serializable (placement: %s)
%d runs saw one state, whether or not they committed; for %d, it had a write that was lost afterwards
%d watchers received %d changes exactly once and in order, including %d expirations
faults: %s (partitions: %s)
`, result.Commits, result.Conflicts, result.Gets, result.Took.Seconds(),
		audit.Committed, audit.Aborted, audit.UnknownCommitted, audit.UnknownAborted, audit.Total, audit.Accounts,
		result.Registers.Puts, result.Registers.Gets, result.Registers.Unknown,
		result.Mixed.Updates, result.Mixed.Views, result.Mixed.Scans, result.Placement,
		result.Mixed.Runs, result.Mixed.SawLost,
		result.Mixed.Watchers, result.Mixed.Changes, result.Mixed.Expired, formatFaultCounts(result), result.Partitions)
	return err
}

// formatFaultCounts lists the number of faults of each kind.
func formatFaultCounts(result chaos.Result) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(result.Kinds)) {
		parts = append(parts, fmt.Sprintf("%d %s", result.Kinds[kind], kind))
	}
	return strings.Join(parts, ", ")
}
