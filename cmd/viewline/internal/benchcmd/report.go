package benchcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func (a *app) benchReportCommand() *cobra.Command {
	var to, into string
	var csv bool
	command := &cobra.Command{
		Use: "report [OLD] DIR", Short: "Generate an HTML report of a sweep, or compare two sweeps",
		Long: `Write a self-contained HTML report of a sweep. Its plots show the cost of contention in each
concurrency mode, where a transaction's time goes, scalability, the cost of more shards, the reasons
for retries, latency, throughput and node memory over time, the impact of faults, and VR compared
with Raft. A plot appears only if the sweep varied the relevant setting.

The page needs no network access.

With two directories, the report shows what changed from the first sweep to the second for the
settings that both contain, and which changes exceed the noise. The versions and cluster flags may
differ; the workload and the machine must be the same.

With --into, the tables of any number of sweeps are inserted into a Markdown document, each between
the lines <!-- begin NAME --> and <!-- end NAME -->, where NAME is the base name of the sweep's
directory.`,
		Example: `  viewline bench report results
  viewline bench report before after --to change.html
  viewline bench report --into BENCHMARKS.md results/*`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, directories []string) error {
			switch {
			case csv && (into != "" || to != "" || len(directories) > 1):
				return cli.Usagef("--csv requires exactly one directory, and cannot be combined with --into or --to")
			case csv:
				return a.writeSweepCSV(directories)
			case into != "" && to != "":
				return cli.Usagef("--into and --to cannot be used together")
			case into != "":
				return a.insertSweeps(directories, into)
			case len(directories) > 2:
				return cli.Usagef("a report covers one sweep or compares two, but %d directories were given", len(directories))
			default:
				return a.benchReport(directories, to)
			}
		},
	}
	command.Flags().StringVar(&into, "into", "", "insert the sweeps' tables into this Markdown document")
	command.Flags().StringVar(&to, "to", "", "output file (default: "+report.FileName+" or "+report.ComparisonName+" in DIR)")
	command.Flags().BoolVar(&csv, "csv", false, "print the sweep's medians and ratios as CSV instead of writing a page")
	return command
}

func (a *app) writeSweepCSV(directories []string) error {
	sweeps, err := readSweeps(directories)
	if err != nil {
		return err
	}
	text, err := report.CSV(sweeps[0])
	if err == nil {
		_, err = fmt.Fprint(a.Out, text)
	}
	return err
}

func readSweeps(directories []string) ([]report.Sweep, error) {
	sweeps := make([]report.Sweep, len(directories))
	for i, directory := range directories {
		header, runs, err := sweep.Read(directory)
		if err != nil {
			return nil, err
		}
		sweeps[i] = report.Sweep{Name: filepath.Clean(directory), Header: header, Runs: runs}
	}
	return sweeps, nil
}

// sweepFiles returns the files that readSweeps reads.
func sweepFiles(directories []string) (files []string) {
	for _, directory := range directories {
		files = append(files, filepath.Join(directory, sweep.FileName))
	}
	return files
}

// insertSweeps writes the tables of sweeps into a Markdown document.
func (a *app) insertSweeps(directories []string, into string) error {
	if err := a.RefuseOverwrite("--into", into, sweepFiles(directories)...); err != nil {
		return err
	}
	sweeps, err := readSweeps(directories)
	if err != nil {
		return err
	}
	for i := range sweeps {
		sweeps[i].Name = filepath.Base(filepath.Clean(sweeps[i].Name))
	}
	document, err := os.ReadFile(into)
	if err != nil {
		return cli.Usage(err)
	}
	if document, err = report.Insert(document, sweeps); err != nil {
		return cli.Usage(fmt.Errorf("%s: %w", into, err))
	}
	if err := os.WriteFile(into, document, 0o644); err != nil {
		return cli.Usage(err)
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]string{"document": into})
	}
	_, err = fmt.Fprintln(a.Out, into)
	return err
}

func (a *app) benchReport(directories []string, to string) error {
	name := report.FileName
	if len(directories) == 2 {
		name = report.ComparisonName
	}
	to = cmp.Or(to, filepath.Join(directories[len(directories)-1], name))
	if err := a.RefuseOverwrite("the report", to, sweepFiles(directories)...); err != nil {
		return err
	}
	sweeps, err := readSweeps(directories)
	if err != nil {
		return err
	}
	last := sweeps[len(sweeps)-1]
	if len(sweeps) == 2 {
		page, err := report.Compare(sweeps[0], last)
		if err != nil {
			return err
		}
		return a.writePage(page, to)
	}
	page, err := report.Of(last.Header, last.Runs)
	if err != nil {
		return fmt.Errorf("%s: %w", last.Name, err)
	}
	return a.writePage(page, to)
}

func savePage(page report.Page, to string) error {
	file, err := os.Create(to)
	if err != nil {
		return cli.Usage(fmt.Errorf("%w; use bench report --to FILE to write the report elsewhere", err))
	}
	return errors.Join(page.Write(file), file.Close())
}

// writePage writes a report to a file, and prints the file's name.
func (a *app) writePage(page report.Page, to string) error {
	if err := savePage(page, to); err != nil {
		return err
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]string{"page": to})
	}
	_, err := fmt.Fprintln(a.Out, to)
	return err
}
