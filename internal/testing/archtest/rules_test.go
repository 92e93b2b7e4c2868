package archtest

import (
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/rulefile"
)

// The limits of the special cases of turns and the gate in the client, and of those of the wait queues in the shard.
const clientCasesMax, shardCasesMax = 102, 17

// countRules returns the number of rules of a package whose heading has a prefix.
func countRules(t *testing.T, directory, heading string) (count int) {
	for _, rule := range rulefile.Read(t, path.Join("../../..", directory)) {
		if strings.HasPrefix(rule.Heading, heading) {
			count++
		}
	}
	require.Positive(t, count, directory)
	return count
}

func TestSpecialCasesAreFew(t *testing.T) {
	const advice = "replace a special case, or find a general rule; see docs/internals/HOT-KEYS.md#changing-a-rule"
	client := countRules(t, "internal/parts/contention/turns", "")
	client += countRules(t, "clerk", "The remaining rules are special cases of turns")
	client += countRules(t, "clerk/internal/control", "")
	client += countRules(t, "internal/parts/route/gate", "")
	assert.LessOrEqual(t, client, clientCasesMax, advice)
	assert.LessOrEqual(t, countRules(t, "internal/parts/contention/waitqueue", ""), shardCasesMax, advice)
}
