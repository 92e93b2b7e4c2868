package cluster

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the seeds that TestEveryRuleIsMissed searches for into its table")

// record writes the first seed that detects the mutant into the table.
func (m *mutant) record(t *testing.T, seed uint64) {
	t.Helper()
	pkg, rule, _ := strings.Cut(m.name, ".")
	rewrite(t, "rules_test.go", `(?s)(\{\s*"`+pkg+`\.`+rule+`", .*?, )\d+(,?\s*\},\n)`, func(parts []string) string {
		return fmt.Sprint(parts[1], seed, parts[2])
	})
}

// rewrite replaces the only match of a pattern in a file.
func rewrite(t *testing.T, path, pattern string, replace func(parts []string) string) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	matches := regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
	require.Len(t, matches, 1, "%s: %s", path, pattern)
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(text), matches[0][0], replace(matches[0]), 1)), 0o600))
}
