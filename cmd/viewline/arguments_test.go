package main

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// allCommands returns a command and those below it.
func allCommands(command *cobra.Command) []*cobra.Command {
	commands := []*cobra.Command{command}
	for _, child := range command.Commands() {
		commands = append(commands, allCommands(child)...)
	}
	return commands
}

// parseOnly runs a command line without the command's own code. It returns the command if that would have run, and
// otherwise the usage error.
func parseOnly(t *testing.T, line ...string) (ran *cobra.Command, message string) {
	var errs bytes.Buffer
	code := cli.Run(t.Context(), line, cli.Streams{Out: io.Discard, Err: &errs}, func(a *cli.App) *cobra.Command {
		root := rootCommand(a)
		for _, command := range allCommands(root) {
			command.Args = cobra.ArbitraryArgs
			command.RunE = func(cmd *cobra.Command, _ []string) error {
				ran = cmd
				return nil
			}
		}
		return root
	})
	if ran == nil {
		require.Equal(t, cli.ExitUsage, code, "%q: %s", line, &errs)
	}
	return ran, errs.String()
}

// forEachFlag calls test with each flag, and the words that name its command. A global flag is tested with get.
func forEachFlag(t *testing.T, test func(path []string, flag *pflag.Flag)) {
	for _, command := range allCommands(commandTree(t)) {
		path := strings.Fields(command.CommandPath())[1:]
		if len(path) > 0 && (path[0] == "completion" || path[0] == "help") {
			continue
		}
		visit := func(flag *pflag.Flag) {
			if flag.Name != "help" {
				test(slices.Clip(path), flag)
			}
		}
		command.LocalNonPersistentFlags().VisitAll(visit)
		if command.Name() == "get" {
			command.InheritedFlags().VisitAll(visit)
		}
	}
}

func TestAnEmptyFlagIsAnErrorUnlessItsHelpGivesItAMeaning(t *testing.T) {
	forEachFlag(t, func(path []string, flag *pflag.Flag) {
		ran, message := parseOnly(t, append(path, "--"+flag.Name+"=")...)
		assert.Equal(t, strings.Contains(flag.Usage, `("": `), ran != nil, "%s --%s", path, flag.Name)
		if ran == nil {
			assert.Contains(t, message, "--"+flag.Name)
		}
	})
}

// twoValues returns different values that a flag's type accepts.
func twoValues(flag *pflag.Flag) []string {
	if flag.Name == "output" {
		return []string{"table", "json"}
	}
	candidates := []string{
		"1", "2", "true", "false", "1s", "2s", "raw", "text", "1=a", "1=b", "auto", "literal", "skip",
		"import", "1%", "2%",
	}
	return slices.DeleteFunc(candidates, func(value string) bool {
		return flag.Value.Set(value) != nil || flag.Value.Type() == "bool" && value == "1"
	})[:2]
}

func TestARepeatedFlagAppliesInFullOrIsAnError(t *testing.T) {
	var replaced []string
	forEachFlag(t, func(path []string, flag *pflag.Flag) {
		name, values := "--"+flag.Name, twoValues(flag)
		ran, message := parseOnly(t, append(path, name+"="+values[0], name+"="+values[1])...)
		if ran == nil {
			assert.Regexp(t, name+".* different values", message)
		} else if list, isList := ran.Flag(flag.Name).Value.(pflag.SliceValue); isList {
			assert.Len(t, list.GetSlice(), 2, "%s %s", path, name)
		} else {
			replaced = append(replaced, flag.Name)
		}
	})
	slices.Sort(replaced)
	const settings = `admin advertise backend election-timeout expect history keys leases listen log log-level memory
		output placement shards timeout`
	require.Equal(t, strings.Fields(settings), slices.Compact(replaced), "none may guard or select data")
}

func TestArgumentsAreNotDropped(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"put n 6 --if-key job --if-value a --if-key n --if-value 5", "--if-key is repeated"},
		{"put n -6 --for 1s --ttl 2s", "--for or --ttl is repeated"},
		{"--coordinators=127.0.0.1:1, get a", "--coordinators has an empty element"},
		{"--token a get a --token b", "--token is repeated"},
	})
	_, message := parseOnly(t, "load", "")
	require.Contains(t, message, "argument 1 is empty")
	_, message = parseOnly(t, "get", "a", "--token", "\n")
	require.Contains(t, message, "is blank")
	for _, line := range [][]string{
		{"put", "k", "", "--for", "1s", "--for", "1s"},
		{"lock", "k", "--", "program", "--ttl=", "--ttl=1s", ""},
		{"start", "--backend=vr", "--shards=1", "--identity=", "--shards=2"}, // as the chart with extraArgs
		{"restore", "x", "--into=d", "--backend=", "--shards=0"},             // as the Compose file
	} {
		ran, message := parseOnly(t, line...)
		require.NotNil(t, ran, message)
	}
}

func TestAnEmptyVariableIsUnset(t *testing.T) {
	forEachFlag(t, func(_ []string, flag *pflag.Flag) { t.Setenv(cli.EnvName(flag.Name), "") })
	for _, command := range rootCommand(&cli.App{}).Commands() {
		for _, command := range allCommands(command) {
			ran, message := parseOnly(t, strings.Fields(command.CommandPath())[1:]...)
			require.NotNil(t, ran, message)
			require.Zero(t, ran.Flags().NFlag(), command.CommandPath())
		}
	}
}

func TestNoCommandWritesIfTheEnvironmentAsksForADryRun(t *testing.T) {
	t.Setenv("VIEWLINE_DRY_RUN", "true")
	const writers = "put,add,delete,txn,shell,lock,load,revert --apply,user remove,restore,force"
	for line := range strings.SplitSeq(writers, ",") {
		ran, message := parseOnly(t, strings.Fields(line)...)
		require.Nil(t, ran, line)
		require.Contains(t, message, "VIEWLINE_DRY_RUN")
	}
	for line := range strings.SplitSeq("get,status,user list,revert,start,import,nodes remove,upgrade", ",") {
		ran, message := parseOnly(t, strings.Fields(line)...)
		require.NotNil(t, ran, message)
		require.True(t, ran.Flag("dry-run") == nil || ran.Flag("dry-run").Value.String() == "true", line)
	}
}
