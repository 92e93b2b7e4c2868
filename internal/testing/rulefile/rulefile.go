// Package rulefile reads testdata/rules.txt, in which a package states its safety rules:
//
//	# A heading, which applies to the rules below it.
//
//	RuleNoGap: a backup appends an entry only directly after the last one of its log. A statement may continue
//	    on indented lines.
package rulefile

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/viewline/viewline/internal/base/omit"
)

// Name is the path of the file within a package.
const Name = "testdata/rules.txt"

// Rule is one rule of a file.
type Rule struct {
	// Name is how tests refer to the rule, such as "core.RuleNoGap".
	Name omit.Rule
	// Constant is how mutants refer to it, such as RuleNoGap.
	Constant string
	// Heading is the nearest comment line above the rule.
	Heading string
}

// Parse returns the rules in the text of a package's file.
func Parse(directory, text string) (rules []Rule, err error) {
	statement := regexp.MustCompile(`^(Rule[A-Z]\w*): \S`)
	heading := ""
	for i, line := range strings.Split(text, "\n") {
		switch match := statement.FindStringSubmatch(line); {
		case match != nil:
			name := omit.Rule(path.Base(directory) + "." + match[1])
			rules = append(rules, Rule{Name: name, Constant: match[1], Heading: heading})
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimSpace(line[1:])
		case line != "" && line[0] != ' ':
			return nil, fmt.Errorf("%s:%d: expected `RuleName: statement`, but found %q", path.Join(directory, Name), i+1, line)
		}
	}
	return rules, nil
}

// Read returns the rules of the package in a directory. It fails the test if there are none.
func Read(t testing.TB, directory string) []Rule {
	t.Helper()
	directory, err := filepath.Abs(directory)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(directory, Name))
	if err != nil {
		t.Fatal(err)
	}
	rules, err := Parse(filepath.ToSlash(directory), string(text))
	if err != nil {
		t.Fatal(err)
	}
	if len(rules) == 0 {
		t.Fatalf("%s states no rule", directory)
	}
	return rules
}

// Names returns the names of the rules that Read returns.
func Names(t testing.TB, directory string) (names []omit.Rule) {
	t.Helper()
	for _, rule := range Read(t, directory) {
		names = append(names, rule.Name)
	}
	return names
}
