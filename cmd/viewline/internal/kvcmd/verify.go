package kvcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/admin/backup/listing"
)

func (a *app) verifyCommand() *cobra.Command {
	var place listingFlags
	command := &cobra.Command{
		Use: "verify [DIR]", Short: "Compare a directory tree with the listing that load has stored",
		Long: `Compare a directory tree with the listing that viewline load stored: every entry, size, mode,
SHA-256 and link target. The exit code is 8 if anything differs. Nothing is written. Pass the
same --name and --tree as to viewline load. To check a cluster or a backup instead, use viewline
status or viewline backup verify.

The listing is read from one snapshot, or from several consecutive snapshots if the comparison takes
longer than the history. The result is therefore exact only if the listing does not change
meanwhile. The changes of a concurrent load may be reported as differences or be missed, so verify
again after it.

With -o json, the result has the fields same, different (the number of differences) and differences
(the first ten).`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			return a.withTree(cmd, arguments, place, func(ctx context.Context, job *treeJob) error {
				options := listing.VerifyOptions{Progress: job.progress}
				report, err := job.stored.Verify(ctx, job.source, options)
				if errors.Is(err, listing.ErrNoTree) && place.tree == "" {
					job.tree = ""
					report, err = listing.VerifyPaged(ctx, job.clerk, job.name, job.source, options)
				}
				job.line.Clear()
				var differs *listing.DifferenceError
				if err != nil && !errors.As(err, &differs) {
					return err
				}
				return errors.Join(a.writeVerified(job, report, differs), err)
			})
		},
	}
	place.register(command)
	return command
}

// writeVerified prints the result of a verification. It prints the differences only as JSON; in text output they
// are part of the error.
func (a *app) writeVerified(job *treeJob, done listing.Report, differs *listing.DifferenceError) error {
	report := job.report(done)
	if a.Output == "json" {
		result := struct {
			treeReport
			Same        bool     `json:"same"`
			Different   int      `json:"different"`
			Differences []string `json:"differences"`
		}{treeReport: report, Same: differs == nil, Differences: []string{}}
		if differs != nil {
			result.Different, result.Differences = differs.Count, differs.First
		}
		return a.WriteJSON(result)
	}
	if differs != nil {
		return nil //nolint:nilerr // the caller returns it
	}
	_, err := fmt.Fprintf(a.Out, "verified %s: the listing %s matches: %s", job.directory, job.title(), formatCounts(report))
	return err
}
