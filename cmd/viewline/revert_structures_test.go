package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/tree"
)

// createNodes creates nodes in the tree "config".
func (f *revertFixture) createNodes(paths ...string) *tree.Tree {
	nodes, err := tree.New(f.clerk, "config")
	require.NoError(f, err)
	for _, path := range paths {
		_, err := nodes.Create(f.Context(), path, nil)
		require.NoError(f, err)
	}
	return nodes
}

func TestRevertRefusesAPartOfATreeOrTable(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.createNodes("/a")
		f.putUsers(exactRunUser{1, "u1@x"})
		old := f.run("put other 1", "export -").out
		at := f.at()
		f.createNodes("/b")
		f.putUsers(exactRunUser{1, "u2@x"})
		newer := f.run("put other 2", "export -").out
		for keys, whole := range map[string]string{
			"tree/config/v/":                                           "tree/config/",
			"tree/config/e/root/b":                                     "tree/config/",
			"--all --skip tree/config/e/":                              "tree/config/",
			`--key-format text ("table","users","row")`:                `--key-format text '("table","users")'`,
			`--key-format text --all --skip ("table","users","index")`: `--key-format text '("table","users")'`,
		} {
			for _, flags := range []string{"", " --apply", " --apply --exact=false"} {
				f.fails("revert --save fix "+keys+at+flags, cli.ExitRefused, "select the whole prefix: "+whole+"\n")
			}
		}
		require.NoDirExists(f, "fix")
		require.Equal(f, newer, f.run("export -").out)

		// A part that does not differ is not written, and so is no obstacle.
		f.run("revert tree/config/v/root/a --apply" + at)
		f.run("revert tree/config --apply"+at, "revert --all --skip tree/config/ --apply"+at)
		require.Equal(f, old, f.run("export -").out)
	})
}

func TestUndoOfADeletedPart(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.createNodes("/a", "/a/child")
		f.putUsers(exactRunUser{1, "u1@x"})
		content := func() (values map[string]string) { // a node returns with a new revision
			values = map[string]string{}
			_, objects := f.snapshot()
			for _, object := range objects {
				values[object.OID] = string(linked.Content(object.OID, object.Value))
			}
			return values
		}
		old := content()
		for _, part := range []string{
			"tree/config/v/", "tree/config/v/ --save nodes",
			`--key-format text ("table","users","row")`, `--key-format text ("table","users","row") --save rows`,
		} {
			undo := printedWords(f.run("delete --raw --prefix "+part), "to undo")
			require.NotEqual(f, old, content())
			if strings.Contains(part, "--save") {
				f.loseHistory()
				undo = printedCommand(f.run(undo+" --save "+strings.Fields(undo)[2]+"-undo"), "to write")
			}
			f.run(undo + " --apply")
			require.Equal(f, old, content(), part)
		}
	})
}

func TestInexactRevertLeavesOnlyIndependentKeys(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.putUsers(exactRunUser{1, "u1@x"})
		f.run("put other 1")
		at := f.at()
		f.putUsers(exactRunUser{1, "u2@x"})
		f.run("put other 2", "revert --all --exact=false --save fix"+at)
		f.putUsers(exactRunUser{2, "u1@x"})
		newer := f.run("export -").out
		f.fails("revert --resume fix --apply --exact=false", cli.ExitRefused, "they belong to a table or a tree")
		require.Equal(f, newer, f.run("export -").out)

		preview := f.run("revert --all --exact=false --save again" + at)
		f.createNodes("/a") // the plan does not write this tree
		f.run("put other 3")
		require.Contains(f, f.follow(preview, "to write", cli.ExitOK).err, "1 keys were not reverted")
		f.putUsers(exactRunUser{3, "u2@x"})
		require.Equal(f, "3\n", f.run("get other").out)
	})
}

func TestRevertKeepsRenewedKeysOfATreeButNotOfATable(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		put := func(email string, ttl time.Duration) {
			const row = `--key-format text ("table","users","row",1)`
			f.putUsers(exactRunUser{1, email})
			f.run(fmt.Sprintf("put --raw %s %s --for %v", row, f.run("get "+row).out, ttl))
		}
		put("old@x", time.Second)
		f.run("put tree/config/o/root 1 --for 1s")
		at := f.at()
		put("new@x", time.Hour)
		f.run("put --raw tree/config/o/root 2 --for 1h")
		f.createNodes("/a")
		time.Sleep(time.Second)
		f.fails("revert --all --keep-renewed --apply"+at, cli.ExitRefused, `renewed keys of table "users"`)
		f.run("revert tree/ --keep-renewed --apply" + at)
		require.Equal(f, "1\n", f.run("scan tree/ --count").out)
	})
}

func TestLargeRevertThatStopsPrintsTheWayBack(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		large := strings.Repeat("x", 1024)
		f.run("put a "+large, "put b "+large, "put c "+large)
		at := f.at()
		f.run("put a 100", "put b 100", "put c 100")
		errs := &wordsWriter{words: "not atomic", call: func() { f.run("put c 90", "put d 10") }}
		line := strings.Fields("revert --all --apply --batch-kib 1 --save fix" + at)
		code := run(f.Context(), line, cli.Streams{Out: io.Discard, Err: errs, Network: network})
		require.Equal(f, cli.ExitRefused, code, errs.String())
		require.Contains(f, errs.String(), "partly reverted")
		f.follow(f.follow(result{err: errs.String()}, "the way back", cli.ExitOK), "to write", cli.ExitOK)
		f.requireKeys("a=100 b=100 c=100")
	})
}

func TestLargeRevertThatLosesAShardPrintsTheWayBack(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		var keys []string // the first is on shard 1, and the last on shard 2
		for n := 0; len(keys) < 2; n++ {
			if f.clerk.ShardOf(runKey(n)) == uint32(len(keys)+1) {
				keys = append(keys, runKey(n))
				f.run("put " + runKey(n) + " " + strings.Repeat("x", 1024))
			}
		}
		at := f.at()
		f.run("delete " + strings.Join(keys, " "))
		var heal func()
		errs := &wordsWriter{words: "not atomic", call: func() { heal = clustertest.Unreachable(f, f.cluster, 2) }}
		line := strings.Fields("revert --all --apply --batch-kib 1 --timeout 1s --save fix" + at)
		code := run(f.Context(), line, cli.Streams{Out: io.Discard, Err: errs, Network: network})
		require.Equal(f, cli.ExitRefused, code, errs.String())
		heal()
		f.follow(result{err: errs.String()}, "to undo them", cli.ExitOK)
		f.requireKeys("")
	})
}
