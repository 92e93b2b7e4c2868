package cli

import (
	"context"
	"errors"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/internal/node/config"
)

// EnvName returns the name of a flag's environment variable: VIEWLINE_ and the flag's name.
func EnvName(flag string) string {
	return "VIEWLINE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// commandLineOnly is the annotation of a flag without an environment variable.
const commandLineOnly = "command-line-only"

// CommandLineOnly makes flags ignore their environment variables. It is for flags that change which keys a command
// affects, and for those whose variable means something else to another command.
func CommandLineOnly(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		_ = flags.SetAnnotation(name, commandLineOnly, []string{"true"}) // the flag exists
		flags.Lookup(name).Usage += " (command line only)"
	}
}

// WarnOfIgnoredVariables warns of each variable that would change a flag if that were not CommandLineOnly.
func (a *App) WarnOfIgnoredVariables(flags *pflag.FlagSet) {
	flags.VisitAll(func(flag *pflag.Flag) {
		name := EnvName(flag.Name)
		value := strings.TrimSpace(os.Getenv(name))
		differs := value != "" && !strings.EqualFold(value, flag.DefValue)
		if differs && !flag.Changed && flag.Annotations[commandLineOnly] != nil {
			fmt.Fprintf(a.Err, "viewline: %s is ignored; pass --%s on the command line\n", name, flag.Name)
		}
	})
}

// aliasOf is the annotation with the other name of a flag.
const aliasOf = "alias"

// Alias gives a flag another name.
func Alias(flags *pflag.FlagSet, name, alias string) {
	flags.Lookup(name).Usage += " (alias: --" + alias + ")"
	_ = flags.SetAnnotation(name, aliasOf, []string{alias}) // the flag exists
	normalize := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(flags *pflag.FlagSet, given string) pflag.NormalizedName {
		if given == alias {
			given = name
		}
		return normalize(flags, given)
	})
}

// setFromEnvironment sets every flag that is not on the command line from its environment variable, unless that
// is empty. VIEWLINE_HELP and VIEWLINE_VERSION are ignored, because such names are common for other purposes.
func setFromEnvironment(flags *pflag.FlagSet, lookup func(string) string) error {
	var failure error
	flags.VisitAll(func(flag *pflag.Flag) {
		value := lookup(EnvName(flag.Name))
		isIgnored := flag.Name == "help" || flag.Name == "version" || flag.Annotations[commandLineOnly] != nil
		if value == "" || flag.Changed || isIgnored || failure != nil {
			return
		}
		if err := flags.Set(flag.Name, value); err != nil {
			failure = Usagef("%s: %w", EnvName(flag.Name), ExplainFlagError(err))
		}
	})
	return failure
}

// ExplainFlagError says in plain words why a number is invalid. It names the flag's alias too, because the parser does
// not say which name was given.
func ExplainFlagError(err error) error {
	invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok {
		return err
	}
	flag, cause := invalid.GetFlag(), invalid.Unwrap()
	if len(flag.Annotations[aliasOf]) > 0 {
		err = fmt.Errorf(`invalid argument %q for "--%s" or "--%s" flag: %w`,
			invalid.GetValue(), flag.Name, flag.Annotations[aliasOf][0], cause)
	}
	if fault := numberFault(flag.Value.Type(), invalid.GetValue(), cause); fault != "" {
		return errors.New(strings.TrimSuffix(err.Error(), cause.Error()) + fault)
	}
	return err
}

// numberFault returns what is wrong with the value of a numeric flag, or "" if the parser has said that. For a list,
// the parser names a Go function, and it calls an integer that is out of range no integer.
func numberFault(kind, value string, cause error) string {
	number, isInteger := new(big.Int).SetString(value, 0)
	isUnsigned := strings.HasPrefix(kind, "uint")
	isOfKind := isInteger && (strings.HasPrefix(kind, "int") || (isUnsigned && number.Sign() >= 0))
	switch {
	case isOfKind || errors.Is(cause, strconv.ErrRange):
		return "the number is out of range"
	case !errors.Is(cause, strconv.ErrSyntax):
		return ""
	case isUnsigned:
		return "must be a non-negative integer"
	case strings.HasPrefix(kind, "int"):
		return "must be an integer"
	default:
		return "must be a number"
	}
}

// ParseGroup parses a group argument: a shard number, or "coordinator".
func ParseGroup(text string) (uint32, error) {
	if text == "coordinator" {
		return config.CoordinatorGroup, nil
	}
	number, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0, Usagef("invalid group %q: must be a shard number or \"coordinator\"", text)
	}
	return uint32(number), nil
}

// TreeDirectory returns the absolute path of the first argument or, without one, the source tree of the Go
// installation.
func TreeDirectory(ctx context.Context, arguments []string) (string, error) {
	if len(arguments) > 0 {
		return filepath.Abs(arguments[0])
	}
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", Usagef("no directory was given, and the Go installation was not found: %w", err)
	}
	return filepath.Join(strings.TrimSpace(string(root)), "src"), nil
}
