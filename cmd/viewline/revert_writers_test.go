package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// prepare begins an inexact revert of all keys, in the directory fix.
func (f *revertFixture) prepare(c *clerk.Clerk, source revert.Source, options revert.Options) *revert.Revert {
	f.Helper()
	options.Inexact = true
	r, err := revert.Prepare(f.Context(), c, "fix", revert.Selection{}, source, options)
	require.NoError(f, err)
	return r
}

func (f *revertFixture) history() revert.Source {
	at, _ := f.snapshot()
	return revert.FromHistory(at)
}

func (f *revertFixture) backUp() revert.Source {
	store := backup.NewDirectory("backups")
	f.Cleanup(store.Close)
	done, err := backup.Run(f.Context(), f.clerk, store, backup.Options{})
	require.NoError(f, err)
	return revert.FromBackup(store, []backup.Backup{*done})
}

func TestRevertLeavesKeysThatChangeBack(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a old", "put b old", "put c old", "put e old", "put f old", "put g old")
		at := f.at()
		f.run("put a bad", "delete b c", "put d bad", "put e bad --for 500ms", "put f bad", "put g bad")
		f.run("revert --all --save fix" + at)
		f.run("put a new", "put a bad", "put b new", "delete b", "delete c d") // c is absent, and so unchanged
		time.Sleep(time.Second)
		got := f.run("revert --resume fix --apply --exact=false")
		require.Contains(f, got.err, "3 keys were not reverted")
		require.Contains(f, got.err, "fix/changed.jsonl\n  a\n  b\n  d\n")
		f.requireKeys("a=bad c=old e=old f=old g=old")

		f.run("put g new")
		want := revert.Report{Replace: 2, Delete: 2, Atomic: true, Reverted: 3, Changed: 1}
		require.Equal(f, want, f.report("--undo fix --apply --exact=false"))
		f.requireKeys("a=bad f=bad g=new")
	})
}

func TestRevertSeesADeletionJustBeforeItsCommit(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a old", "put b old")
		source := f.history()
		f.run("delete a b")
		afterReads := func() {} // a transaction of the revert takes a snapshot after its reads, to learn the time
		hooks := clerk.Hooks{Viewed: func(clerk.Viewed) { afterReads() }}
		r := f.prepare(clustertest.ClerkWith(f, f.cluster, clerk.Options{Hooks: hooks}), source, revert.Options{})
		defer r.Close()
		afterReads = sync.OnceFunc(func() { f.run("put a new", "delete a", "scan") })
		require.NoError(f, r.Apply(f.Context()))
		f.requireKeys("b=old")
		require.EqualValues(f, 1, r.Report().Changed)
	})
}

// The history ends while the revert reads the backup, again before it writes, and again while it is interrupted.
func TestRevertRemembersDeletionsBeyondTheHistory(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a old", "put b old", "put c old", "put d old", "put e old")
		source := f.backUp()
		f.run("delete a b d e")
		onProgress := sync.OnceFunc(func() {
			f.run("delete c")
			f.loseHistory()
		})
		r := f.prepare(f.clerk, source, revert.Options{KeysMax: 2, Progress: func(string, ...any) { onProgress() }})
		f.run("put a new", "put d new", "delete a d")
		f.loseHistory()
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		onProgress = func() { onProgress = cancel }
		require.ErrorIs(f, r.Apply(ctx), context.Canceled)
		require.False(f, r.Report().Gap)
		r.Close()
		f.requireKeys("b=old")

		f.run("delete b")
		f.loseHistory()
		require.Contains(f, f.run("revert --resume fix").err, "no longer shows all deletions")
		want := revert.Report{Create: 5, Reverted: 2, Changed: 3, Gap: true, Unverified: 1}
		require.Equal(f, want, f.report("--resume fix --apply --exact=false"))
		f.requireKeys("e=old")
	})
}

// One shard forgets a deletion, while another holds the watch back.
func TestRevertWaitsForItsWatch(t *testing.T) {
	withRevertFixtures(t, func(f *revertFixture) {
		f.run("put a old")
		source := f.history()
		f.run("delete a")
		r := f.prepare(f.clerk, source, revert.Options{Timeout: time.Second})
		defer r.Close()
		heal := clustertest.Unreachable(f, f.cluster, 3-f.clerk.ShardOf("a"))
		f.run("put a new", "delete a")
		time.Sleep(3 * revertHistory)
		require.ErrorIs(f, r.Apply(f.Context()), clerk.ErrUnavailable)
		heal()
		f.requireKeys("")
	})
}

func TestRevertAfterAnUnknownOutcome(t *testing.T) {
	for _, c := range []struct {
		committed  bool
		flag, want string
		changed    int64
	}{
		{committed: true, flag: "--resume", want: "a=old", changed: 1},
		{committed: false, flag: "--resume", want: "a=old b=old"},
		{committed: true, flag: "--undo", want: "c=bad"},
		{committed: false, flag: "--undo", want: "c=bad"},
	} {
		t.Run(fmt.Sprint(c.committed, c.flag), func(t *testing.T) {
			withRevertFixtures(t, func(f *revertFixture) {
				f.run("put a old", "put b old")
				source := f.history()
				f.run("delete a b", "put c bad")
				faults := clustertest.NewFaults(f, f.cluster)
				faulty, err := clerk.Dial(f.Context(), faults.Options())
				require.NoError(f, err)
				r := f.prepare(faulty, source, revert.Options{})
				ctx, cancel := context.WithCancel(f.Context())
				defer cancel()
				faults.NextOutcomeUnknown(c.committed, cancel)
				require.ErrorIs(f, r.Apply(ctx), clerk.ErrOutcomeUnknown)
				r.Close()
				faulty.Close()
				if c.committed {
					f.run("delete b")
				}
				f.loseHistory()
				require.Equal(f, c.changed, f.report(c.flag+" fix --apply --exact=false").Changed)
				f.requireKeys(c.want)
			})
		})
	}
}

// TestRevertBesideWriters checks that each key ends with the value of a later writer if it has one, and otherwise with
// its old value.
func TestRevertBesideWriters(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	search.RunSerially(t, search.Sample(0, testutil.Size[uint64](1, 12)), func(t *testing.T, seed uint64) {
		for i, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
			testutil.RunVirtual(t, backend, func(t *testing.T) {
				f := newRevertFixture(t, cluster.Options{Backend: backend, Replicas: 3, Coordinators: 3})
				run := &revertRun{revertFixture: f, random: rand.New(rand.NewPCG(seed, uint64(i)))}
				run.check((int(seed)+i)%2 == 0)
			})
		}
	})
}

const revertRunKeys = 120

// revertRun is one seed of TestRevertBesideWriters.
type revertRun struct {
	*revertFixture
	random *rand.Rand
}

// modelValue is the state of a key. An absent key has no text.
type modelValue struct {
	text    string
	expires uint64 // in milliseconds
}

func (v modelValue) at(now txn.Timestamp) modelValue {
	if v.expires != 0 && v.expires <= now.Millis() {
		return modelValue{}
	}
	return v
}

func runKey(n int) string { return fmt.Sprintf("k%03d", n) }

func drawValue(random *rand.Rand, text string) modelValue {
	soon := uint64(time.Now().UnixMilli()) + 1 + random.Uint64N(8000)
	return []modelValue{{}, {}, {text, 0}, {text, soon}, {text, soon + 3_600_000}}[random.IntN(5)]
}

func (r *revertRun) write(values map[string]modelValue) {
	assert.NoError(r, r.clerk.Update(r.Context(), func(tx *clerk.Txn) error {
		for key, v := range values { // the commit reports any error
			switch {
			case v.text == "":
				tx.Delete(key)
			case v.expires == 0:
				tx.Put(key, []byte(v.text))
			default:
				tx.PutUntil(key, []byte(v.text), txn.TimestampAt(v.expires))
			}
		}
		return nil
	}))
}

func (r *revertRun) fill(text string) map[string]modelValue {
	values := map[string]modelValue{}
	for n := range revertRunKeys {
		values[runKey(n)] = drawValue(r.random, text)
	}
	r.write(values)
	return values
}

// startWriters changes up to half of the keys, some of them back to their bad values. stop returns what was written.
func (r *revertRun) startWriters(bad map[string]modelValue) (stop func() map[string]modelValue) {
	ctx, cancel := context.WithCancel(r.Context())
	var writers sync.WaitGroup
	written := []map[string]modelValue{{}, {}}
	for writer, own := range written {
		random := rand.New(rand.NewPCG(r.random.Uint64(), 0))
		writers.Go(func() {
			for ctx.Err() == nil {
				key := runKey(4*random.IntN(revertRunKeys/4) + writer)
				own[key] = drawValue(random, "new")
				if random.IntN(2) == 0 && bad[key].expires == 0 {
					r.write(map[string]modelValue{key: {text: "brief"}})
					own[key] = bad[key]
				}
				r.write(map[string]modelValue{key: own[key]})
				time.Sleep(time.Duration(random.IntN(5)) * 100 * time.Millisecond)
			}
		})
	}
	r.Cleanup(writers.Wait)
	return func() map[string]modelValue {
		cancel()
		writers.Wait()
		maps.Copy(written[0], written[1])
		return written[0]
	}
}

// startFaults moves slots, and kills the primary of each group, in random order.
func (r *revertRun) startFaults() (wait func()) {
	var faults sync.WaitGroup
	move := []string{"shard", "move", "--slots", "256-767", "--to", fmt.Sprint(1 + r.random.IntN(2))}
	delay := time.Duration(r.random.IntN(20)) * 100 * time.Millisecond
	faults.Go(func() {
		time.Sleep(delay)
		got := execute(r, "", move...)
		assert.Zero(r, got.code, got.err)
	})
	groups := r.random.Perm(3)
	faults.Go(func() {
		for _, group := range groups {
			time.Sleep(500 * time.Millisecond)
			primary, err := r.cluster.Primary(r.Context(), uint32(group))
			assert.NoError(r, err)
			assert.NoError(r, r.cluster.Kill(uint32(group), primary))
			time.Sleep(time.Second)
			assert.NoError(r, r.cluster.Restart(uint32(group), primary))
		}
	})
	r.Cleanup(faults.Wait)
	return faults.Wait
}

// resume continues the revert for a few transactions, and reports whether it is done. It then interrupts one, or
// loses the record of the last as a killed process does.
func (r *revertRun) resume() bool {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	left := 2 + r.random.IntN(4)
	isKilled := r.random.IntN(2) == 0
	var durable []byte
	beforeCommit := func(string, ...any) {
		time.Sleep(time.Duration(r.random.IntN(4)) * 100 * time.Millisecond)
		left--
		switch {
		case left > 0:
			durable, _ = os.ReadFile("fix/revert.json")
		case isKilled:
			cancel()
		default:
			time.AfterFunc(time.Duration(r.random.IntN(3))*time.Millisecond, cancel)
		}
	}
	options := revert.Options{Inexact: true, KeysMax: 2 + r.random.IntN(6), Progress: beforeCommit}
	saved, err := revert.Open(ctx, r.clerk, "fix", options)
	require.NoError(r, err)
	defer saved.Close()
	if err = saved.Apply(ctx); err == nil {
		return true
	}
	require.ErrorIs(r, err, context.Canceled)
	if isKilled {
		require.NoError(r, os.WriteFile("fix/revert.json", durable, 0o600))
	}
	return false
}

func (r *revertRun) check(fromBackup bool) {
	r.run("upgrade --moves")
	want := r.fill("old")
	source := r.history()
	if fromBackup {
		source = r.backUp()
	}
	bad := r.fill("bad")
	var stopWriters func() map[string]modelValue
	begun := sync.OnceFunc(func() { stopWriters = r.startWriters(bad) })
	r.prepare(r.clerk, source, revert.Options{KeysMax: 1, Progress: func(string, ...any) { begun() }}).Close()
	awaitFaults := r.startFaults()
	for !r.resume() {
		if r.random.IntN(20) == 0 {
			time.Sleep(2 * revertHistory)
		}
	}
	written := stopWriters()
	awaitFaults()

	report := r.report("--resume fix")
	require.Equal(r, report.Keys(), report.Done())
	changed, err := os.ReadFile("fix/changed.jsonl")
	require.NoError(r, err)
	now, objects := r.snapshot()
	got := map[string]modelValue{}
	for _, object := range objects {
		got[object.OID] = modelValue{string(object.Value), object.Expires.Millis()}
	}
	for key, old := range want {
		later, isWritten := written[key]
		mayBeMissed := report.Gap && later.at(now).text == "" && bad[key].at(now).text == ""
		switch {
		case !isWritten:
			require.Equal(r, old.at(now), got[key].at(now), key)
			require.NotContains(r, string(changed), key)
		case !mayBeMissed || got[key] != old:
			require.Equal(r, later.at(now), got[key].at(now), key)
		}
	}
	r.Logf("%+v", report)
}
