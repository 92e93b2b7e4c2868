package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/txn"
)

// revertHistory is the history of a revertFixture.
const revertHistory = 4 * time.Second

// revertFixture is a cluster that commands use by default, and an empty working directory.
type revertFixture struct {
	*testing.T
	cluster *cluster.Cluster
	clerk   *clerk.Clerk
}

func newRevertFixture(t *testing.T, options cluster.Options) *revertFixture {
	options.Tuning = cluster.Tuning{VersionHorizonLag: revertHistory, ThresholdLag: time.Second}
	return newUntunedRevertFixture(t, options)
}

func newUntunedRevertFixture(t *testing.T, options cluster.Options) *revertFixture {
	options.Coordinators = max(options.Coordinators, 1)
	options.Replicas = max(options.Replicas, 1)
	c := startCluster(t, options)
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Chdir(tempdir.New(t))
	return &revertFixture{t, c, clustertest.Clerk(t, c)}
}

func withRevertFixtures(t *testing.T, test func(*revertFixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			test(newRevertFixture(t, cluster.Options{Backend: backend}))
		})
	}
}

// run runs command lines that must succeed, and returns the result of the last.
func (f *revertFixture) run(lines ...string) (got result) {
	f.Helper()
	for _, line := range lines {
		got = execute(f, "", strings.Fields(line)...)
		require.Equal(f, cli.ExitOK, got.code, "%s: %s", line, got.err)
	}
	return got
}

func (f *revertFixture) fails(line string, code int, text string) {
	f.Helper()
	got := execute(f, "", strings.Fields(line)...)
	require.Equal(f, code, got.code, "%s: %s", line, got.err)
	require.Contains(f, got.err, text)
}

// report runs viewline revert, and returns its result without the timestamps.
func (f *revertFixture) report(arguments string) (report revert.Report) {
	f.Helper()
	require.NoError(f, json.Unmarshal([]byte(f.run("revert -o json "+arguments).out), &report))
	report.Timestamp = 0
	report.Began = 0
	return report
}

// snapshot returns a current timestamp, and all keys as of it.
func (f *revertFixture) snapshot() (at txn.Timestamp, objects []clerk.Object) {
	require.NoError(f, f.clerk.View(f.Context(), func(s *clerk.Snapshot) error {
		at = s.Timestamp()
		for object, err := range s.Scan(callopt.IncludeRecords(f.Context()), clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(f, err)
			objects = append(objects, object)
		}
		return nil
	}))
	return at, objects
}

// at returns the flag that selects the current state.
func (f *revertFixture) at() string {
	at, _ := f.snapshot()
	return fmt.Sprintf(" --at %d", at)
}

// requireKeys compares all keys with a text such as "a=1 b=2".
func (f *revertFixture) requireKeys(want string) {
	f.Helper()
	_, objects := f.snapshot()
	var pairs []string
	for _, object := range objects {
		pairs = append(pairs, fmt.Sprintf("%s=%s", object.OID, object.Value))
	}
	require.Equal(f, want, strings.Join(pairs, " "))
}

// loseHistory waits until the shards have forgotten all deletions so far.
func (f *revertFixture) loseHistory() {
	f.Helper()
	at := f.at()
	time.Sleep(3 * revertHistory)
	f.fails("scan"+at, cli.ExitRefused, "history")
}

func TestRevertUsage(t *testing.T) {
	for _, flag := range []string{"all", "apply", "other-cluster", "at", "age", "backup", "prefix", "resume", "undo"} {
		t.Setenv(cli.EnvName(flag), "1")
	}
	requireUsageErrors(t, []usageCase{
		{"revert --age 1s", "either a prefix, or --all"},
		{"revert a --all --age 1s", "either a prefix, or --all"},
		{"revert a --prefix b --age 1s", "either as an argument"},
		{"revert a", "--at or --age"},
		{"revert a --at 1 --age 1s", "cannot be used together"},
		{"revert a --at noon", "must be a time"},
		{"revert a --backup b --at=", "--at is empty"},
		{"revert a --backup= --age 1s", "--backup is empty"},
		{"revert a --age -1s", "must be positive"},
		{"revert a --age 1s --other-cluster", "requires --backup"},
		{"revert viewline/idempotency/x --age 1s", "are skipped"},
		{"revert --all --skip= --age 1s", "--skip is empty"},
		{"revert a --resume d", "pass neither"},
		{"revert --undo d --age 1s", "pass neither"},
		{"revert --undo d --skip a", "--skip"},
		{"revert --resume d --undo d", "cannot be used with"},
		{"revert --resume d --only-missing", "except with --replan"},
		{"revert --resume d --replan --save d/", "a new directory"},
		{"revert --undo d --save ./d", "a new directory"},
		{"revert a --age 1s --replan", "requires --resume or --undo"},
		{"revert a --age 1s --exact --only-missing", "keeps newer writes"},
		{"revert a --age 1s --batch-kib 0", "must be 1 to 16384"},
		{"delete a --save d", "requires --prefix"},
		{"delete --prefix a --save=", "--save is empty"},
	})
}

// manualReverts returns the command lines of the section of the manual on reverts.
func manualReverts(t *testing.T) (lines []string) {
	page, err := os.ReadFile("../../docs/operate/FAILURES.md")
	require.NoError(t, err)
	for _, found := range regexp.MustCompile(`(?m)^    +viewline (revert [^#\n]*)`).FindAllSubmatch(page, -1) {
		lines = append(lines, strings.ReplaceAll(string(found[1]), "'", ""))
	}
	require.Len(t, lines, 4)
	return lines
}

const manualTime = "2027-01-31T12:00:00Z"

func TestRevertOfAPrefixAsInTheManual(t *testing.T) {
	lines := manualReverts(t)
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put user/1 old", "put user/\xff \x00\xfe", "put user/3 old --for 1h", "put user/4 old", "put user/5 old")
		require.NoError(f, f.clerk.Put(f.Context(), "user/empty", nil))
		want := f.run("export - --prefix user/").out
		f.run("put user/brief old --for 500ms")
		at := deletePrefix(f.T, "user/")
		f.run("put user/1 bad", "put user/3 old", "put user/4 old --for 1h", "put user/5 old", "put user/new bad",
			"put user/brief bad", "put order/1 later")
		time.Sleep(time.Second) // until the old user/brief has expired
		bad := f.run("export -").out

		f.Setenv("VIEWLINE_APPLY", "true")
		preview := f.run(strings.Replace(lines[0], manualTime, at, 1))
		require.Contains(f, preview.out, "7 keys differ: create 2, replace 3, delete 2\n  replace  user/1\n")
		require.Equal(f, bad, f.run("export -").out)
		require.Contains(f, f.run("import fix/old.jsonl --dry-run").out, "checked 5 records")
		require.Contains(f, f.run("import fix/current.jsonl --dry-run").out, "checked 5 records")
		f.loseHistory()
		f.fails("revert user/ --apply --save late --at "+at, cli.ExitRefused, "--backup")
		require.NoDirExists(f, "late")

		const outcome = `reverted 7 of 7 keys \(created 2, replaced 3, deleted 2\) .* in one transaction\n`
		for _, start := range []string{"^", "^this revert was already finished.*\nan earlier command "} {
			require.Regexp(f, start+outcome, f.run(lines[1]).out)
			require.Equal(f, want, f.run("export - --prefix user/").out)
		}
		f.run(lines[2])
		require.Equal(f, bad, f.run("export -").out)
	})
}

func TestRevertOfATableAsInTheManual(t *testing.T) {
	type user struct {
		ID    int
		Email string
	}
	lines := manualReverts(t)
	withRevertFixtures(t, func(f *revertFixture) {
		ctx := f.Context()
		users, err := table.Open[user](ctx, f.clerk, table.Definition{
			Name: "users", Key: []string{"ID"},
			Indexes: []table.Index{{Name: "email", Fields: []string{"Email"}, Unique: true}},
		})
		require.NoError(f, err)
		put := func(rows ...user) error {
			return f.clerk.Update(ctx, func(tx *clerk.Txn) error { return users.PutMulti(ctx, tx, rows...) })
		}
		want := []user{{2, "a"}, {1, "b"}}
		require.NoError(f, put(want...))
		before := time.Now().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		require.NoError(f, errors.Join(put(user{1, "c"}), put(user{3, "b"}), users.DropIndex(ctx, "email")))
		f.fails(`revert --key-format text ("table","users","row") --age 1s`, cli.ExitRefused, `part of table "users"`)

		require.NotContains(f, f.run(strings.Replace(lines[3], manualTime, before, 1)).err, "warning")
		require.Regexp(f, "^reverted ", f.run(lines[1]).out)
		got, err := clerk.DoView(ctx, f.clerk, func(s *clerk.Snapshot) ([]user, error) {
			return users.List(ctx, s, table.Query{Index: "email"})
		})
		require.NoError(f, err)
		require.Equal(f, want, got)
		require.ErrorContains(f, put(user{4, "b"}), "email")
		require.NoError(f, put(user{4, "c"}))
	})
}

func TestRevertFromBackups(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		location := tempdir.New(f)
		all := "revert --all --skip lease/ --apply --backup " + location
		f.fails(all, cli.ExitNotFound, "there is no backup")
		f.run("put a 1", "put b 1", "put lease/1 1", "put viewline/idempotency/1 1", "backup "+location)
		first := f.at()
		f.run("put a 2", "delete b", "backup --incremental "+location)
		f.run("delete a lease/1 viewline/idempotency/1", "put c 3", "put viewline/idempotency/2 3")
		f.run(all)
		f.requireKeys("a=2 viewline/idempotency/2=3")
		f.run("revert b --apply --save fix --backup " + location + first)
		f.requireKeys("a=2 b=1 viewline/idempotency/2=3")
		f.run("revert --undo fix --apply")
		f.fails("revert --resume fix --apply", cli.ExitRefused, "fix was undone")
		f.requireKeys("a=2 viewline/idempotency/2=3")
		f.fails(all+" --age 1h", cli.ExitNotFound, "no such backup")
		saved, err := os.Getwd()
		require.NoError(f, err)

		other := newRevertFixture(f.T, cluster.Options{Shards: 1})
		other.fails("revert --apply --resume "+saved+"/fix", cli.ExitRefused, "belongs to cluster")
		other.fails("revert --apply --undo "+saved+"/fix", cli.ExitRefused, "belongs to cluster")
		other.fails(all, cli.ExitRefused, "--other-cluster")
		other.run(all + " --other-cluster")
		other.requireKeys("a=2")
	})
}

func TestRevertRefusesDamagedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRevertFixture(t, cluster.Options{})
		f.run("put a 1", "put b 1")
		at := f.at()
		f.run("put a 2", "put b 2", "revert --all --save fix"+at)
		const first = `{"key":"a","value":"1"}` + "\n"
		for _, c := range []struct{ file, from, to, want string }{
			{"fix/old.jsonl", first, "", "has 24 bytes instead of 48"},
			{"fix/old.jsonl", "\n", "\r\n", "has 50 bytes instead of 48"},
			{"fix/current.jsonl", "2", "3", "was altered"},
			{"fix/revert.json", `"reverted": 0`, `"reverted": 1`, "was altered"},
			{"fix/revert.json", "}", "", "was altered"},
		} {
			intact, err := os.ReadFile(c.file)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(c.file, []byte(strings.ReplaceAll(string(intact), c.from, c.to)), 0o600))
			f.fails("revert --apply --resume fix", cli.ExitVerification, c.file+" "+c.want)
			f.fails("revert --apply --undo fix", cli.ExitVerification, c.file+" "+c.want)
			require.NoError(t, os.WriteFile(c.file, intact, 0o600))
		}
		f.fails("revert --resume .", cli.ExitNotFound, "has no revert.json")
		f.fails("revert --all --save fix"+at, cli.ExitRefused, "already has a file")
		f.fails("revert --undo fix --apply", cli.ExitRefused, "fix has written no key")
		require.Equal(t, "no key is left to undo\n", f.run("revert --undo fix --apply --exact=false").out)

		r, err := revert.Open(t.Context(), f.clerk, "fix", revert.Options{})
		require.NoError(t, err)
		f.fails("revert --apply --resume fix", cli.ExitRefused, "another command is using fix")
		require.NoError(t, os.WriteFile("fix/old.jsonl", []byte(first), 0o600))
		require.ErrorIs(t, r.Apply(t.Context()), revert.ErrDamaged)
		r.Close()
		require.NoError(t, os.Remove("fix/old.jsonl"))
		f.fails("revert --apply --resume fix", cli.ExitVerification, "is missing")
		f.requireKeys("a=2 b=2")
	})
}

func TestRevertWithAHungShard(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "put b 1", "put c 1")
		at := f.at()
		f.run("delete a b c", "revert --all --save fix"+at)
		options := revert.Options{Timeout: time.Second}
		r, err := revert.Open(f.Context(), f.clerk, "fix", options)
		require.NoError(f, err)
		heal := clustertest.Unreachable(f, f.cluster, f.clerk.ShardOf("b"))
		ctx, cancel := context.WithTimeout(f.Context(), 3*time.Second)
		defer cancel()
		source := revert.FromHistory(r.Report().Began)
		_, err = revert.Prepare(ctx, f.clerk, "other", revert.Selection{}, source, options)
		require.ErrorIs(f, err, clerk.ErrUnavailable)
		require.ErrorIs(f, r.Apply(ctx), clerk.ErrUnavailable)
		require.NoError(f, ctx.Err())
		r.Close()
		f.fails("revert --resume fix --apply --timeout 1s", cli.ExitUnavailable, "viewline status")
		f.fails("revert --all --age 1s --apply --timeout 1s", cli.ExitUnavailable, "viewline status")
		heal()
		f.requireKeys("")
		f.run("revert --resume fix --apply")
		f.requireKeys("a=1 b=1 c=1")
	})
}

func TestRevertIsAtomicUpToTheLimits(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, c := range []struct {
		keys, bytes int
		atomic      bool
	}{
		{keys: txn.TxnKeysMax, atomic: true},
		{keys: txn.TxnKeysMax + 1},
		{keys: 16, bytes: txn.ValueBytesMax - 2*len("k00000"), atomic: true},
		{keys: 16, bytes: txn.ValueBytesMax},
	} {
		testutil.RunVirtual(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			f := newRevertFixture(t, cluster.Options{})
			file := []byte("key,value\n")
			for n := range c.keys {
				file = fmt.Appendf(file, "k%05d,%s\n", n, strings.Repeat("v", c.bytes))
			}
			succeed(t, string(file), "import", "-")
			got := f.run("revert k --apply --at " + deletePrefix(t, "k"))
			require.Equal(t, !c.atomic, strings.Contains(got.err, "not atomic"), got.err)
			require.Equal(t, c.atomic, strings.Contains(got.out, "in one transaction"), got.out)
			_, objects := f.snapshot()
			require.Equal(t, c.keys, len(objects))
			require.Equal(t, c.atomic, objects[0].Version == objects[c.keys-1].Version)
			f.follow(got, "to undo", cli.ExitOK)
			f.requireKeys("")
		})
	}
}

func TestRevertOfAPrefixDeletedAnHourAgo(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			f := newUntunedRevertFixture(t, cluster.Options{Backend: backend, Shards: 1})
			f.run("put user/a1 1", "put user/a2 2", "put user/b1 3", "put user/b2 4 --for 2h")
			want := f.run("export - --prefix user/").out
			at := deletePrefix(t, "user/")
			for i := range 3600 {
				require.NoError(t, f.clerk.Put(t.Context(), fmt.Sprint("key", i%100), make([]byte, 1<<10)))
				time.Sleep(time.Second)
			}
			require.EqualValues(t, 2, f.report("user/a --apply --at "+at).Reverted)
			require.NoError(t, errors.Join(f.cluster.Kill(0, 1), f.cluster.Kill(1, 1)))
			require.NoError(t, errors.Join(f.cluster.Restart(0, 1), f.cluster.Restart(1, 1)))
			time.Sleep(30 * time.Second)
			require.EqualValues(t, 2, f.report("user/ --apply --at "+at).Reverted)
			require.Equal(t, want, f.run("export - --prefix user/").out)
		})
	}
}

func TestRevertWarnsOfLikelyMistakes(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1")
		at := f.at()
		f.run("put b1 1", "put b2 1")
		require.Empty(f, f.run("revert --all --skip b1"+at).err)
		require.Contains(f, f.run("revert c"+at).err, "no key matches")
		require.Contains(f, f.run("revert --all --skip c"+at).err, `--skip "c" matches none`)
		require.Contains(f, f.run("revert --all --skip a"+at).err, "deletes all 2")
		require.Contains(f, f.run("revert b --save fix"+at).err, "deletes all 2")
		f.run("put b2 2")
		got := f.run("revert --resume fix --apply --exact=false")
		require.Contains(f, got.err, "deletes all 2")
		require.Contains(f, got.out, "reverted 1 of 2 keys (created 0, replaced 0, deleted 1)")
		require.Contains(f, f.run("revert --resume fix --apply --exact=false -o json").out, "already_finished")

		f.Setenv("VIEWLINE_IDEMPOTENCY_PREFIX", "b")
		require.Contains(f, f.run("revert --all"+at).err, `VIEWLINE_IDEMPOTENCY_PREFIX is "b"`)
		require.Empty(f, f.run("revert --all --skip b"+at).err)
		require.Empty(f, f.run("revert a"+at).err)
	})
}

func TestRevertExplainsTimes(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		saved := regexp.MustCompile(`as of (\S+), timestamp (\d+)`).FindStringSubmatch(f.run("put a 1", "backup b").out)
		f.run("put a 2")
		f.loseHistory()
		got := f.run("revert a --backup b" + f.at())
		require.Contains(f, got.err, "the keys return to "+saved[1])
		require.Contains(f, got.out, "replace --at with: --at "+saved[2]+" --apply")
		for _, command := range []string{"revert a", "revert a --backup b", "export -", "get a"} {
			f.fails(command+" --at 2100-01-01T00:00:00Z", cli.ExitUsage, "2100-01-01T00:00:00.000Z is in the future")
		}
		f.fails("revert a --at "+saved[2], cli.ExitRefused, "s, not to "+saved[1])
		f.fails("export - --age 1h", cli.ExitRefused, "the history reaches back only")
		f.fails("export - --age 1h", cli.ExitRefused, "--history")
	})
}

func TestDeleteSuggestsARevertOfItsPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRevertFixture(t, cluster.Options{})
		for arguments, want := range map[string]string{
			"user/":                      "user/",
			"$a;b":                       "'$a;b'",
			"-- -a":                      `--key-format text '"-a"'`,
			"\x02a\x00":                  `--key-format text '"\x02a\x00"'`,
			`--key-format text ("a")`:    `--key-format text '("a")'`,
			`--key-format text "" --all`: "--all",
		} {
			command := "viewline --coordinators " + f.cluster.Endpoints()[0] + " revert " // from the environment
			require.Contains(t, f.run("delete --prefix "+arguments).err, command+want+" --at ")
		}
	})
}

func TestRevertCanResumeUntilItsUndoIsApplied(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a 1", "put b 1")
		source := f.history()
		f.run("put a 2", "put b 2")
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		onProgress := func() {}
		r := f.prepare(f.clerk, source, revert.Options{KeysMax: 1, Progress: func(string, ...any) { onProgress() }})
		onProgress = func() { onProgress = cancel }
		require.ErrorIs(f, r.Apply(ctx), context.Canceled)
		r.Close()
		f.run("revert --undo fix --save early", "revert --resume fix --apply")
		f.fails("revert --resume early --apply", cli.ExitRefused, "has continued since")
		f.requireKeys("a=1 b=1")
		f.run("revert --undo fix --save undo", "revert --resume undo --apply")
		f.fails("revert --resume fix --apply", cli.ExitRefused, "fix was undone")
		f.requireKeys("a=2 b=2")
		f.run("revert --undo undo --save redo")
		require.NoError(f, os.RemoveAll("undo"))
		f.run("revert --resume redo --apply")
		f.requireKeys("a=1 b=1")
	})
}

func TestRevertRemovesTheFilesOfAKilledPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRevertFixture(t, cluster.Options{})
		f.run("put a 1")
		copyFiles := sync.OnceFunc(func() { require.NoError(t, os.CopyFS("killed", os.DirFS("fix"))) })
		f.prepare(f.clerk, f.history(), revert.Options{Progress: func(string, ...any) { copyFiles() }}).Close()
		require.DirExists(t, "killed/temporary-old-keys")
		f.run("revert a --save killed" + f.at())
		require.NoDirExists(t, "killed/temporary-old-keys")
		require.NoError(t, os.Remove("killed/revert.json"))
		f.fails("revert a --save killed"+f.at(), cli.ExitRefused, "already has a file old.jsonl")
	})
}
