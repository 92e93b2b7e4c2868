package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestWritesToTablesAndTreesMustBeRaw(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.createNodes("/a")
		f.putUsers(exactRunUser{1, "u1@x"})
		f.Setenv("VIEWLINE_KEY_FORMAT", "text")
		old := f.run("export -").out
		for _, key := range []string{`("table","users","row",1)`, `("table","users","row",2)`, "tree/config/s/root"} {
			for _, line := range []string{"put KEY 1", "put KEY 1 --for 1s", "add KEY 1", "delete other KEY"} {
				f.fails(strings.Replace(line, "KEY", key, 1), cli.ExitRefused, "a plain write could damage it")
			}
			for _, step := range []string{"put KEY 1", "put-for KEY 1 1s", "add KEY 1", "append KEY 1", "delete KEY"} {
				script := "put other 1\n" + strings.Replace(step, "KEY", key, 1) + "\n"
				require.Equal(f, cli.ExitRefused, execute(f, script, "txn").code, script)
				require.Equal(f, cli.ExitRefused, execute(f, "begin\n"+script+"commit\n", "shell").code, script)
			}
		}
		for _, prefix := range []string{
			`("table","users","row")`, `("table","users","row",1)`, `("table","users","schema")`,
			`"\x02table\x00\x02users\x00\x02ro"`, "tree/config/e", "tree/config/v/root/",
		} {
			for _, flags := range []string{"", " --dry-run", " --save saved"} {
				f.fails("delete --prefix "+prefix+flags, cli.ExitRefused, "--raw")
			}
		}
		require.Equal(f, old, f.run("export -").out)

		for _, key := range []string{
			`("table","oak","row",1)`, `("table","oak","schema",0)`, `("table","users","legs")`, "table/users/row/1",
			"tree/oak/e/root/a", "tree/config/e/oak/height",
		} {
			f.run("put "+key+" 1", "add "+key+" 1", "delete "+key, "put "+key+" 1", "delete --prefix "+key)
		}
		require.Equal(f, old, f.run("export -").out)

		const row = `("table","users","row",1)`
		require.Equal(f, cli.ExitOK, execute(f, "get "+row, "txn").code)
		f.run("put --raw "+row+" 1", "add --raw "+row+" 1")
		for _, command := range []string{"txn", "shell"} {
			require.Equal(f, cli.ExitOK, execute(f, "add "+row+" 1\n", command, "--raw").code)
		}
		require.Equal(f, "4\n", f.run("get "+row).out)
		f.run("delete --raw "+row, "delete --raw --prefix tree/config/v/")
		f.run(`delete --prefix ("table","users")`, "delete --prefix tree/config/")
		f.requireKeys("")
	})
}
