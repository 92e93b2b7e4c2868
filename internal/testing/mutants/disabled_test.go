package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var disabled = flag.String("disabled", "", "the file in which the tests of `make mutants` recorded the disabled rules")

// TestEveryRuleWasDisabled is the last step of `make mutants`. It fails if no test reached the mutant of some rule, for
// example because the test was skipped or not selected.
func TestEveryRuleWasDisabled(t *testing.T) {
	if *disabled == "" {
		t.Skip("run `make mutants`")
	}
	records, err := os.ReadFile(*disabled)
	require.NoError(t, err)
	packages, err := loadPackages(os.DirFS("../../.."))
	require.NoError(t, err)
	for _, p := range packages {
		for _, file := range p.files {
			for name, number := range ruleNumbers(t, file) {
				record := fmt.Sprintf("rule %v github.com/viewline/viewline/%s.", number, p.directory)
				if !strings.Contains(string(records), record) {
					t.Errorf("%s of %s was never disabled", name, p.directory)
				}
			}
		}
	}
}

// ruleNumbers evaluates the rules that a file declares.
func ruleNumbers(t *testing.T, file *sourceFile) map[string]constant.Value {
	t.Helper()
	rules := file.rules()
	if len(rules) == 0 {
		return nil
	}
	set := token.NewFileSet()
	syntax, err := parser.ParseFile(set, file.name, strings.ReplaceAll(file.text, "omit.Rule", "uint8"), 0)
	require.NoError(t, err)
	config := types.Config{Error: func(error) {}} // the constants need neither imports nor other files
	checked, _ := config.Check("", set, []*ast.File{syntax}, nil)
	numbers := map[string]constant.Value{}
	for _, r := range rules {
		numbers[r.constant] = checked.Scope().Lookup(r.constant).(*types.Const).Val()
	}
	return numbers
}
