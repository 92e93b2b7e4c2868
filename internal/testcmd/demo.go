package testcmd

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/demo"
	"github.com/viewline/viewline/internal/testkit/tree"
)

func (a *app) demoCommand() *cobra.Command {
	var keep, secured bool
	var directory, backend string
	var seed uint64
	command := &cobra.Command{
		Use: "demo", GroupID: "try", Short: "Start a whole cluster here, hurt it, and check that nothing was lost",
		Long: `Start a cluster of nine processes on free loopback ports, with its data in a temporary directory, disturb it, and check
that nothing is lost:

  1. store the listing of a directory tree
  2. move directories within the stored tree, and money between accounts, with several clients at once; meanwhile kill the
     primary of a shard and that of the coordinator, and start them again
  3. compare the stored tree with the directory, move everything back, compare again, and add up the money

The exit code is 0 only if every check holds. At the end the cluster and its data are removed, unless --keep lets it run.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			if directory, err = cli.TreeDirectory(cmd.Context(), nonEmpty(directory)); err != nil {
				return err
			}
			if _, err := tree.Open(directory); err != nil {
				return err
			}
			watch := a.Progress()
			options := demo.Options{
				Binary: binary, Backend: backend, TLS: secured, Tree: directory, Seed: seed, Say: a.linePrinter(watch),
				Progress: func(done tree.Report, total int) { watch.ShowTree(done, total) },
			}
			if keep {
				options.Ready = a.printKeepInstructions
			}
			result, err := demo.Run(cmd.Context(), options)
			watch.Clear()
			if err != nil {
				return cli.Interrupted(cmd.Context(), err, cli.HintCleanedUp)
			}
			if keep && a.Output != "json" {
				return nil // keep has already printed everything
			}
			return a.writeDemo(result)
		},
	}
	flags := command.Flags()
	flags.BoolVar(&keep, "keep", false, "let the cluster run on after the checks, until Ctrl-C")
	flags.StringVar(&directory, "dir", "", "the directory whose listing is stored; default: the source of the Go installation")
	flags.StringVar(&backend, "backend", cluster.BackendVR, "what replicates the groups: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&secured, "tls", false, "encrypt all connections (VIEWLINE_TLS)")
	flags.Uint64Var(&seed, "seed", 1, "seed of the random choice of what moves where")
	return command
}

func nonEmpty(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// printKeepInstructions prints how to use a cluster that continues to run.
func (a *app) printKeepInstructions(coordinators []string, directory string) {
	to := a.Out
	if a.Output == "json" {
		to = a.Err
	}
	fmt.Fprint(to, a.WithProgramName(fmt.Sprintf(`
Every check held. The cluster runs on, in %s, until you press Ctrl-C. In another terminal:
  export VIEWLINE_COORDINATORS=%s
  viewline status
  viewline put greeting hello && viewline get greeting
  printf 'get greeting\nput greeting goodbye\n' | viewline txn
  grep -h 'admin port' %s/*/log    # each of these has /metrics and /debug/pprof/
`, directory, strings.Join(coordinators, ","), directory)))
}

func (a *app) writeDemo(result demo.Result) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	_, err := fmt.Fprint(a.Out, a.WithProgramName(fmt.Sprintf(`Every check held, in %.0f s.

Try next:
  viewline demo --keep     the same, and the cluster stays for you to use
  viewline init --help     set up a cluster of your own
  viewline --help          everything else
`, result.Took.Seconds())))
	return err
}
