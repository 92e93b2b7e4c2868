package benchcmd

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/benchcli"
)

// clientsExample shows the commands that benchmark an existing cluster from several processes.
const clientsExample = `  viewline bench load shop --kind tpcc --coordinators 127.0.0.1:7001
  viewline bench client shop a.history --clients 2 --kind tpcc --coordinators 127.0.0.1:7001 &
  viewline bench client shop b.history --clients 2 --kind tpcc --coordinators 127.0.0.1:7001; wait
  viewline bench merge a.history b.history --report report.html
  viewline bench unload shop --coordinators 127.0.0.1:7001`

// addDataFlags registers the flags of a single run that determine its data, and some more.
func (s *singleRun) addDataFlags(command *cobra.Command, more ...string) {
	s.flags.Lookup("placement").Usage = "hashtag gives the keys of a transaction a common tag"
	kind := s.flags.Lookup("kind")
	kind.Usage = strings.Replace(kind.Usage, "append, queue, ", "", 1)
	more = append(more, "kind", "ycsb", "warehouses", "keys", "value-bytes", "placement", "seed", "bounded")
	for _, name := range more {
		command.Flags().AddFlag(s.flags.Lookup(name))
	}
}

// dataPrefix returns the key prefix of named data. The name has no slash, so that no prefix contains another.
func (a *app) dataPrefix(name string) (string, error) {
	switch {
	case !regexp.MustCompile(`^\w[\w.-]*$`).MatchString(name):
		return "", cli.Usagef("invalid name %q: use letters, digits, dots, dashes and underscores", name)
	case !a.CoordinatorsExplicit:
		return "", cli.Usagef("pass --coordinators on the command line; benchmarks ignore VIEWLINE_COORDINATORS")
	}
	return "bench/" + name, nil
}

// connectShared completes the options of a command on named data, and returns its cluster.
func (a *app) connectShared(cmd *cobra.Command, s *singleRun, name string) (target bench.Target, err error) {
	if s.Prefix, err = a.dataPrefix(name); err != nil {
		return target, err
	}
	if s.flags.Lookup("placement").Value.String() == "range" {
		return target, cli.Usagef("--placement range cannot divide an existing cluster; use viewline shard split")
	}
	err = errors.Join(rejectZeros(cmd.Flags()), s.applyWorkload(cmd.Flags().Changed), s.applyPlacement(false))
	fmt.Fprint(a.Err, s.applyYCSBFile(cmd.Flags().Changed, true))
	s.Clerks = min(s.Clerks, s.Callers)
	if err == nil {
		err = s.Validate()
	}
	if err != nil {
		return target, cli.Usage(err)
	}
	if s.Clients > 0 {
		existing, err := a.surveyExisting(cmd.Context())
		if err != nil {
			return target, err
		}
		existing.target.Name = existing.String()
		return existing.target, nil
	}
	ctx, cancel := a.WithTimeout(cmd.Context())
	defer cancel()
	groups, err := a.Groups(ctx)
	return bench.TargetOf(a.ClerkOptions(), groups, a.DialOptions...), err
}

// writeDone prints a sentence about the subject of a command, or the subject alone as JSON.
func (a *app) writeDone(format, field, subject string) error {
	if a.Output == "json" {
		return a.WriteJSON(map[string]string{field: subject})
	}
	_, err := fmt.Fprintf(a.Out, format+"\n", subject)
	return err
}

func (a *app) benchLoadCommand() *cobra.Command {
	s := newSingleRun()
	command := &cobra.Command{
		Use: "load NAME", Short: "Load a workload's data into a cluster, for several client processes",
		Long: `Write the initial data of a workload under bench/NAME/ in the cluster at --coordinators. Any number
of runs of viewline bench client can use it, until viewline bench unload deletes it.`,
		Example: clientsExample, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			target, err := a.connectShared(cmd, s, arguments[0])
			if err != nil {
				return err
			}
			progress := a.Progress()
			loading := benchcli.Progress{Loaded: a.reportLoad(!cli.IsTerminal(a.Err), progress)}
			err = bench.Load(benchcli.WithProgress(cmd.Context(), loading), target, s.Options)
			progress.Clear()
			if err != nil {
				return cli.Interrupted(cmd.Context(), err, "viewline bench unload deletes the keys written so far")
			}
			return a.writeDone("loaded the data under %s/", "prefix", s.Prefix)
		},
	}
	s.addDataFlags(command)
	return command
}

func (a *app) benchUnloadCommand() *cobra.Command {
	return &cobra.Command{
		Use: "unload NAME", Short: "Delete the data of bench load",
		Long: `Delete the keys under bench/NAME/ in the cluster at --coordinators. Nothing is deleted unless
viewline bench load has used that name, or while clients are running.`,
		Example: clientsExample, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			s := newSingleRun()
			target, err := a.connectShared(cmd, s, arguments[0])
			if err != nil {
				return err
			}
			if err := bench.Unload(cmd.Context(), target, s.Prefix); err != nil {
				return cli.Interrupted(cmd.Context(), err, "run the same command to delete the rest")
			}
			return a.writeDone("deleted the data under %s/", "prefix", s.Prefix)
		},
	}
}

func (a *app) benchClientCommand() *cobra.Command {
	s := newSingleRun()
	command := &cobra.Command{
		Use: "client NAME FILE", Short: "Run one of several client processes on loaded data",
		Long: `Run a workload on the data of viewline bench load, and write the history and the figures to a new
FILE. Start --clients processes with the same flags, on any machines. They wait for each other
through the cluster, so their clocks need not agree. --callers, --clerks, --rate and --offered apply
to each.

A client cannot verify the run alone: pass the files of all clients to viewline bench merge.`,
		Example: clientsExample, Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			return a.benchClient(cmd, s, arguments[0], arguments[1])
		},
	}
	s.addDataFlags(command, "reads", "writes", "spread", "one-shard", "theta", "callers", "clerks", "rate",
		"concurrency", "staleness", "read-deadline", "warm-up", "duration", "write-fraction", "sequential", "any-shards",
		"think", "stall", "stall-fraction", "offered", "deadline", "mix", "consistent-reads", "read-only-fraction")
	command.Flags().IntVar(&s.Clients, "clients", 1, "number of client processes in the run")
	return command
}

func (a *app) benchClient(cmd *cobra.Command, s *singleRun, name, path string) error {
	target, err := a.connectShared(cmd, s, name)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return cli.Usage(err)
	}
	fmt.Fprintf(a.Err, "waiting until the data is free and all clients are ready (--clients %d)\n", s.Clients)
	progress := a.Progress()
	s.progress = !cli.IsTerminal(a.Err)
	s.Progress = a.reportSeconds(&s.benchFlags, progress, "this client")
	ctx := benchcli.WithProgress(cmd.Context(), benchcli.Progress{Joined: func(client int) {
		fmt.Fprintf(a.Err, "this is client %d of %d\n", client, s.Clients)
	}})
	err = errors.Join(bench.RunClient(ctx, target, s.Options, file), file.Close())
	progress.Clear()
	if err != nil {
		err = errors.Join(err, os.Remove(path))
		return cli.Interrupted(cmd.Context(), err, "the run is void; the data stays loaded")
	}
	return a.writeDone("wrote %s; for the verdict, pass all clients' files to viewline bench merge", "history", path)
}

func (a *app) benchMergeCommand() *cobra.Command {
	var f benchFlags
	var page string
	command := &cobra.Command{
		Use: "merge FILE...", Short: "Verify and combine the histories of several client processes",
		Long: `Check the files of all clients of one run as one history, and print their combined figures with the
verdict. This needs no cluster. Real-time order is checked only within each client.

The run is void (exit code 8) if a file is missing, repeated, truncated, damaged or from another run.`,
		Example: clientsExample, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, paths []string) error {
			if err := a.RefuseOverwrite("--report", page, paths...); err != nil {
				return err
			}
			result, err := bench.Merge(cmd.Context(), paths...)
			if result == nil {
				return cli.Interrupted(cmd.Context(), err, cli.NoHint)
			}
			fmt.Fprintf(a.Err, "clients: %d; CALLERS is per client; real-time order is checked within each client\n",
				len(paths))
			a.noteLimits(a.Progress(), result)
			err = errors.Join(err, a.writeAllRuns(&f, []*bench.Result{result}))
			if page != "" {
				err = errors.Join(err, writeMergedReport(page, result))
			}
			return err
		},
	}
	command.Flags().StringVar(&page, "report", "", "also write an HTML report to this file")
	cli.CommandLineOnly(command.Flags(), "report")
	command.Flags().BoolVar(&f.wide, "wide", false, "print all figures, including the costs per commit")
	return command
}

// writeMergedReport presents a result as a sweep of one run.
func writeMergedReport(path string, result *bench.Result) error {
	run := sweep.Run{Setting: sweep.Setting{Load: result.Options}, Repeat: 1, Result: result}
	plan := sweep.Plan{Base: run.Setting, Repeats: 1, TargetName: result.TargetName}
	page, err := report.Of(&sweep.Header{Plan: plan}, []sweep.Run{run})
	if err != nil {
		return err
	}
	// The histories do not say where and when the clients ran.
	page.Facts = slices.DeleteFunc(page.Facts, func(f report.Fact) bool {
		return f.Name == "Machine" || f.Name == "Clients' machine" || f.Name == "Measured"
	})
	file, err := os.Create(path)
	if err != nil {
		return cli.Usage(err)
	}
	return errors.Join(page.Write(file), file.Close())
}
