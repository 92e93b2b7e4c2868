package main

import (
	"go/ast"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestEveryRuleHasATest fails if no test disables some rule. The searches of the simulators do not count.
func TestEveryRuleHasATest(t *testing.T) {
	module := os.DirFS("../../..")
	packages, err := loadPackages(module)
	require.NoError(t, err)
	others := referencesOfTests(t, module, "replication/vr/storage")
	maps.Copy(others, referencesOfTests(t, module, "clerk"))
	maps.Copy(others, referencesOfTests(t, module, "cmd/viewline/internal/kvcmd"))
	for _, p := range packages {
		if len(p.rules) == 0 {
			continue
		}
		own := referencesOfTests(t, module, p.directory)
		for _, r := range p.rules {
			literal := strconv.Quote(string(r.Name))
			isTested := own[literal] || others[literal] || own["rulefile.Names"]
			assert.True(t, isTested, "no test disables %s of %s", r.Constant, p.directory)
		}
	}
}

// TestTestsNameExistingRules fails if a test misspells a rule, or names one that has been deleted.
func TestTestsNameExistingRules(t *testing.T) {
	module := os.DirFS("../../..")
	packages, err := loadPackages(module)
	require.NoError(t, err)
	exists := map[string]bool{"p.RuleA": true} // the example of this package's tests
	for _, p := range packages {
		for _, r := range p.rules {
			exists[string(r.Name)] = true
		}
	}
	literal := regexp.MustCompile(`"(\w+\.Rule\w*)"`)
	require.NoError(t, walkPackages(module, func(directory string) error {
		files, err := parseFiles(module, directory, true)
		for _, file := range files {
			for _, match := range literal.FindAllStringSubmatch(file.text, -1) {
				assert.True(t, exists[match[1]], "%s: there is no rule %s", file.name, match[1])
			}
		}
		return err
	}))
}

// referencesOfTests returns the names that a package's tests or their helper functions refer to, for the tests that
// depend on the overlay.
func referencesOfTests(t *testing.T, module fs.FS, directory string) map[string]bool {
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
	references := map[string]bool{}
	for name := range direct {
		reached := map[string]bool{}
		for queue := []string{name}; len(queue) > 0; queue = queue[1:] {
			if !reached[queue[0]] {
				reached[queue[0]], queue = true, append(queue, direct[queue[0]]...)
			}
		}
		if strings.HasPrefix(name, "Test") && (reached["omit.Enabled"] || reached["SkipUnlessMutants"]) {
			maps.Copy(references, reached)
		}
	}
	return references
}

// identifiers lists the literals in a node, and its names both with and without their qualifiers.
func identifiers(file *sourceFile, node ast.Node) (names []string) {
	ast.Inspect(node, func(node ast.Node) bool {
		switch node.(type) {
		case *ast.Ident, *ast.SelectorExpr, *ast.BasicLit:
			names = append(names, file.source(node))
		}
		return true
	})
	return names
}
