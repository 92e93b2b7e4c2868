package archtest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const makeTargetsMax = 20

func makeTargets(t *testing.T) map[string]bool {
	targets := map[string]bool{}
	for _, rule := range regexp.MustCompile(`(?m)^([a-z0-9-]+):`).FindAllStringSubmatch(readDocument(t, "Makefile"), -1) {
		targets[rule[1]] = true
	}
	return targets
}

func TestMakeTargetsAreFew(t *testing.T) {
	require.LessOrEqual(t, len(makeTargets(t)), makeTargetsMax, "add a variable to an existing target instead")
}

func TestDocumentsNameMakeTargetsThatExist(t *testing.T) {
	targets := makeTargets(t)
	command := regexp.MustCompile("(?:`|\n    )make((?: [a-z][a-z0-9-]*)+)")
	count := 0
	for _, page := range documents(t) {
		for _, found := range command.FindAllStringSubmatch(readDocument(t, page), -1) {
			for target := range strings.FieldsSeq(found[1]) {
				assert.True(t, targets[target], "%s names the make target %s, which does not exist", page, target)
				count++
			}
		}
	}
	require.Greater(t, count, 10, "too few matches")
}
