package main

import (
	"flag"
	"fmt"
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
		for _, r := range p.rules {
			record := fmt.Sprintf("%s github.com/viewline/viewline/%s.", r.Name, p.directory)
			if !strings.Contains(string(records), record) {
				t.Errorf("%s of %s was never disabled", r.Constant, p.directory)
			}
		}
	}
}
