package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/viewline/viewline/internal/base/text/keytext"
)

// wrapArgumentErrors marks errors about the arguments of all subcommands as usage errors.
func wrapArgumentErrors(root *cobra.Command) {
	for _, command := range root.Commands() {
		wrapArgumentErrors(command)
		check := command.Args
		switch {
		case takesOnlyCommands(command):
			command.Args = RejectUnknownCommand
			if !command.Runnable() {
				command.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
			}
		case check != nil:
			command.Args = func(cmd *cobra.Command, arguments []string) error {
				err := check(cmd, arguments)
				if usage := (usageError{}); err == nil || errors.As(err, &usage) {
					return err
				}
				return Usagef("wrong number of arguments (%d); usage: %s", len(arguments), cmd.UseLine())
			}
		}
	}
}

// takesOnlyCommands reports whether a command has subcommands, and no arguments of its own.
func takesOnlyCommands(command *cobra.Command) bool {
	return command.HasSubCommands() && command.Use == command.Name()
}

func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Show help for a command",
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, arguments []string) error {
			target, rest, err := cmd.Root().Find(arguments)
			if err != nil {
				return usageError{err}
			}
			if err := RejectUnknownCommand(target, rest); err != nil {
				return err
			}
			target.InitDefaultHelpFlag()
			return target.Help()
		},
	}
}

// freeFormArgument reports whether a command has arguments that may start with -, and what they are.
func freeFormArgument(cmd *cobra.Command) (kind string, has bool) {
	kind, has = map[string]string{
		"put": "a value", "add": "a number", "get": "a key", "scan": "a prefix", "watch": "a prefix",
		"delete": "a key", "where": "a key",
	}[cmd.Name()]
	return kind, has
}

func isNegativeNumber(word string) bool {
	return len(word) > 1 && word[0] == '-' && word[1] >= '0' && word[1] <= '9'
}

// protectNegativeNumbers moves the free-form arguments of a command line behind --, if one is a negative number, which
// would otherwise be parsed as a flag. No flag is a digit.
func protectNegativeNumbers(root *cobra.Command, line []string) []string {
	if !slices.ContainsFunc(line, isNegativeNumber) {
		return line
	}
	cmd, rest, err := root.Find(line)
	if _, freeForm := freeFormArgument(cmd); err != nil || !freeForm || cmd.Parent() != root {
		return line
	}
	flags, arguments := []string{cmd.Name()}, []string{"--"}
	for ; len(rest) > 0 && rest[0] != "--"; rest = rest[1:] {
		switch word := rest[0]; {
		case word == "-" || !strings.HasPrefix(word, "-") || isNegativeNumber(word):
			arguments = append(arguments, word)
		case !takesValue(cmd, word):
			flags = append(flags, word)
		case len(rest) == 1:
			return append(flags, word) // its value is missing
		default:
			flags, rest = append(flags, word, rest[1]), rest[1:]
		}
	}
	return slices.Concat(flags, arguments, rest[min(1, len(rest)):])
}

// takesValue reports whether a word is a flag whose value is the next word.
func takesValue(cmd *cobra.Command, word string) bool {
	flag := cmd.Flag(strings.TrimPrefix(word, "--"))
	if len(word) == len("-o") {
		flag = cmp.Or(cmd.Flags().ShorthandLookup(word[1:]), cmd.InheritedFlags().ShorthandLookup(word[1:]))
	}
	return flag != nil && flag.NoOptDefVal == ""
}

// FlagError turns a flag parsing error into a usage error. If the command takes free-form arguments, the unknown flag
// may be one of them, and the error suggests using --.
func (a *App) FlagError(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); takesOnlyCommands(cmd) && len(words) > 0 {
		return RejectUnknownCommand(cmd, words) // the flag belongs to that command
	}
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) && invalid.GetFlag().Value.Type() == "duration" {
		return Usagef("%w; a duration needs a unit, and the largest is h", ExplainFlagError(err))
	}
	err = ExplainFlagError(err)
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return usageError{err}
	}
	if own := cmd.Flag(flagInsteadOf(unknown.GetSpecifiedName())); own != nil {
		return Usagef("%w; did you mean --%s?", err, own.Name)
	}
	argumentKind, freeForm := freeFormArgument(cmd)
	if !freeForm {
		return usageError{err}
	}
	if unknown.GetSpecifiedShortnames() == "" && unicode.IsLetter(rune(unknown.GetSpecifiedName()[0])) {
		return usageError{err} // a misspelt long flag
	}
	return Usagef("%w; %s that starts with - must follow --: %s", err, argumentKind, a.suggestDoubleDash(cmd))
}

// suggestDoubleDash returns the command line with -- inserted or, if the intent is unclear, the usage line with it.
func (a *App) suggestDoubleDash(cmd *cobra.Command) string {
	words := []string{cmd.CommandPath()}
	var arguments []string
	for rest := a.arguments; len(rest) > 0; rest = rest[1:] {
		switch {
		case rest[0] == "--key-format" && len(rest) > 1:
			rest = rest[1:]
			words = append(words, "--key-format", keytext.ShellQuote(rest[0]))
		case strings.HasPrefix(rest[0], "--key-format="):
			words = append(words, keytext.ShellQuote(rest[0]))
		default:
			arguments = append(arguments, rest[0])
		}
	}
	words = append(words, "--")
	unclear := func(argument string) bool {
		return strings.HasPrefix(argument, "--") || !utf8.ValidString(argument) || strings.ContainsFunc(argument, unicode.IsControl)
	}
	if len(arguments) == 0 || arguments[0] != cmd.Name() || cmd.Args(cmd, arguments[1:]) != nil || slices.ContainsFunc(arguments, unclear) {
		return strings.TrimSuffix(strings.Replace(cmd.UseLine(), cmd.CommandPath(), strings.Join(words, " "), 1), " [flags]")
	}
	for _, argument := range arguments[1:] {
		words = append(words, keytext.ShellQuote(argument))
	}
	return strings.Join(words, " ")
}
