// Typecheck checks the module and its dependencies for the platforms in its arguments, such as darwin/arm64. It takes a
// fraction of the time of a build for them.
package main

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	for _, platform := range os.Args[1:] {
		if err := check(platform); err != nil {
			fmt.Fprintf(os.Stderr, "typecheck: %s: %v\n", platform, err)
			os.Exit(1)
		}
	}
}

func check(platform string) error {
	system, architecture, _ := strings.Cut(platform, "/")
	environment := append(os.Environ(), "GOOS="+system, "GOARCH="+architecture)
	// With the syntax of all dependencies, nothing is compiled.
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax, Env: environment}, "./...")
	if err != nil {
		return err
	}
	if errors := packages.PrintErrors(loaded); errors > 0 || len(loaded) == 0 {
		return fmt.Errorf("%d errors in %d packages", errors, len(loaded))
	}
	return nil
}
