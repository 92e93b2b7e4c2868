package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// hintResumeLoad is the hint after an interrupted load or verify.
const hintResumeLoad = "rerun the command to resume; stored entries are kept"

func (a *app) loadCommand() *cobra.Command {
	var place listingFlags
	command := &cobra.Command{
		Use: "load [DIR]", Short: "Store the listing of a directory tree (to load keys, see import)",
		Long: `Store the listing of a directory tree: every directory, file and symbolic link, with the size, mode
and SHA-256 of each file. File contents are hashed but not stored, so this is not a backup; the
listing is for viewline verify.

The command can be interrupted and rerun: unchanged entries are not rewritten, and entries that no
longer exist are removed.

The listing is stored under the directory's base name. Another directory with the same base name
needs --name, which either keeps both listings or replaces the first. DIR defaults to the source
tree of the Go installation.

The listing is a part of the metadata tree that --tree names, with a node for each entry below the
node /NAME. Programs can read it with package tree. The tree's other nodes are not changed.`,
		Example: `  viewline load ./docs
  viewline load ./old/docs --name old-docs
  viewline load ./docs --tree files`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			return a.withTree(cmd, arguments, place, func(ctx context.Context, job *treeJob) error {
				if err := job.checkOrigin(ctx); err != nil {
					return err
				}
				report, err := job.stored.Load(ctx, job.source, listing.LoadOptions{Progress: job.progress, Origin: job.directory})
				job.line.Clear()
				if err != nil && report.Transactions > 0 {
					return cli.AfterPartialEffect(err, hintResumeLoad)
				}
				if err != nil {
					return err
				}
				return a.writeLoaded(job, report)
			})
		},
	}
	place.register(command)
	return command
}

// listingFlags say where a listing is stored.
type listingFlags struct{ name, tree string }

func (f *listingFlags) register(command *cobra.Command) {
	command.Flags().StringVar(&f.name, "name", "", "name of the listing (default: the directory's base name)")
	cli.CommandLineOnly(command.Flags(), "name")
	command.Flags().StringVar(&f.tree, "tree", "",
		`metadata tree that holds the listing (VIEWLINE_TREE) (default "`+cli.DefaultTree+`")`)
}

// errNameTaken means that a load would replace the listing of a different directory with the same base name.
var errNameTaken = cli.NewError(cli.ExitRefused, "the listing belongs to another directory", "")

// checkOrigin returns an errNameTaken, unless the user has chosen the name.
func (j *treeJob) checkOrigin(ctx context.Context) error {
	origin, err := j.stored.Origin(ctx)
	if err != nil || j.explicitName || origin == "" || origin == j.directory {
		return err
	}
	return cli.WithHint(fmt.Errorf("%w: %q lists %s", errNameTaken, j.name, origin),
		"pass another --name to keep both, or to replace it: --name "+keytext.ShellQuote(j.name))
}

// explainNoDirectory names the command that the user has probably meant, if the argument is no directory.
func explainNoDirectory(cmd *cobra.Command, path string, err error) error {
	info, failed := os.Stat(path)
	switch {
	case errors.Is(failed, os.ErrPermission), failed == nil && info.IsDir():
		return err
	case cmd.Name() == "load":
		return cli.WithHint(err, "pass a directory; to write the keys of a file instead: viewline import FILE")
	default:
		return cli.WithHint(err, "pass a directory; to check a backup instead: viewline backup verify LOCATION")
	}
}

// treeJob is a load or a verification in progress.
type treeJob struct {
	directory, name string
	explicitName    bool // --name was set
	tree            string
	clerk           *clerk.Clerk
	stored          *listing.Mirror
	source          *listing.Source
	total           int // number of entries in the directory
	line            cli.Progress
	began           time.Time
}

// withTree runs a load or a verification. These may take long, so --timeout limits them only if it was set
// explicitly.
func (a *app) withTree(cmd *cobra.Command, arguments []string, place listingFlags, use func(context.Context, *treeJob) error) (err error) {
	ctx := cmd.Context()
	defer func() { err = cli.Interrupted(cmd.Context(), err, hintResumeLoad) }()
	if cmd.Flags().Changed("timeout") {
		limited, cancel := a.WithTimeout(ctx)
		defer cancel()
		ctx = limited
	}
	job := &treeJob{explicitName: place.name != "", tree: cmp.Or(place.tree, cli.DefaultTree)}
	if job.directory, err = cli.TreeDirectory(ctx, arguments); err != nil {
		return err
	}
	if job.source, err = listing.Open(job.directory); err != nil {
		return explainNoDirectory(cmd, job.directory, err)
	}
	job.name = cmp.Or(place.name, filepath.Base(job.directory))
	if _, err = listing.NewMirror(nil, job.tree, job.name); err != nil { // a bad name needs no connection
		return err
	}
	if job.clerk, err = a.Dial(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, job.clerk.Close()) }()
	if job.stored, err = listing.NewMirror(job.clerk, job.tree, job.name); err != nil {
		return err
	}
	if job.total, err = job.source.Count(); err != nil {
		return err
	}
	job.line, job.began = a.Progress(), time.Now()
	return use(ctx, job)
}

// title names the listing in the output.
func (j *treeJob) title() string {
	if j.tree != "" {
		return fmt.Sprintf("%q in the tree %q", j.name, j.tree)
	}
	return fmt.Sprintf("%q", j.name)
}

func (j *treeJob) progress(done listing.Report) { j.line.ShowTree(done, j.total) }

// treeReport is the JSON output of a load or a verification.
type treeReport struct {
	Directory string `json:"directory"`
	Name      string `json:"name"`
	Tree      string `json:"tree,omitempty"`
	listing.Report
	Seconds float64 `json:"seconds"`
}

func (j *treeJob) report(report listing.Report) treeReport {
	return treeReport{j.directory, j.name, j.tree, report, time.Since(j.began).Seconds()}
}

// formatCounts formats the counts that both load and verify print.
func formatCounts(r treeReport) string {
	text := fmt.Sprintf("%d directories, %d files, %d links; hashed %s in %.1f s\n", r.Directories, r.Files, r.Links, cli.FormatBytes(r.Bytes), r.Seconds)
	if r.Skipped > 0 {
		text += fmt.Sprintf("skipped %d entries that are not directories, files or links\n", r.Skipped)
	}
	return text
}

func (a *app) writeLoaded(job *treeJob, done listing.Report) error {
	report := job.report(done)
	if a.Output == "json" {
		return a.WriteJSON(report)
	}
	_, err := fmt.Fprintf(a.Out, "stored the listing of %s as %s, with each file's SHA-256 (not its bytes): %s%d write transactions, %d entries removed\n",
		job.directory, job.title(), formatCounts(report), report.Transactions, report.Removed)
	return err
}
