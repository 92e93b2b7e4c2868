package archtest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The limits of the special cases of turns and the gate in the client, and of those of the wait queues in the shard.
const clientCasesMax, shardCasesMax = 102, 17

// countRules returns the number of rules that a file declares after some text.
func countRules(t *testing.T, file, after string) int {
	_, text, _ := strings.Cut(readDocument(t, file), after)
	count := len(regexp.MustCompile(`(?m)^\t[rR]ule[A-Z]`).FindAllString(text, -1))
	require.Positive(t, count, file)
	return count
}

func TestSpecialCasesAreFew(t *testing.T) {
	const advice = "replace a special case, or find a general rule; see docs/internals/HOT-KEYS.md#changing-a-rule"
	client := countRules(t, "internal/parts/contention/turns/rules.go", "")
	client += countRules(t, "clerk/rules.go", "The remaining rules are special cases of turns")
	client += countRules(t, "clerk/internal/control/rules.go", "")
	client += countRules(t, "internal/parts/route/gate/rules.go", "")
	assert.LessOrEqual(t, client, clientCasesMax, advice)
	assert.LessOrEqual(t, countRules(t, "internal/parts/contention/waitqueue/rules.go", ""), shardCasesMax, advice)
}
