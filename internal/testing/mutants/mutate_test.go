package main

import (
	"encoding/json"
	"go/format"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// example returns a module with one package, whose only rule is RuleA.
func example(body, edits string) fstest.MapFS {
	return fstest.MapFS{
		"p/testdata/rules.txt":   {Data: []byte("RuleA: a rule.\n")},
		"p/p.go":                 {Data: []byte("package p\ntype T struct {\nx int\n}\nfunc (r *T) f() bool {\n" + body + "\n}\n")},
		"p/testdata/mutants.txt": {Data: []byte(edits)},
		"p/testdata/mutants.go":  {Data: []byte("package p\n")},
	}
}

func TestMutate(t *testing.T) {
	for _, test := range []struct{ name, body, edits, want string }{
		{"if", "if a || b { // rule: A\n}", "", "if (a || b) && !r.omits(RuleA) {"},
		{"forced true", "if a { // 3c; rule: A (true)\n}", "", "if (a) || r.omits(RuleA) {"},
		{"else if", "if a {\n} else if b { // rule: A\n}", "", "if a { } else if (b) && !r.omits(RuleA) {"},
		{"for", "for a { // rule: A\n}", "", "for (a) && !r.omits(RuleA) {"},
		{"case", "switch {\ncase a, b: // rule: A\n}", "", "case (a) && !r.omits(RuleA), (b) && !r.omits(RuleA):"},
		{"return", "return a // rule: A", "", "return (a) && !r.omits(RuleA)"},
		{"marker above a statement", "// rule: A\ng()", "", "if !r.omits(RuleA) { g() }"},
		{"replacement", "g(1,\n2) // rule: A", "# comment\nrule A\n- 1, 2\n+ 3", "{ g(3) // rule: A"},
		{"insertion", "g() // rule: A", "rule A in T.f\n+ h()", "h() g() // rule: A"},
		{"nested markers", "if a { // rule: A\ng() // rule: A\n}", "rule A\n- g()\n+ h()", "if (a) && !r.omits(RuleA) { // rule: A h() //"},
		{"field", "g() // rule: A", "in T\n+ y int", "x int y int }"},
		{"start of a function", "g() // rule: A", "in T.f\n+ h()", "bool { h() if !r.omits"},
		{"signature", "g() // rule: A", "in T.f\n- f()\n+ f(y int)", "f(y int) bool"},
	} {
		t.Run(test.name, func(t *testing.T) {
			sources, err := mutateModule(example(test.body, test.edits))
			require.NoError(t, err)
			formatted, err := format.Source([]byte(sources["p/p.go"]))
			require.NoError(t, err)
			require.Contains(t, strings.Join(strings.Fields(string(formatted)), " "), test.want)
			require.Contains(t, sources, "p/mutants.go")
			require.Contains(t, sources["p/mutant_rules.go"], `const RuleA = "p.RuleA"`)
		})
	}
}

func TestMutateRejects(t *testing.T) {
	for _, test := range []struct{ body, edits, want string }{
		{"g()", "", "p: RuleA has no marker"},
		{"g() // rule: A, B", "", "p/p.go:6: there is no RuleB"},
		{"g()\n// rule: A", "", "the marker is not at a statement"},
		{"for { // rule: A\n}", "", "needs an edit"},
		{"g() // rule: A", "rule A\n- h()\n+ i()", "mutants.txt:1: the edit matches 0 statements"},
		{"g() // rule: A\ng() // rule: A", "rule A\n- g()\n+ i()", "matches 2 statements"},
		{"g() // rule: A\ng()", "in T.f\n- g()\n+ i()", "matches 2 places in T.f"},
		{"g() // rule: A", "in T.g\n+ i()", "does not declare T.g"},
		{"g(1) // rule: A", "rule A\n- g(1)\n+ h()\nin T.f\n- 1\n+ 2", "two edits overlap"},
		{"g() // rule: A", "rule A\n+ h()\n- g()", "mutants.txt:3: expected a header"},
	} {
		_, err := mutateModule(example(test.body, test.edits))
		require.ErrorContains(t, err, test.want)
	}
}

// TestOverlayOfThisModule detects an edit that no longer matches the code, without the cost of `make mutants`.
func TestOverlayOfThisModule(t *testing.T) {
	directory := t.TempDir()
	require.NoError(t, writeOverlay("../../..", directory))
	text, err := os.ReadFile(filepath.Join(directory, "overlay.json"))
	require.NoError(t, err)
	var overlay struct{ Replace map[string]string }
	require.NoError(t, json.Unmarshal(text, &overlay))
	require.Greater(t, len(overlay.Replace), 30)
	for _, mutated := range overlay.Replace {
		text, err := os.ReadFile(mutated)
		require.NoError(t, err)
		_, err = format.Source(text)
		require.NoError(t, err, mutated)
	}
}

func TestRuleWithoutStatementIsRejected(t *testing.T) {
	module := example("g() // rule: A", "")
	module["p/testdata/rules.txt"].Data = []byte("# Heading.\nRuleA:\n")
	_, err := mutateModule(module)
	require.ErrorContains(t, err, "p/testdata/rules.txt:2: expected `RuleName: statement`")
}
