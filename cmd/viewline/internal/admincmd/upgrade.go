package admincmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
)

func (a *app) upgradeCommand() *cobra.Command {
	var dryRun, moves bool
	command := &cobra.Command{
		Use: "upgrade", Short: "Switch to the newest log format, or enable moves",
		Long: `Switch the logs of the coordinator and all shards to the newest format that the nodes support.
Nodes of this release migrate by themselves, so they need this command only for --moves.

The command first checks all groups. If a replica is unreachable or runs an older release, it
reports that replica, changes nothing, and exits with code 2. It then upgrades one group at a time:
all members confirm that they can read the format, and the primary switches to it. The cluster keeps
serving. The command is idempotent, and resumes where it stopped.

--moves also lets slots move between shards. viewline shard add does that by itself.

--timeout applies to each group. --dry-run runs only the checks.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			resume := "to resume: viewline upgrade"
			if moves {
				resume += " --moves"
			}
			defer func() { err = cli.Interrupted(cmd.Context(), err, resume) }()
			bounded, cancel := a.WithTimeout(cmd.Context())
			defer cancel()
			groups, err := a.Groups(bounded)
			if err != nil {
				return err
			}
			progress := a.Progress()
			result, err := operator.Upgrade(cmd.Context(), groups, operator.UpgradeOptions{
				Dial: a.DialOptions, DryRun: dryRun, Moves: moves, Timeout: a.Timeout, Progress: func(group operator.GroupFormat, reason error) {
					progress.Show("%s", describeUpgrade(group, reason))
				},
			})
			progress.Clear()
			if errors.Is(err, operator.ErrMovesRefused) {
				return err
			}
			if result.Warning != "" {
				fmt.Fprintf(a.Err, "warning: %s\n", result.Warning)
			}
			return errors.Join(a.writeUpgraded(&result), err)
		},
	}
	command.Flags().BoolVar(&dryRun, "dry-run", false, "show what would happen without changing anything (VIEWLINE_DRY_RUN)")
	command.Flags().BoolVar(&moves, "moves", false, "also let slots move between shards")
	cli.CommandLineOnly(command.Flags(), "moves")
	return command
}

// describeUpgrade returns the progress line for the group that is being upgraded.
func describeUpgrade(group operator.GroupFormat, reason error) string {
	text := "upgrading " + group.Title()
	if reason != nil {
		text += ": " + reason.Error()
	}
	return text
}

// writeUpgraded prints the formats that changed, or would change in a dry run. The caller's error reports what blocked
// the rest.
func (a *app) writeUpgraded(result *operator.UpgradeResult) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	text, unblocked := "", len(result.Blockers) == 0
	for _, group := range result.Groups {
		switch {
		case group.Format > group.Before:
			text += fmt.Sprintf("%s has format %d now\n", group.Title(), group.Format)
		case group.EnabledMoves:
			text += group.Title() + " has moves enabled now\n"
		case len(result.Steps(group)) == 0:
		case result.DryRun && unblocked && group.Format >= result.Newest(group.Group):
			text += group.Title() + " would have moves enabled\n"
		case result.DryRun && unblocked:
			text += fmt.Sprintf("%s has format %d, and would get format %d\n", group.Title(), group.Format, result.Newest(group.Group))
		default:
			unblocked = false
		}
	}
	if text == "" && unblocked {
		text = fmt.Sprintf("nothing to do: all shards have format %d, the newest that their nodes support\n", result.Format)
		if result.Format < datadir.FormatNewest {
			text += fmt.Sprintf("format %d is newer: stop all nodes, and start them with this command's release\n", datadir.FormatNewest)
		}
	}
	_, err := fmt.Fprint(a.Out, text)
	return err
}
