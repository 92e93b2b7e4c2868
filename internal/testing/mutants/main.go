// Command mutants generates a build overlay in which tests can disable each safety rule. Shipped code contains
// only the correct logic. `make mutants` runs this command and then `go test -overlay DIRECTORY/overlay.json`.
//
// Usage, in the root of the module:
//
//	go run ./internal/testing/mutants DIRECTORY
//
// # Markers
//
// A package states its rules in testdata/rules.txt; see package rulefile. A comment marks each statement that
// implements one, either at the end of the statement's line or on the line above. The marker omits the prefix Rule, and
// may follow other text:
//
//	if m.First > r.log.last()+1 { // rule: NoGap
//
// By default, the overlay makes the condition of the marked if, for, case or return statement false while
// r.omits(RuleNoGap), where r is the receiver. With "rule: NoGap (true)" the condition becomes true. Any other
// statement is skipped. One marker can list several rules, separated by commas.
//
// # Edits
//
// A mutant that needs more is an edit in the package's testdata/mutants.txt. An edit is a header, then "-" lines
// with the text to replace, then "+" lines with its replacement. Differences in white space are ignored, and lines
// that start with # are comments.
//
//	rule NoGap
//	- m.First > r.log.last()+1
//	+ m.First > r.log.last()+1 && !r.omits(RuleNoGap)
//
// The header selects where the edit applies:
//
//   - "rule NoGap": the statement with that marker that contains the text, instead of the default. The first
//     occurrence is replaced. Without "-" lines, the edit is inserted before the statement.
//   - "rule NoGap in Replica.onPrepare": the same, among the markers of one function.
//   - "in newStore", "in Store.fold", "in Store": a declaration, which must contain the text once. Without "-"
//     lines, the edit adds fields to a struct, or statements to the start of a function.
//
// The overlay also adds a constant for each rule, and testdata/mutants.go, to the package. That file holds the omits
// and SetOmitted methods, and other code that only mutants need.
//
// The command fails if an edit does not match exactly one place, if a marker names no rule, or if a rule has no
// marker. `make mutants` ends with a test of this package, which fails if some rule was never disabled.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./internal/testing/mutants DIRECTORY")
		os.Exit(2)
	}
	if err := writeOverlay(".", os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// writeOverlay writes the mutated sources of the module at root, and overlay.json, into a directory.
func writeOverlay(root, directory string) error {
	sources, err := mutateModule(os.DirFS(root))
	if err != nil {
		return err
	}
	replace := map[string]string{}
	for name, text := range sources {
		target := filepath.Join(directory, name+".mutated") // the suffix hides the file from ./...
		if err := errors.Join(os.MkdirAll(filepath.Dir(target), 0o750), os.WriteFile(target, []byte(text), 0o600)); err != nil {
			return err
		}
		original, err := filepath.Abs(filepath.Join(root, name))
		if err != nil {
			return err
		}
		if replace[original], err = filepath.Abs(target); err != nil {
			return err
		}
	}
	overlay, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(directory, "overlay.json"), overlay, 0o600)
}

// mutateModule returns the text of every file that the overlay replaces or adds, by path.
func mutateModule(module fs.FS) (map[string]string, error) {
	packages, err := loadPackages(module)
	if err != nil {
		return nil, err
	}
	sources := map[string]string{}
	for _, p := range packages {
		err = errors.Join(err, p.mutate(sources))
	}
	return sources, err
}
