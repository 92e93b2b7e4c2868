package main

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite the generated part of docs/internals/MUTATIONS.md")

const (
	page          = "../../docs/internals/MUTATIONS.md"
	generatedMark = "<!-- Generated from the comments in rules.go by `go test ./internal/mutants -update`. -->\n"
)

// TestEveryRuleHasATestAndIsDocumented fails if no test disables some rule, or if docs/internals/MUTATIONS.md is out of
// date.
func TestEveryRuleHasATestAndIsDocumented(t *testing.T) {
	module := os.DirFS("../..")
	packages, err := loadPackages(module)
	require.NoError(t, err)
	others := referencesOfTests(t, module, "sim/group")
	for test, references := range referencesOfTests(t, module, "sim/cluster") {
		maps.DeleteFunc(references, func(name string, _ bool) bool { return !strings.HasPrefix(name, "coordinator.") })
		others[test+" of the cluster simulator"] = references
	}
	for test, references := range referencesOfTests(t, module, "replication/vr/storage") {
		others[test+" of replication/vr/storage"] = references
	}
	var generated strings.Builder
	for _, p := range packages {
		if len(p.rules) > 0 {
			describeRules(t, &generated, p, referencesOfTests(t, module, p.directory), others)
		}
	}
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	introduction, current, found := strings.Cut(string(text), generatedMark)
	require.True(t, found)
	if *update {
		require.NoError(t, os.WriteFile(page, []byte(introduction+generatedMark+generated.String()), 0o600))
		return
	}
	require.Equal(t, generated.String(), current, "run `go test ./internal/mutants -update`")
}

// describeRules writes a package's section. A test that covers most of the rules is named only once.
func describeRules(t *testing.T, out *strings.Builder, p *sourcePackage, own, others map[string]map[string]bool) {
	t.Helper()
	tests, uses, common := make([]string, len(p.rules)), map[string]int{}, ""
	for i, r := range p.rules {
		qualified := path.Base(p.directory) + ".Rule" + r.name
		tests[i] = cmp.Or(testThatNames(own, r.constant), testThatNames(own, "ruleCount"),
			testThatNames(own, qualified), testThatNames(others, qualified))
		require.NotEmpty(t, tests[i], "no test disables Rule%s of %s", r.name, p.directory)
		if uses[tests[i]]++; 2*uses[tests[i]] > len(p.rules) {
			common = tests[i]
		}
	}
	fmt.Fprintf(out, "\n## %s\n\n", p.directory)
	if common != "" {
		fmt.Fprintf(out, "Default test: %s.\n\n", common)
	}
	for i, r := range p.rules {
		meaning, ok := strings.CutPrefix(strings.Join(strings.Fields(r.comment), " "), r.constant+": ")
		require.True(t, ok, "the comment of Rule%s in %s must start with its name and a colon", r.name, p.directory)
		meaning, _, _ = strings.Cut(meaning, ". ")
		fmt.Fprintf(out, "- `%s`: %s.", r.name, strings.TrimSuffix(meaning, "."))
		if tests[i] != common {
			fmt.Fprintf(out, " (%s)", tests[i])
		}
		out.WriteString("\n")
	}
}

// testThatNames returns the most specific test that refers to an identifier, or "".
func testThatNames(references map[string]map[string]bool, identifier string) (best string) {
	for _, test := range slices.Sorted(maps.Keys(references)) {
		if references[test][identifier] && (best == "" || len(references[test]) < len(references[best])) {
			best = test
		}
	}
	return best
}

// referencesOfTests returns, for each test of a package that depends on the overlay, the rules that it or its
// helper functions refer to.
func referencesOfTests(t *testing.T, module fs.FS, directory string) map[string]map[string]bool {
	t.Helper()
	files, err := parseFiles(module, directory, true)
	require.NoError(t, err)
	direct := map[string][]string{}
	for _, file := range files {
		for _, declaration := range file.syntax.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok {
				direct[function.Name.Name] = append(direct[function.Name.Name], identifiers(file, function.Body)...)
			}
		}
	}
	references, ruleName := map[string]map[string]bool{}, regexp.MustCompile(`Rule|^rule[A-Z]`)
	for name := range direct {
		reached := map[string]bool{}
		for queue := []string{name}; len(queue) > 0; queue = queue[1:] {
			if !reached[queue[0]] {
				reached[queue[0]], queue = true, append(queue, direct[queue[0]]...)
			}
		}
		if strings.HasPrefix(name, "Test") && (reached["omit.Enabled"] || reached["SkipUnlessMutants"]) {
			maps.DeleteFunc(reached, func(name string, _ bool) bool { return !ruleName.MatchString(name) })
			references[name] = reached
		}
	}
	return references
}

// identifiers lists the names in a node, both with and without their qualifiers.
func identifiers(file *sourceFile, node ast.Node) (names []string) {
	ast.Inspect(node, func(node ast.Node) bool {
		switch node.(type) {
		case *ast.Ident, *ast.SelectorExpr:
			names = append(names, file.source(node))
		}
		return true
	})
	return names
}
