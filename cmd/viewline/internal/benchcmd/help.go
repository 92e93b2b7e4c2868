package benchcmd

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ungroupedFlagsMax is the largest number of flags that a command's help shows in one list.
const ungroupedFlagsMax = 12

// flagGroup is a section of the help. It shows those of its flags that the command has, in this order.
type flagGroup struct {
	title string
	names []string
}

func flagGroups() []flagGroup {
	return []flagGroup{
		{"Sweep", []string{"vary", "repeats", "precision", "budget", "quick", "busy-retries"}},
		{"Workload", []string{"kind", "mix", "ycsb", "warehouses", "keys", "theta", "value-bytes", "seed"}},
		{"Transaction", []string{
			"reads", "writes", "write-fraction", "read-only-fraction", "sequential", "bounded",
			"spread", "one-shard", "any-shards", "think", "stall", "stall-fraction",
		}},
		{"Concurrency Control", []string{
			"concurrency", "backoff", "backoff-limit", "consistent-reads", "staleness", "read-deadline",
		}},
		{"Load", []string{"callers", "clerks", "clients", "rate", "offered", "deadline", "warm-up", "duration"}},
		{"Cluster", []string{
			"shards", "replicas", "placement", "backend", "log", "leases", "memory", "together", "tls",
		}},
		{"Fault and Network", []string{"fault", "regions"}},
		{"Output", []string{"wide", "format", "progress", "echo"}},
	}
}

// groupFlagsInHelp replaces cobra's alphabetical list of flags in the help of a command and its subcommands. A usage
// template could do the same, but its reflection would keep the linker from removing unused methods.
func groupFlagsInHelp(parent *cobra.Command) {
	printStandard := parent.UsageFunc()
	parent.SetUsageFunc(func(command *cobra.Command) error {
		out := command.OutOrStderr()
		var standard strings.Builder
		command.SetOut(&standard)
		defer command.SetOut(out)
		if err := printStandard(command); err != nil {
			return err
		}
		flags := command.LocalFlags()
		text := strings.Replace(standard.String(), flagSection("Flags", flags), groupedFlags(flags), 1)
		_, err := io.WriteString(out, text)
		return err
	})
}

// groupedFlags returns the sections of the help for these flags. Flags without a group come last.
func groupedFlags(flags *pflag.FlagSet) string {
	var text strings.Builder
	var grouped []string
	for _, group := range flagGroups() {
		members := pflag.NewFlagSet(group.title, pflag.ContinueOnError)
		members.SortFlags = false
		for _, name := range group.names {
			if flag := flags.Lookup(name); flag != nil {
				members.AddFlag(flag)
				grouped = append(grouped, name)
			}
		}
		text.WriteString(flagSection(group.title+" Flags", members))
	}
	if len(grouped) <= ungroupedFlagsMax {
		return flagSection("Flags", flags)
	}
	others := pflag.NewFlagSet("Other", pflag.ContinueOnError)
	flags.VisitAll(func(flag *pflag.Flag) {
		if !slices.Contains(grouped, flag.Name) {
			others.AddFlag(flag)
		}
	})
	return text.String() + flagSection("Other Flags", others)
}

func flagSection(title string, flags *pflag.FlagSet) string {
	if !flags.HasAvailableFlags() {
		return ""
	}
	return "\n" + title + ":\n" + flags.FlagUsages()
}
