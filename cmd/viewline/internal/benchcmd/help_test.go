package benchcmd

import (
	"regexp"
	"slices"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestHelpShowsEveryFlagOnce(t *testing.T) {
	parent := Commands(&cli.App{})[0]
	flagLine := regexp.MustCompile(`(?m)^  (?:-\w,|   ) --([\w-]+)`)
	var all []string
	for _, command := range append(slices.Clone(parent.Commands()), parent) {
		command.InitDefaultHelpFlag()
		help := command.UsageString()
		var defined, shown []string
		command.Flags().VisitAll(func(flag *pflag.Flag) { defined = append(defined, flag.Name) })
		for _, match := range flagLine.FindAllStringSubmatch(help, -1) {
			shown = append(shown, match[1])
		}
		require.ElementsMatch(t, defined, shown, command.Name())
		all = append(all, defined...)

		if slices.Contains([]string{"bench", "contention", "sweep", "client"}, command.Name()) {
			require.Contains(t, help, "\n\nWorkload Flags:\n")
			require.Regexp(t, `\nOther Flags:\n  -h, --help\b.*\n(\n|$)`, help, "list the flag in flagGroups")
		} else {
			require.Contains(t, help, "\n\nFlags:\n")
		}
	}
	for _, group := range flagGroups() {
		require.Subset(t, all, group.names)
	}
}
