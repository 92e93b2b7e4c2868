package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// variableUsages returns the distinct descriptions of the flags that read each environment variable, by flag name.
func variableUsages(root *cobra.Command) map[string][]string {
	usages := map[string][]string{}
	for commands := []*cobra.Command{root}; len(commands) > 0; commands = commands[1:] {
		commands = append(commands, commands[0].Commands()...)
		commands[0].LocalFlags().VisitAll(func(flag *pflag.Flag) {
			readsVariable := flag.Name != "help" && !strings.Contains(flag.Usage, "(command line only)")
			if readsVariable && !slices.Contains(usages[flag.Name], flag.Usage) {
				usages[flag.Name] = append(usages[flag.Name], flag.Usage)
			}
		})
	}
	return usages
}

// A variable that is set for one command must not mean something else to another. If this test finds a new name, use
// cli.CommandLineOnly, or list the name once you have checked that all its flags have one meaning.
func TestEachVariableHasOneMeaning(t *testing.T) {
	const reviewed = `authority backend callers clerks cluster config dry-run durability duration for-restore
		group kind leases listen log memory no-wait out placement repeats replicas seed shards theta tls
		token-file trace tree wide witness`
	var found []string
	for name, usages := range variableUsages(commandTree(t)) {
		if len(usages) > 1 {
			found = append(found, name)
		}
	}
	require.ElementsMatch(t, strings.Fields(reviewed), found)
}

func TestVariablesDoNotChangeWhatIsReadOrWritten(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a old", "put b old")
		at, _ := f.snapshot()
		time.Sleep(time.Second)
		f.Setenv("VIEWLINE_FOR", "720h")
		require.Contains(f, f.run("put a new").err, "VIEWLINE_FOR is ignored")
		f.run("put b new --ttl 1h")
		_, objects := f.snapshot()
		require.Zero(f, objects[0].Expires)
		require.NotZero(f, objects[1].Expires)

		want := f.run("scan -o json").out
		for name, value := range map[string]string{
			"at": fmt.Sprint(uint64(at)), "age": "900ms", "limit": "1", "reverse": "true", "keys-only": "true",
		} {
			f.Setenv(cli.EnvName(name), value)
			got := f.run("scan -o json")
			require.Equal(f, want, got.out)
			require.Contains(f, got.err, cli.EnvName(name)+" is ignored")
			require.Equal(f, "new\n", f.run("get a").out)
		}
	})
}

func TestVariablesDoNotAcceptALossOrSelectKeys(t *testing.T) {
	usages := variableUsages(commandTree(t))
	for _, name := range []string{"accept-loss", "key", "from", "name"} {
		require.Empty(t, usages[name], name)
	}
	require.Contains(t, usages["for"][0], "lifetime of the token", "a token must not become permanent")
}
