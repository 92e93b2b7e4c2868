package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The annotations of the flags and commands that checkArguments exempts from one of its rules.
const (
	mayBeEmpty  = "may-be-empty"
	overridable = "overridable"
)

// AllowEmpty gives an empty value of a flag a meaning, and adds that to the flag's help.
func AllowEmpty(flags *pflag.FlagSet, name, meaning string) {
	_ = flags.SetAnnotation(name, mayBeEmpty, []string{"true"}) // the flag exists
	flags.Lookup(name).Usage += ` ("": ` + meaning + ")"
}

// AllowEmptyArguments lets the positional arguments of a command be empty, as a value or a prefix may be.
func AllowEmptyArguments(command *cobra.Command) { annotate(command, mayBeEmpty) }

// Overridable lets a later value of each flag replace an earlier one, so that a wrapper such as the Helm chart can
// pass defaults. It is only for settings, never for a flag that guards or selects data.
func Overridable(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		_ = flags.SetAnnotation(name, overridable, []string{"true"}) // the flag exists
	}
}

func annotate(command *cobra.Command, name string) {
	if command.Annotations == nil {
		command.Annotations = map[string]string{}
	}
	command.Annotations[name] = "true"
}

// checkArguments fails if a command would drop a part of its command line: a value that a later one replaces, or an
// empty one, which usually comes from an unset shell variable and would look like an absent flag.
func checkArguments(cmd *cobra.Command, line []string) error {
	_, words, err := cmd.Root().Find(line)
	if err != nil {
		return Usage(err)
	}
	// A flag keeps only its last value, so the line is parsed again, without setting anything.
	flags := pflag.NewFlagSet(cmd.Name(), pflag.ContinueOnError)
	flags.SetNormalizeFunc(cmd.Flags().GetNormalizeFunc())
	flags.AddFlagSet(cmd.Flags())
	given := map[string][]string{}
	err = flags.ParseAll(words, func(flag *pflag.Flag, value string) error {
		given[flag.Name] = append(given[flag.Name], value)
		return cmp.Or(checkNotEmpty(flag, value), checkNotReplaced(flag, given[flag.Name]))
	})
	if err != nil {
		return err
	}
	if i := slices.Index(flags.Args(), ""); i >= 0 && cmd.Annotations[mayBeEmpty] == "" {
		return Usagef("argument %d is empty; usage: %s", i+1, cmd.UseLine())
	}
	return nil
}

func checkNotEmpty(flag *pflag.Flag, value string) error {
	switch {
	case flag.Annotations[mayBeEmpty] != nil:
		return nil
	case value == "":
		return Usagef("%s is empty; pass a value, or omit the flag", namesOf(flag))
	case flag.Value.Type() == "stringSlice" && slices.Contains(strings.Split(value, ","), ""):
		return Usagef("%s has an empty element: %q", namesOf(flag), value)
	}
	return nil
}

// checkNotReplaced fails if the last of a flag's values so far replaces an earlier one.
func checkNotReplaced(flag *pflag.Flag, values []string) error {
	if _, isList := flag.Value.(pflag.SliceValue); isList || flag.Annotations[overridable] != nil {
		return nil
	}
	if flag.Value.Type() == "stringToString" {
		return checkPairs(flag, strings.Join(values, ","))
	}
	if values[len(values)-1] != values[0] { // the message omits them, because they may be secrets
		return Usagef("%s is repeated with different values; pass it once", namesOf(flag))
	}
	return nil
}

// checkPairs fails if a list of NAME=VALUE gives a name two values.
func checkPairs(flag *pflag.Flag, list string) error {
	values := map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(pair, "=")
		if earlier, isRepeated := values[name]; isRepeated && earlier != value {
			return Usagef("%s has different values for %q; pass one", namesOf(flag), name)
		}
		values[name] = value
	}
	return nil
}

// namesOf returns the name of a flag for a message, with its alias.
func namesOf(flag *pflag.Flag) string {
	return "--" + strings.Join(append([]string{flag.Name}, flag.Annotations[aliasOf]...), " or --")
}
