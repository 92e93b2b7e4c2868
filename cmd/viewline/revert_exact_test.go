package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// printedCommand returns the command at the end of the line that contains some words, or "".
func printedCommand(got result, words string) string {
	pattern := regexp.MustCompile(words + `.*viewline --coordinators \S+ (revert .*)`)
	found := pattern.FindStringSubmatch(got.out + got.err)
	if found == nil {
		return ""
	}
	return found[1]
}

// follow runs a printed command, which must have an exit code.
func (f *revertFixture) follow(previous result, words string, code int) result {
	f.Helper()
	line := printedCommand(previous, words)
	require.NotEmpty(f, line, "%+v", previous)
	got := execute(f, "", strings.Fields(line)...)
	require.Equal(f, code, got.code, "%s: %s", line, got.err)
	return got
}

func TestPrintedRevertsWriteAllKeysOrNone(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 100", "put b 100", "put c 100")
		at := f.at()
		preview := f.run("put a 70", "put b 130", "revert --all --skip bb --save fix"+at)
		f.run("put b 120", "put c 110", "put bb 1")
		f.loseHistory()
		got := f.follow(preview, "to write", cli.ExitRefused)
		require.Regexp(f, "(?s)fix/drift.jsonl\n  b\n  c\n.*nothing was written; stop the writers", got.err)
		f.requireKeys("a=70 b=120 bb=1 c=110")

		preview = f.follow(got, "to plan again", cli.ExitOK)
		f.run("delete bb")
		got = f.follow(preview, "to write", cli.ExitOK)
		f.requireKeys("a=100 b=100 c=100")

		require.Contains(f, f.follow(preview, "to write", cli.ExitOK).out, "already finished")
		f.run("put c 90", "put d 10")
		require.Contains(f, f.follow(preview, "to write", cli.ExitRefused).err, "already finished")
		got = f.follow(got, "to undo", cli.ExitRefused)
		f.requireKeys("a=100 b=100 c=90 d=10")
		f.follow(f.follow(got, "to plan again", cli.ExitOK), "to write", cli.ExitOK)
		f.requireKeys("a=70 b=120 c=110")
		f.fails("revert --undo fix --apply --exact", cli.ExitRefused, "fix has written no key")

		f.follow(execute(f, "", "revert", "--resume", "fix-2"), "plan this one again", cli.ExitOK)
		f.run("put c 0")
		f.fails("revert --resume fix-3 --apply", cli.ExitRefused, "nothing was written")
		f.run("revert --resume fix-3 --apply --exact=false")
		f.requireKeys("a=100 b=100 c=0")
	})
}

func TestUndoOfANewPlanForAFinishedRevert(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		got := f.run("put k1 old", "delete --prefix k --save saved", "put k2 new",
			"revert --undo saved --replan --apply")
		f.requireKeys("k1=old")
		f.follow(got, "to undo", cli.ExitOK)
		f.requireKeys("k2=new")
	})
}

func TestPrintedRevertsKeepTheirCluster(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		flag := "--coordinators " + os.Getenv("VIEWLINE_COORDINATORS")
		require.Contains(f, f.run("put a 1", "delete --prefix a --save saved "+flag).err, flag+" revert --undo saved")
		require.Contains(f, f.run("revert --undo saved --apply "+flag).out, flag+" revert --undo")
	})
}

func TestRevertReportsChangesOutsideItsPlan(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "put b 1", "put c 1", "put e 1 --for 8s")
		at := f.at()
		f.run("revert --all --save empty"+at, "put a 2", "revert --all --save fix"+at, "put b 2", "delete c", "put d 2")
		f.loseHistory()
		for _, line := range []string{"revert --resume fix", "revert --resume fix --apply"} {
			got := f.run(line + " --exact=false")
			require.Regexp(f, "3 selected keys .*\n  b\n  c\n  d\n.*transactions may be split", got.err)
		}
		require.Regexp(f, `"drift": ?3`, f.run("revert --resume fix -o json").out)
		listed, err := os.ReadFile("fix/drift.jsonl")
		require.NoError(f, err)
		require.Equal(f, "{\"key\":\"b\"}\n{\"key\":\"c\"}\n{\"key\":\"d\"}\n", string(listed))
		require.NotContains(f, f.run("revert --resume empty --apply --exact=false").out, "no key differs")
		f.fails("revert --resume empty --apply", cli.ExitRefused, "nothing was written")
		f.fails("revert --resume fix --apply --exact", cli.ExitRefused, "already finished")
		f.requireKeys("a=1 b=2 d=2")
	})
}

func TestRevertExplainsExpiredValues(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put renewed 1 --for 1s", "put gone 1 --for 1s", "put late 1 --for 9s", "put lost 1 --for 9s")
		at := f.at()
		f.run("put renewed 2", "put late 2", "delete lost")
		time.Sleep(time.Second)
		preview := f.run("revert --all --save fix" + at)
		require.Regexp(f, "expire   renewed\n1 renewed keys are deleted.*\n1 absent keys do not return", preview.out)
		keeping := f.follow(preview, "to keep them", cli.ExitOK)
		f.loseHistory()
		require.Contains(f, f.follow(keeping, "to write", cli.ExitOK).out, "1 renewed keys are kept")
		f.requireKeys("late=2 renewed=2")
		got := f.follow(preview, "to write", cli.ExitOK)
		require.Regexp(f, `(?s)created 0, replaced 0, deleted 1.*old expiry of 2 keys has passed since`, got.out)
		f.requireKeys("")
	})
}

func TestUndoOfADeleteOnlyBringsKeysBack(t *testing.T) {
	for _, save := range []string{"", " --save saved"} {
		t.Run(save, func(t *testing.T) {
			withRevertFixtures(t, func(f *revertFixture) {
				got := f.run("put k1 old", "put k2 old", "put other 1", "delete --prefix k"+save)
				require.Equal(f, "deleted 2 keys\n", got.out)
				f.run("put k2 new", "put k3 new")
				if save != "" {
					f.fails("delete --prefix k"+save, cli.ExitRefused, "nothing was deleted")
					f.loseHistory()
				}
				require.Contains(f, f.follow(got, "to undo", cli.ExitOK).out, "create 1, replace 0, delete 0")
				preview := f.run(printedCommand(got, "to undo") + " --save fix")
				f.fails("revert --resume fix --exact", cli.ExitRefused, "only brings missing keys back")
				f.run("put k4 new")
				require.Regexp(f, "warning: 3 selected keys .* are kept\n  k2\n  k3\n  k4\n",
					f.follow(preview, "to write", cli.ExitOK).err)
				f.requireKeys("k1=old k2=new k3=new k4=new other=1")
			})
		})
	}
}

// The first line says until when the undo can work.
func TestDeletePrintsItsForecastFirst(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		const forecast = `^.*this delete can be undone.*\n`
		require.Regexp(f, forecast+"$", f.run("put k1 old", "delete --prefix k --dry-run").err)
		require.Regexp(f, forecast+"to undo this", f.run("delete --prefix k").err)
		require.NotContains(f, f.run("delete --prefix viewline/idempotency/").err, "to undo this")
	})
}

func TestDeleteRefusesADryRunFromTheEnvironment(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "put b 1")
		for _, text := range []string{"true", "1", "yes"} {
			f.Setenv("VIEWLINE_DRY_RUN", text)
			f.fails("delete --prefix a", cli.ExitUsage, "VIEWLINE_DRY_RUN")
			f.fails("delete a", cli.ExitUsage, "VIEWLINE_DRY_RUN")
		}
		f.run("delete --prefix a --dry-run --save saved")
		require.NoDirExists(f, "saved")
		f.requireKeys("a=1 b=1")
		f.run("delete --prefix a --dry-run=false")
		f.Setenv("VIEWLINE_DRY_RUN", "0")
		f.run("delete --prefix b")
		f.requireKeys("")
	})
}

func TestExactRevertAtTheLimitOfAScan(t *testing.T) {
	testutil.SkipUnlessFull(t)
	testutil.RunVirtual(t, "", func(t *testing.T) {
		f := newUntunedRevertFixture(t, cluster.Options{})
		file := []byte("key,value\n")
		for n := range txn.TxnScannedKeysMax {
			file = fmt.Appendf(file, "k%d,\n", n)
		}
		succeed(t, string(file), "import", "-")
		at := f.at()
		for _, key := range []string{"k0", "k-added"} {
			preview := f.run("put "+key+" bad", "revert k --save "+key+at)
			require.Equal(t, key != "k0", strings.Contains(preview.out, "cannot check all selected keys"))
			require.Contains(t, f.follow(preview, "to write", cli.ExitOK).out, "reverted 1 of 1 keys")
		}
	})
}
