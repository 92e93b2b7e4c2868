package cli

import (
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// ignoresDryRun is the annotation of a command that runs whatever VIEWLINE_DRY_RUN says.
const ignoresDryRun = "ignores-dry-run"

// IgnoreDryRun lets a command run although the environment asks for a dry run. It is for the commands that only read,
// and for servers.
func IgnoreDryRun(command *cobra.Command) { annotate(command, ignoresDryRun) }

// checkDryRun fails if the environment may ask for a dry run, and the command would make changes all the same.
func checkDryRun(cmd *cobra.Command) error {
	name := EnvName("dry-run")
	text := strings.TrimSpace(os.Getenv(name))
	isDryRun, err := strconv.ParseBool(text)
	if text == "" || (err == nil && !isDryRun) || cmd.Annotations[ignoresDryRun] != "" {
		return nil
	}
	if strings.HasPrefix(cmd.CommandPath(), "viewline completion") || cmd.Name() == "help" {
		return nil
	}
	if apply, err := cmd.Flags().GetBool("apply"); err == nil && !apply { // a preview
		return nil
	}
	switch flag := cmd.Flags().Lookup("dry-run"); {
	case flag == nil:
		return Usagef("%s is %q, but this command has no dry run; nothing was changed: unset the variable", name, text)
	case !flag.Changed:
		return Usagef("%s is %q, but this command does not take it from the environment; nothing was changed: "+
			"unset it, or pass --dry-run or --dry-run=false", name, text)
	}
	return nil
}
