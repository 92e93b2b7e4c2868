package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/measure/runner"
	"github.com/viewline/viewline/tree"
)

func TestSelectRows(t *testing.T) {
	for _, c := range []struct{ rows, sizes, setup, want, problem string }{
		{rows: "backup", sizes: "0.1,1", setup: single, want: "backup:10000 on single, backup:100000 on single"},
		{rows: "export-*:7,export-csv:7", sizes: "1", setup: "vr", want: "export-csv:7 on vr, export-jsonl:7 on vr"},
		{rows: "*-count,move", sizes: "1e-9", setup: secure, want: "scan-count:1 on tls, move:1 on tls"},
		{rows: "backup,bakcup", sizes: "1", setup: single, problem: `matches "bakcup"`},
		{rows: "embedded-open", sizes: "1", setup: "vr", problem: "no row of the setup vr"},
		{rows: "backup", sizes: "large", setup: single, problem: `"large" gives backup no size`},
		{rows: "backup", sizes: "NaN", setup: single, problem: "no size"},
		{rows: "backup:1e9", sizes: "1", setup: single, problem: "no size from 1 to 100000000"},
	} {
		settings, err := selectRows(c.rows, c.sizes, c.setup)
		if c.problem != "" {
			assert.ErrorContains(t, err, c.problem)
			continue
		}
		require.NoError(t, err)
		var names []string
		for _, s := range settings {
			names = append(names, s.String())
		}
		assert.Equal(t, c.want, strings.Join(names, ", "))
	}
}

func TestEachRowHasItsOwnNameAndAPeer(t *testing.T) {
	isTaken := map[string]bool{}
	for _, r := range allRows() {
		assert.False(t, isTaken[r.name], r.name)
		assert.NotContains(t, []string{"", newSide, oldSide, single}, r.peer.name, r.name)
		isTaken[r.name] = true
	}
}

func TestTheOtherSide(t *testing.T) {
	onlyEtcd := func(program string) (string, error) {
		if program != etcd {
			return "", exec.ErrNotFound
		}
		return program, nil
	}
	for _, c := range []struct{ row, setup, oldBuild, want string }{
		{"watch-event", single, "", etcd},
		{"backup", single, "", ""},
		{"move", single, "", "import"},
		{"watch-event", "raft", "", single},
		{"backup", "raft", "old", oldSide},
	} {
		settings := (&comparison{oldBuild: c.oldBuild}).withOthers([]setting{{Row: c.row, Setup: c.setup}}, onlyEtcd)
		assert.Equal(t, c.want, settings[0].Other, c)
	}
}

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
	assert.Len(t, newData(1, 0).key(sizeMax), 16)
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
		deepTree:  {size / tree.DepthMax, 2 * size / tree.DepthMax, tree.DepthMax / 2, tree.DepthMax - 1},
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

func TestReport(t *testing.T) {
	small, large := setting{"scan", single, oldSide, 100}, setting{"scan", single, oldSide, 1000}
	lone, unmeasured := setting{"get", single, "", 100}, setting{"put", single, "", 100}
	var records []record
	add := func(s setting, ours, theirs figures) {
		records = append(records, record{Step: runner.Step[setting]{Setting: s}, Sides: [2]figures{ours, theirs}})
	}
	for range 3 {
		add(small, figures{timeFigure: 2}, figures{timeFigure: 2})
		add(large, figures{timeFigure: 16, peakFigure: 50}, figures{timeFigure: 64, peakFigure: 400})
	}
	add(lone, figures{timeFigure: 7}, nil)
	var lines []string
	for line := range strings.Lines(report([]setting{small, large, lone, unmeasured}, records)) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	assert.Equal(t, []string{
		"row setup size new, ms growth old old : new",
		"scan single 100 2 - 2 =1",
		"scan single 1,000 16 8 64 4",
		"",
		"row setup size new, ms growth",
		"get single 100 7 -",
		"",
		"row setup size new, peak MiB growth old old : new",
		"scan single 1,000 50 - 400 8",
		"",
	}, lines[:len(lines)-2])
}
