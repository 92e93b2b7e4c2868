package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/backup"
)

func (a *App) backupPruneCommand() *cobra.Command {
	var options backup.PruneOptions
	var within time.Duration
	command := &cobra.Command{
		Use: "prune PLACE", Short: "Remove old backups",
		Long: `Remove old full backups together with their incremental backups. A backup stays if --keep-full or --keep-within needs it, and the
newest intact full backup always stays. Full backups count only after their checksums are verified. If one is damaged, prune still
removes what it safely can, names the damaged files, and exits with 8. This needs no cluster.

` + locationHelp,
		Example: `  viewline backup prune /mnt/backups --keep-full 4
  viewline backup prune /mnt/backups --keep-within 720h --dry-run`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, places []string) error {
			if options.KeepFull < 0 || within < 0 || options.KeepFull == 0 && within == 0 {
				return Usagef("say what to keep: --keep-full with 1 or more, --keep-within with a positive duration, or both")
			}
			store, err := a.openLocation(places[0])
			if err != nil {
				return err
			}
			if within > 0 {
				options.KeepSince = time.Now().Add(-within)
			}
			verified, shown := int64(0), a.Progress()
			options.Progress = func(file backup.File) {
				verified += file.Bytes
				shown.Show("%s verified", FormatBytes(verified))
			}
			pruned, err := backup.Prune(cmd.Context(), store, options)
			shown.Clear()
			if err != nil {
				return Interrupted(cmd.Context(), err, "every listed backup is complete; run it again")
			}
			if err := a.writePruned(pruned, options.DryRun); err != nil || len(pruned.Damage) == 0 {
				return err
			}
			return WithHint(errors.Join(pruned.Damage...), "a damaged full backup does not count as kept; make a new one: viewline backup PLACE")
		},
	}
	command.Flags().IntVar(&options.KeepFull, "keep-full", 0, "keep this many full backups, and all later backups (VIEWLINE_KEEP_FULL)")
	command.Flags().DurationVar(&within, "keep-within", 0, "keep what is needed to restore any time within this duration (VIEWLINE_KEEP_WITHIN)")
	command.Flags().BoolVar(&options.DryRun, "dry-run", false, "show what would be removed, and change nothing (VIEWLINE_DRY_RUN)")
	return command
}

func (a *App) writePruned(pruned *backup.Pruned, dryRun bool) error {
	if a.Output == "json" {
		return a.WriteJSON(pruned)
	}
	verb, bytes := "removed", int64(0)
	if dryRun {
		verb = "would remove"
	}
	for _, b := range pruned.Removed {
		bytes += b.Bytes
	}
	if len(pruned.Removed) > 0 {
		if err := a.writeBackups(pruned.Removed); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(a.Out, "%s %d backups, %s; %d remain, the oldest of %s\n",
		verb, len(pruned.Removed), FormatBytes(bytes), len(pruned.Kept), formatTime(pruned.Kept[0].Time))
	return err
}
