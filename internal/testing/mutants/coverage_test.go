package main

import (
	"go/ast"
	"io/fs"
	"maps"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestEveryRuleHasATestAndAComment fails if no test disables some rule, or if its comment does not state it.
// The searches of the simulators do not count.
func TestEveryRuleHasATestAndAComment(t *testing.T) {
	module := os.DirFS("../../..")
	packages, err := loadPackages(module)
	require.NoError(t, err)
	others := referencesOfTests(t, module, "replication/vr/storage")
	maps.Copy(others, referencesOfTests(t, module, "clerk"))
	for _, p := range packages {
		if len(p.rules) == 0 {
			continue
		}
		own := referencesOfTests(t, module, p.directory)
		for _, r := range p.rules {
			qualified := path.Base(p.directory) + ".Rule" + r.name
			assert.True(t, own[r.constant] || own["ruleCount"] || own[qualified] || others[qualified],
				"no test disables %s of %s", r.constant, p.directory)
			assert.True(t, strings.HasPrefix(r.comment, r.constant+":"),
				"the comment of %s in %s must start with its name and a colon", r.constant, p.directory)
		}
	}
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
