package admincmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/server/datadir"
)

func (a *app) upgradeCommand() *cobra.Command {
	var dryRun bool
	command := &cobra.Command{
		Use: "upgrade", GroupID: "run", Short: "Give the logs the newest format, after all nodes were replaced by a new release",
		Long: `Give the logs of the coordinator and of all shards the newest format that the nodes know. Run it when every node runs the new release, and you do not want
to go back: older releases cannot read the format, and refuse the directories with an error from then on.

It first looks at all groups. As long as a replica does not answer, or runs an older program, it names that, changes nothing and ends with
code 2. Then it takes one group after the other: all members confirm that they can read the format, and the primary begins to use it.
The cluster serves meanwhile. Run it again at any time: it goes on where it ended, and changes nothing when all is done.

--timeout is for each group. With --dry-run it only looks.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			defer func() { err = cli.Interrupted(cmd.Context(), err, "run it again to go on: viewline upgrade") }()
			limited, cancel := a.WithTimeout(cmd.Context())
			defer cancel()
			groups, err := a.Groups(limited)
			if err != nil {
				return err
			}
			shown := a.Progress()
			done, err := operator.Upgrade(cmd.Context(), groups, operator.UpgradeOptions{
				Dial: a.DialOptions, DryRun: dryRun, Timeout: a.Timeout, Progress: func(group operator.GroupFormat, why error) {
					shown.Show("%s", describeUpgrade(group, why))
				},
			})
			shown.Clear()
			return errors.Join(a.writeUpgraded(&done), err)
		},
	}
	command.Flags().BoolVar(&dryRun, "dry-run", false, "change nothing, and show what would happen (VIEWLINE_DRY_RUN)")
	return command
}

// describeUpgrade returns one line about the group that is being upgraded.
func describeUpgrade(group operator.GroupFormat, why error) string {
	text := "upgrading " + group.Title()
	if why != nil {
		text += ": " + why.Error()
	}
	return text
}

// writeUpgraded prints what has changed, or would in a dry run. What is missing is in the error.
func (a *app) writeUpgraded(done *operator.Upgraded) error {
	if a.Output == "json" {
		return a.WriteJSON(done)
	}
	text, whole := "", len(done.Hindrances) == 0
	for _, group := range done.Groups {
		switch {
		case group.Format > group.Before:
			text += fmt.Sprintf("%s has format %d now\n", group.Title(), group.Format)
		case group.Format >= done.Newest(group.Group):
		case done.DryRun && whole:
			text += fmt.Sprintf("%s has format %d, and would get format %d\n", group.Title(), group.Format, done.Newest(group.Group))
		default:
			whole = false
		}
	}
	if text == "" && whole {
		text = fmt.Sprintf("nothing to do: all shards have format %d, the newest that their nodes know\n", done.Format)
		if done.Format < datadir.FormatNewest {
			text += fmt.Sprintf("format %d is newer: run the release of this command on all nodes, and then this again\n", datadir.FormatNewest)
		}
	}
	_, err := fmt.Fprint(a.Out, text)
	return err
}
