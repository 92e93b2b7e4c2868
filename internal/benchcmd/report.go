package benchcmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench/report"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/cli"
)

func (a *app) benchReportCommand() *cobra.Command {
	var to, into string
	command := &cobra.Command{
		Use: "report [OLD] DIR", Short: "Make a page of a sweep's results, or compare two sweeps",
		Long: `Write one HTML page with plots of a sweep and what they say: what contention costs, how far it scales, why transactions
are repeated, how long callers wait, what a fault costs, and VR beside Raft. Each plot needs runs that differ in that.
The page needs no network, so that it can be sent to others.

With two directories, the page says what has changed from the first to the second, in the settings that both have, and
which changes are larger than the noise. The versions may differ, and the flags of the cluster. Another load or another
machine is refused.

With --into, the tables of any number of sweeps are written into a Markdown document, each between the lines
<!-- begin NAME --> and <!-- end NAME -->, where NAME is the last part of the directory's name.`,
		Example: `  viewline bench report results
  viewline bench report before after --to change.html
  viewline bench report --into BENCHMARKS.md results/*`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, directories []string) error {
			switch {
			case into != "" && to != "":
				return cli.Usagef("--into writes a document and --to a page: give one of them")
			case into != "":
				return a.insertSweeps(directories, into)
			case len(directories) > 2:
				return cli.Usagef("a page has one sweep, or compares two: %d directories are too many", len(directories))
			default:
				return a.benchReport(directories, to)
			}
		},
	}
	command.Flags().StringVar(&into, "into", "", "write the sweeps' tables into this Markdown document")
	command.Flags().StringVar(&to, "to", "", "write the page to this file; default: "+report.FileName+" or "+report.ComparisonName+" in DIR")
	return command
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

// insertSweeps writes the tables of sweeps into a Markdown document.
func (a *app) insertSweeps(directories []string, into string) error {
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
		return a.writePage(page, cmp.Or(to, filepath.Join(last.Name, report.ComparisonName)))
	}
	page, err := report.Of(last.Header, last.Runs)
	if err != nil {
		return fmt.Errorf("%s: %w", last.Name, err)
	}
	return a.writePage(page, cmp.Or(to, filepath.Join(last.Name, report.FileName)))
}

// writePage writes a page to a file, and its name to the output.
func (a *app) writePage(page report.Page, to string) error {
	file, err := os.Create(to)
	if err != nil {
		return cli.Usage(fmt.Errorf("%w; --to FILE writes the page somewhere else", err))
	}
	err = page.Write(file)
	if closed := file.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return err
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]string{"page": to})
	}
	_, err = fmt.Fprintln(a.Out, to)
	return err
}
