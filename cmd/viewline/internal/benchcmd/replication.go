package benchcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/backends"
)

// replicationFlags are the flags of `viewline bench replication`.
type replicationFlags struct {
	backends.Options
	behindMiB int64
	timeout   time.Duration
	report    bool
	plots     string
	csv       bool
	wide      bool
	regions   string
}

func (a *app) benchReplicationCommand() *cobra.Command {
	var f replicationFlags
	command := &cobra.Command{
		Use: "replication", Short: "Compare the replication backends under identical conditions",
		Long: `Compare replication backends on a single group, with interleaved runs. Each replica is a separate
process on loopback with its own directory. All backends use the same state machine, transport,
timeouts and batching, and the load is generated in the primary's process. Each combination of
--scenario, --durability, --replicas, --value-bytes, --proposers and --backends is run --runs times.
The scenarios are:

  throughput  operations per second, latency, and the CPU time, fsyncs, messages and bytes per
              operation, summed over all replicas
  failover    time from kill -9 of a loaded primary to the next commit
  catchup     time and bytes that a replica needs to catch up after missing --behind-mib of writes,
              and the group's performance meanwhile

The tables show the ratio of each backend's runs to the first backend's: the geometric mean and, from 3
runs, its 95% confidence interval. vr/wal and raft/wal use the log of new clusters. vr and raft keep their
logs in bbolt, which needs two fsyncs per batch instead of one. Only equal kinds of log get a ratio. To
compare whole clusters with the default settings, run 'viewline bench backends'.

--regions delays the messages between replicas, with the file format of 'viewline bench'. The first
primary is in the primaries' region, or else is replica 1. The clients' region has no effect.

register is the leaderless quorum register, with its load at member 1. Its failover kills another
member, and reports the longest time between two acknowledgements. It has no catchup or memory mode.

Before the runs, the command traces when each backend syncs to disk (on Linux, through the kernel).
The exit code is 8 if a backend acknowledges a write before a majority has synced it or syncs in
memory mode, or if the replicas of a run diverge or lose an acknowledged write.`,
		Example: `  viewline bench replication --backends vr/wal,raft/wal --proposers 1,64
  viewline bench replication --backends vr/wal,raft/wal --scenario failover --kills 20
  viewline bench replication --backends vr,raft,register --scenario throughput,failover
  viewline bench replication --results runs.jsonl            # resumes after an interruption
  viewline bench replication --results runs.jsonl --report   # prints Markdown tables; runs nothing`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.Runs < 1 || f.Kills < 1 || f.Duration <= 0 || f.Warmup <= 0 || f.behindMiB < 1 || f.timeout <= 0 {
				return cli.Usagef("--runs, --kills, --duration, --warmup, --behind-mib and --view-change-timeout must be greater than 0")
			}
			f.BehindBytes = f.behindMiB << 20
			f.Terms.ViewChangeTimeout = f.timeout
			if f.report {
				return a.reportReplication(&f)
			}
			return a.benchReplication(cmd, &f)
		},
	}
	f.addTo(command)
	command.AddCommand(benchReplicaCommand(a))
	return command
}

func (f *replicationFlags) addTo(command *cobra.Command) {
	flags := command.Flags()
	flags.StringSliceVar(&f.Backends, "backends", []string{"vr", "raft"}, "backends to measure: vr/wal, raft/wal, vr, raft, register")
	flags.StringSliceVar(&f.Scenarios, "scenario", []string{backends.Throughput}, "scenarios to run: throughput, failover, catchup")
	flags.StringSliceVar(&f.Durabilities, "durability", []string{backends.Sync}, "durability modes: sync, memory")
	flags.IntSliceVar(&f.Replicas, "replicas", []int{3}, "group sizes: 3, 5 or 7")
	flags.IntSliceVar(&f.Proposers, "proposers", []int{1, 16, 64, 256}, "numbers of concurrent operations")
	flags.IntSliceVar(&f.ValueBytes, "value-bytes", []int{128}, "value sizes in bytes")
	flags.IntVar(&f.Runs, "runs", 6, "number of runs per backend")
	flags.IntVar(&f.Kills, "kills", 20, "number of failover runs per backend")
	flags.DurationVar(&f.Duration, "duration", 5*time.Second, "measured time of each run")
	flags.DurationVar(&f.Warmup, "warmup", time.Second, "time to run the load before measuring")
	flags.Int64Var(&f.behindMiB, "behind-mib", 256, "MiB to write while a replica is down")
	flags.DurationVar(&f.timeout, "view-change-timeout", 300*time.Millisecond, "replace a primary after it has been silent for one to two times this duration")
	flags.StringVar(&f.Results, "results", "", "append each run to this file as a line of JSON, and skip runs that it already has")
	flags.StringVar(&f.regions, "regions", "", "file with the regions of the replicas, and their round-trip times")
	flags.BoolVar(&f.wide, "wide", false, "show all parameters and figures")
	flags.BoolVar(&f.report, "report", false, "run nothing; print the tables of --results as Markdown")
	flags.StringVar(&f.plots, "plots", "", "with --report: write SVG plots to this directory")
	flags.BoolVar(&f.csv, "csv", false, "with --report: print CSV instead of Markdown")
	flags.StringVar(&f.Profiles, "profile", "", "write a CPU profile of every process to this directory")
	flags.StringVar(&f.Directory, "dir", "", "parent of the replicas' data directories (default: the temporary directory)")
	cli.CommandLineOnly(flags, "dir", "report")
	cli.Alias(flags, "runs", "repeats")
	cli.Alias(flags, "warmup", "warm-up")
}

// benchReplicaCommand runs one replica's process.
func benchReplicaCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "replica", Hidden: true, Short: "Run one replica of the replication benchmark", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return backends.Serve(a.In, a.Out) },
	}
}

func (a *app) benchReplication(cmd *cobra.Command, f *replicationFlags) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	if err := a.RefuseOverwrite("--results", f.Results, f.regions); err != nil {
		return err
	}
	if f.regions != "" {
		if f.Regions, err = parseFile(f.regions, parseReplicaRegions); err != nil {
			return cli.Usage(fmt.Errorf("--regions: %w", err))
		}
	}
	f.Command = []string{binary, "bench", "replication", "replica"}
	f.Progress = func(what string) { fmt.Fprintln(a.Err, what) }
	records, err := backends.Compare(cmd.Context(), f.Options)
	if len(records) > 0 {
		err = errors.Join(err, a.writeReplication(records, f.wide))
	}
	return cli.Interrupted(cmd.Context(), err, cli.HintCleanedUp)
}

// reportReplication prints a report of a results file.
func (a *app) reportReplication(f *replicationFlags) error {
	if f.Results == "" {
		return cli.Usagef("--report requires --results FILE")
	}
	records, err := backends.ReadResults(f.Results)
	if err != nil {
		return err
	}
	if a.Output == "json" {
		return a.writeReplication(records, f.wide)
	}
	report, err := backends.ReportOf(records)
	if err != nil {
		return err
	}
	for name, plot := range report.Plots {
		if f.plots == "" {
			break
		}
		path := filepath.Join(f.plots, name)
		if err := a.RefuseOverwrite("--plots", path, f.Results); err != nil {
			return err
		}
		if err := os.WriteFile(path, []byte(plot), 0o644); err != nil {
			return cli.Usage(err)
		}
	}
	text := report.Markdown
	if f.csv {
		text = report.CSV
	}
	_, err = fmt.Fprint(a.Out, text)
	return err
}

// parseReplicaRegions is bench.ParseRegions for a benchmark without clients, whose line is optional.
func parseReplicaRegions(r io.Reader) (*bench.Regions, error) {
	regions, err := bench.ParseRegions(r)
	if regions == nil || regions.Clients != "" || regions.Replicas[1] == "" {
		return regions, err
	}
	regions.Clients = regions.Replicas[1]
	return bench.ParseRegions(strings.NewReader(strings.ReplaceAll(regions.String(), ", ", "\n")))
}
