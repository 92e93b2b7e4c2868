package benchcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench/backends"
	"github.com/viewline/viewline/internal/cli"
)

// replicationFlags are the flags of `viewline bench replication`.
type replicationFlags struct {
	backends.Options
	behindMiB int64
	timeout   time.Duration
	report    bool
	plots     string
}

func (a *app) benchReplicationCommand() *cobra.Command {
	var f replicationFlags
	command := &cobra.Command{
		Use: "replication", Short: "Measure the backends of replication against each other, on equal terms",
		Long: `Compare what replicates a group: run a group with one backend, then one with the other, in turn. Each replica is a process
of its own on loopback, with a directory of its own. State machine, transport, time-outs and batches are the same, and
the load comes from within the primary's process. There is one run for each combination of --scenario, --durability,
--replicas, --value-bytes, --proposers and --backends, repeated --runs times.

  throughput  operations a second, latencies, and CPU, fsyncs, messages and bytes for one operation, of all replicas
  failover    the time from kill -9 of a primary under load to the next commit
  catchup     a replica that was down while --behind-mib were written: time, bytes, and what the group does meanwhile

The tables have the median of the ratios between the first backend's runs and the other's, with its 95 % confidence
interval (with fewer than 6 runs: the smallest and the largest ratio). vr/wal is vr with one fsync for each batch. No other
backend has that, so it is shown in addition.

Before the runs, the command watches when each backend syncs to disk (on Linux, through the kernel). The exit code is 8 if
a backend acknowledges before a majority has synced, or syncs in memory; and if the replicas of a run end in different
states, or without something that was acknowledged.`,
		Example: `  viewline bench replication --backends vr,raft --proposers 1,64
  viewline bench replication --scenario failover --kills 20
  viewline bench replication --results runs.jsonl            # run again, it goes on where it was interrupted
  viewline bench replication --results runs.jsonl --report   # tables in markdown, nothing is run`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.Runs < 1 || f.Kills < 1 || f.Duration <= 0 || f.Warmup <= 0 || f.behindMiB < 1 || f.timeout <= 0 {
				return cli.Usagef("--runs, --kills, --duration, --warmup, --behind-mib and --view-change-timeout need more than 0")
			}
			f.BehindBytes = f.behindMiB << 20
			f.Terms.ViewChangeTimeout = f.timeout
			if f.report {
				return a.reportReplication(&f)
			}
			return a.benchReplication(cmd, &f)
		},
	}
	flags := command.Flags()
	flags.StringSliceVar(&f.Backends, "backends", []string{"vr", "raft"}, "what is measured: vr, raft, vr/wal")
	flags.StringSliceVar(&f.Scenarios, "scenario", []string{backends.Throughput}, "throughput, failover, catchup")
	flags.StringSliceVar(&f.Durabilities, "durability", []string{backends.Sync}, "sync, memory")
	flags.IntSliceVar(&f.Replicas, "replicas", []int{3}, "how many replicas a group has: 3, 5 or 7")
	flags.IntSliceVar(&f.Proposers, "proposers", []int{1, 16, 64, 256}, "how many operations are under way at once")
	flags.IntSliceVar(&f.ValueBytes, "value-bytes", []int{128}, "size of each value")
	flags.IntVar(&f.Runs, "runs", 5, "how many runs each backend makes")
	flags.IntVar(&f.Kills, "kills", 20, "how many runs of failover each backend makes")
	flags.DurationVar(&f.Duration, "duration", 5*time.Second, "how long each run is measured")
	flags.DurationVar(&f.Warmup, "warmup", time.Second, "how long the load runs before that")
	flags.Int64Var(&f.behindMiB, "behind-mib", 256, "how many MiB are written while a replica is down")
	flags.DurationVar(&f.timeout, "view-change-timeout", 300*time.Millisecond, "a primary that is silent for this time, or up to twice as long, is replaced")
	flags.StringVar(&f.Results, "results", "", "add every run to this file, one line of JSON each; runs that it has already are not made again")
	flags.BoolVar(&f.report, "report", false, "run nothing, and write the tables of --results in markdown")
	flags.StringVar(&f.plots, "plots", "", "with --report: write plots to this directory, as SVG")
	flags.StringVar(&f.Profiles, "profile", "", "write a CPU profile of every process to this directory")
	flags.StringVar(&f.Directory, "dir", "", "make the replicas' directories here; default: where temporary files go")
	command.AddCommand(benchReplicaCommand(a))
	return command
}

// benchReplicaCommand runs one replica's process.
func benchReplicaCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "replica", Hidden: true, Short: "Be a replica that is measured", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return backends.Serve(a.In, a.Out) },
	}
}

func (a *app) benchReplication(cmd *cobra.Command, f *replicationFlags) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	f.Command = []string{binary, "bench", "replication", "replica"}
	f.Progress = func(what string) { fmt.Fprintln(a.Err, what) }
	records, err := backends.Compare(cmd.Context(), f.Options)
	if len(records) > 0 {
		err = errors.Join(err, a.writeReplication(records))
	}
	return cli.Interrupted(cmd.Context(), err, cli.HintCleanedUp)
}

func (a *app) writeReplication(records []backends.Record) error {
	summaries := backends.Summarize(records)
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"runs": records, "summaries": summaries})
	}
	for _, t := range backends.Tables(summaries) {
		rows := make([][]any, len(t.Rows))
		for i, row := range t.Rows {
			for _, cell := range row {
				rows[i] = append(rows[i], cell)
			}
		}
		if err := a.WriteTable(t.Header, rows); err != nil {
			return err
		}
	}
	return nil
}

// reportReplication prints a report of a results file.
func (a *app) reportReplication(f *replicationFlags) error {
	if f.Results == "" {
		return cli.Usagef("--report needs --results FILE")
	}
	records, err := backends.ReadResults(f.Results)
	if err != nil {
		return err
	}
	if a.Output == "json" {
		return a.writeReplication(records)
	}
	report, err := backends.ReportOf(records)
	if err != nil {
		return err
	}
	for name, plot := range report.Plots {
		if f.plots == "" {
			break
		}
		if err := os.WriteFile(filepath.Join(f.plots, name), []byte(plot), 0o644); err != nil {
			return cli.Usage(err)
		}
	}
	_, err = fmt.Fprint(a.Out, report.Markdown)
	return err
}
