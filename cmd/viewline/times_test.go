package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// afterClockStep runs a test on nodes whose clock was set back. Every bubble begins at the same time.
func afterClockStep(t *testing.T, step time.Duration, test func(*revertFixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		directory := tempdir.New(t)
		open := func(t *testing.T) *revertFixture {
			address := freeAddress(t)
			store, err := server.OpenStore(t.Context(), server.StoreOptions{
				Directory: directory, Listen: address, Layout: provision.StoreLayout{Backend: backend},
				Node: server.NodeOptions{Network: network},
			})
			require.NoError(t, err)
			ended := make(chan error, 1)
			go func() { ended <- store.Run(t.Context(), time.Minute) }()
			t.Cleanup(func() { require.NoError(t, <-ended) })
			t.Setenv("VIEWLINE_COORDINATORS", address)
			t.Chdir(tempdir.New(t))
			return &revertFixture{T: t}
		}
		testutil.RunVirtual(t, backend+"/ahead", func(t *testing.T) {
			time.Sleep(step)
			open(t).run("put a old")
		})
		testutil.RunVirtual(t, backend+"/corrected", func(t *testing.T) { test(open(t)) })
	}
}

// makeMistake returns a time between a good and a bad write. It takes two seconds.
func makeMistake(f *revertFixture) string {
	f.run("put a good")
	time.Sleep(time.Second)
	between := time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(time.Second)
	f.run("put a bad")
	return between
}

func TestTimesWhileTimestampsAreAhead(t *testing.T) {
	afterClockStep(t, time.Hour, func(f *revertFixture) {
		const ahead = "ahead of this machine's clock"
		between := makeMistake(f)
		time.Sleep(23 * time.Second)
		require.Regexp(f, `Timestamps are 59m5\ds ahead`, f.run("status").out)
		require.Contains(f, f.run("status -o json").out, `"timestamps_ahead_seconds": 359`)
		require.Contains(f, f.run("backup b").err, ahead)
		for _, command := range []string{
			"get a --at", "scan a --at", "export - --at", "watch a --from", "revert a --apply --at",
			"revert a --backup b --apply --at",
		} {
			f.fails(command+" "+between, cli.ExitRefused, ahead)
		}
		require.Contains(f, f.run("get a --age 24s").err, "may be less than 24s old")
		for _, flag := range []string{"--at=" + between, "--age=24s"} {
			got := execute(f, "", "revert", "a", "--apply", flag)
			require.Equal(f, cli.ExitRefused, got.code)
			require.Equal(f, "bad\n", f.run("get a").out)
			estimate := regexp.MustCompile(`estimate is (\d+)`).FindStringSubmatch(got.err)[1]
			require.Equal(f, result{out: "good\n"}, f.run("get a --at "+estimate))
			require.Contains(f, f.run("revert a --at "+estimate).out, ahead)
		}
		f.fails("restore b --into new --at "+between, cli.ExitNotFound, ahead)
	})
}

func TestTimesAfterTimestampsHaveCaughtUp(t *testing.T) {
	afterClockStep(t, 9*time.Second, func(f *revertFixture) {
		between := makeMistake(f)
		time.Sleep(15 * time.Second)
		f.fails("get a --at "+between, cli.ExitRefused, "have been ahead")
		f.fails("revert a --age 16s", cli.ExitRefused, "have been ahead")

		between = makeMistake(f)
		time.Sleep(4 * time.Second)
		require.Regexp(f, `^note: \S+ is 5s ago\n$`, f.run("get a --at "+between).err)
		require.Equal(f, result{out: "good\n"}, f.run("get a --age 5s"))
		changes, _ := watchLines(f.T, 1, "a", "--from", between)
		require.Contains(f, changes, "bad")
		require.Contains(f, f.run("revert a --apply --age 5s").out, "(5s ago)")
		require.Equal(f, "good\n", f.run("get a").out)
	})
}

func TestHintsOfAt(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "backup b", "put a 2", "backup b")
		f.loseHistory()
		for _, command := range []string{
			"get a --at", "watch a --from", "revert a --at", "revert a --backup b --at", "restore b --into new --at",
		} {
			got := execute(f, "", strings.Fields(command+" 1800000000")...)
			require.NotEqual(f, cli.ExitOK, got.code, "%s accepts Unix time", command)
		}
		f.fails("get a --at 1800000000500", cli.ExitRefused, "not to 1970")
		f.fails("get a --at 1800000000000000000", cli.ExitUsage, "is in the future")
		f.fails("get a --at 10m", cli.ExitUsage, "must be a time such as")
		f.fails("restore b --at 10m", cli.ExitUsage, "must be a time such as")
		f.fails("get a --at 2027-01-31T12:00", cli.ExitUsage, "has no zone")

		store := backup.NewDirectory("b")
		defer store.Close()
		manifest, err := backup.ReadManifest(f.Context(), store)
		require.NoError(f, err)
		require.NoError(f, os.Truncate(filepath.Join("b", manifest.Backups[1].Files[0].Name), 1))
		earlier := fmt.Sprintf(" --at %d", manifest.Backups[0].Timestamp)
		for _, command := range []string{"revert a --backup b", "restore b --into new"} {
			f.fails(command, cli.ExitVerification, earlier)
			f.run(command + earlier)
		}
	})
}
