package archtest

import (
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Joining depends on the node, and not the reverse.
func TestANodeKnowsOnlyTheInterfaceOfItsOwner(t *testing.T) {
	ofNode := regexp.MustCompile(`^(func \(\w+ \*|type )(RunningNode|localReplica|owner|home)\b`)
	comments := regexp.MustCompile(`//.*`)
	joining := regexp.MustCompile(`[^.\w](Store|StoreOptions|agent)\b`)
	count := 0
	for _, file := range sourceFiles(t) {
		if path.Dir(file.path) != "internal/node/server" {
			continue
		}
		for _, declaration := range file.syntax.Decls {
			text := file.text[file.lines.Offset(declaration.Pos()):file.lines.Offset(declaration.End())]
			if ofNode.MatchString(text) {
				assert.NotRegexp(t, joining, comments.ReplaceAllString(text, ""), file.path)
				count++
			}
		}
	}
	require.Greater(t, count, 50, "too few matches")
}
