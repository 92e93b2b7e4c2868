//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestReleasedReverts continues the reverts that each release saved on each backend. A single node (store) has at least
// two: pending, of user/, was only planned, and finished, of order/, was applied beside another writer. The archive's
// make.sh wrote them, and exported the states that the test expects.
func TestReleasedReverts(t *testing.T) {
	defer network.PinToMemory()()
	for release, test := range map[string]func(*revertFixture){
		"ea3f11d2": testRevertsOfFormat1,
		"c57c087b": testRevertsOfFormat2,
	} {
		archive := testutil.Unpack(t, filepath.Join("testdata", release+"-reverts.tar.gz"))
		for _, backend := range []string{"vr", "raft"} {
			runReleased(t, release+"/"+backend, func(t *testing.T) {
				const address = "127.0.0.1:28301"
				t.Chdir(filepath.Join(archive, backend))
				t.Setenv("VIEWLINE_COORDINATORS", address)
				startInProcess(t, "store", address)
				test(&revertFixture{T: t})
			})
		}
	}
}

func (f *revertFixture) requireExport(prefix, file string) {
	f.Helper()
	want, err := os.ReadFile(file)
	require.NoError(f, err)
	require.Equal(f, string(want), f.run("export - --prefix "+prefix).out, file)
}

// continueReleased applies and undoes the planned revert of a prefix, with the commands that are printed.
func (f *revertFixture) continueReleased(directory, prefix, flags string) {
	apply := "--resume " + directory + " --apply" + flags
	require.Equal(f, "revert "+apply, printedCommand(f.run("revert --resume "+directory), "to write"))
	f.requireExport(prefix+"/", prefix+"-wrong.jsonl")
	require.Equal(f, revert.Report{Create: 3, Replace: 3, Delete: 1, Atomic: true, Reverted: 7},
		withoutGap(f.report(apply)))
	f.requireExport(prefix+"/", prefix+"-reverted.jsonl")
	f.follow(f.run("revert "+apply), "to undo", cli.ExitOK)
	f.requireExport(prefix+"/", prefix+"-wrong.jsonl")
}

func (f *revertFixture) undoReleasedBesideWriter() {
	require.Equal(f, revert.Report{Create: 3, Replace: 3, Delete: 1, Atomic: true, Reverted: 5, Changed: 2},
		withoutGap(f.report("--resume finished --apply --exact=false")))
	f.requireExport("order/", "order-reverted.jsonl")
	f.run("revert --undo finished --apply --exact=false")
	f.requireExport("order/", "order-wrong.jsonl")
}

func testRevertsOfFormat1(f *revertFixture) {
	for _, flags := range []string{"--resume pending", "--undo finished", "--resume pending --replan"} {
		f.fails("revert --apply "+flags, cli.ExitRefused, "1.3.0")
		f.fails("revert --apply --exact "+flags, cli.ExitRefused, "--exact=false")
	}
	f.continueReleased("pending", "user", " --exact=false")
	f.undoReleasedBesideWriter()
}

// Format 2 also has exact, of cart/, which was planned with --exact; deleted, from delete --save of note/; and missing,
// the planned undo of that.
func testRevertsOfFormat2(f *revertFixture) {
	f.run("put user/later 1")
	f.fails("revert --resume pending --apply", cli.ExitRefused, "nothing was written")
	f.run("delete user/later")
	f.continueReleased("pending", "user", "")
	f.continueReleased("exact", "cart", "")
	f.undoReleasedBesideWriter()

	require.EqualValues(f, 2, f.report("--undo deleted --only-missing").Create)
	f.run("revert --resume missing --apply")
	f.requireExport("note/", "note-reverted.jsonl")
}

// withoutGap clears the fields that depend on how much history the store has kept.
func withoutGap(report revert.Report) revert.Report {
	report.Gap = false
	report.Unverified = 0
	return report
}
