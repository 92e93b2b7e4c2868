package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// EnvName returns the name of a flag's environment variable: VIEWLINE_ and the flag's name.
func EnvName(flag string) string {
	return "VIEWLINE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// setFromEnvironment sets every flag that is not on the command line from its environment variable. VIEWLINE_HELP
// and VIEWLINE_VERSION are ignored, because such names are common for other purposes.
func setFromEnvironment(flags *pflag.FlagSet, lookup func(string) (string, bool)) error {
	var failure error
	flags.VisitAll(func(flag *pflag.Flag) {
		value, ok := lookup(EnvName(flag.Name))
		if !ok || flag.Changed || flag.Name == "help" || flag.Name == "version" || failure != nil {
			return
		}
		if err := flags.Set(flag.Name, value); err != nil {
			failure = Usagef("%s: %w", EnvName(flag.Name), ExplainFlagError(err))
		}
	})
	return failure
}

// ExplainFlagError returns the error of a flag's value. For a number, strconv's error names a function of Go: say what is needed.
func ExplainFlagError(err error) error {
	var invalid *pflag.InvalidValueError
	var number *strconv.NumError
	if !errors.As(err, &invalid) || !errors.As(err, &number) {
		return err
	}
	need := "need a whole number"
	switch kind := invalid.GetFlag().Value.Type(); {
	case errors.Is(err, strconv.ErrRange):
		need = "the number is out of range"
	case kind == "bool":
		need = "need true or false"
	case strings.HasPrefix(kind, "uint"):
		need = "need a whole number, 0 or more"
	case strings.HasPrefix(kind, "float"):
		need = "need a number"
	}
	return fmt.Errorf("%s%s", strings.TrimSuffix(err.Error(), number.Error()), need)
}
