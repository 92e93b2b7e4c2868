package features

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/tree"
)

func TestDataDependOnlyOnTheSeed(t *testing.T) {
	draw := func(d *data) (keys, values []string) {
		for i := range 1000 {
			keys, values = append(keys, d.key(i)), append(values, string(d.value(i)))
		}
		return keys, values
	}
	keys, values := draw(newData(1, 0))
	assert.IsIncreasing(t, keys)
	assert.Len(t, keys[0], 16)
	assert.Len(t, newData(1, 0).key(SizeMax), 16)
	assert.InDelta(t, 100, len(strings.Join(values, ""))/len(values), 2)

	laterKeys, laterValues := draw(newData(1, 5))
	assert.Equal(t, keys, laterKeys)
	assert.Equal(t, values, laterValues)
	otherKeys, otherValues := draw(newData(2, 0))
	assert.NotEqual(t, keys, otherKeys)
	assert.NotEqual(t, values, otherValues)
}

func TestShapesOfTrees(t *testing.T) {
	const size = 2000
	d := newData(1, 0)
	for shape, want := range map[fixture]struct{ topsMin, topsMax, depthMin, depthMax int }{
		wideTree:  {1, 1, 1, 1},
		mixedTree: {1, 1, 3, 6},
		deepTrees: {size / tree.DepthMax, 2 * size / tree.DepthMax, tree.DepthMax / 2, tree.DepthMax - 1},
	} {
		nodes, depth := d.nodes(shape, size), 0
		for i, n := range nodes {
			require.Less(t, n.parent, i)
			require.Equal(t, n.depth+1, strings.Count(n.path, "/"))
			depth = max(depth, n.depth)
		}
		tops := len(level(nodes, 0))
		assert.True(t, want.topsMin <= tops && tops <= want.topsMax, "%s has %d tops", shape, tops)
		assert.True(t, want.depthMin <= depth && depth <= want.depthMax, "%s has the depth %d", shape, depth)
	}
	assert.NotEqual(t, d.nodes(mixedTree, size)[size-1].parent, newData(2, 0).nodes(mixedTree, size)[size-1].parent)
}
