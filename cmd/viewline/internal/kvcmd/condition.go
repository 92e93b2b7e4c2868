package kvcmd

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/script"
)

const conditionHelp = `With --if-value, --if-absent or --if-version, the command has an effect only if the key meets that
condition. Otherwise the exit code is 9. --if-key applies the condition to another key, such as that
of viewline lock. viewline get --versions prints a key's version; that of an absent key is 0.
For several conditions, use the expect steps of viewline txn.`

// conditionFlags make a write conditional.
type conditionFlags struct {
	app                 *app
	command             *cobra.Command
	key, value, version string
	isAbsent            bool
}

func (a *app) addConditionFlags(command *cobra.Command) *conditionFlags {
	f := &conditionFlags{app: a, command: command}
	flags := command.Flags()
	flags.StringVar(&f.value, "if-value", "", "require the key to have this value")
	flags.BoolVar(&f.isAbsent, "if-absent", false, "require the key to be absent")
	flags.StringVar(&f.version, "if-version", "", "require the key to have this version")
	flags.StringVar(&f.key, "if-key", "", "the key that must meet the condition")
	cli.AllowEmpty(flags, "if-value", "an empty value")
	cli.CommandLineOnly(flags, "if-value", "if-absent", "if-version", "if-key")
	return f
}

func (f *conditionFlags) isSet() bool {
	return slices.ContainsFunc([]string{"if-value", "if-absent", "if-version", "if-key"}, f.command.Flags().Changed)
}

// steps returns the condition, if there is one. Without --if-key, the command must write exactly one key.
func (f *conditionFlags) steps(written ...string) (steps []script.Step, err error) {
	if !f.isSet() {
		return nil, nil
	}
	changed := f.command.Flags().Changed
	if changed("if-value") {
		steps = append(steps, script.Step{Verb: script.Expect, Value: f.value})
	}
	if f.isAbsent {
		steps = append(steps, script.Step{Verb: script.ExpectAbsent})
	}
	if changed("if-version") {
		version, err := script.ParseVersion(f.version)
		if err != nil {
			return nil, cli.Usagef("--if-version: %w", err)
		}
		steps = append(steps, script.Step{Verb: script.ExpectVersion, Version: version})
	}
	if len(steps) != 1 {
		return nil, cli.Usagef("pass exactly one of --if-value, --if-absent and --if-version; " +
			"for several conditions, use the expect steps of viewline txn")
	}
	if changed("if-key") {
		if written, err = f.app.KeyFormat.ParseKeys(f.key); err != nil {
			return nil, err
		}
	}
	if len(written) != 1 {
		return nil, cli.Usagef("name the key of the condition with --if-key")
	}
	steps[0].OID = written[0]
	return steps, nil
}
