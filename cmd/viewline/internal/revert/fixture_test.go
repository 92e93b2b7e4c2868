package revert

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// history is that of a fixture's cluster.
const history = 4 * time.Second

// fixture is a cluster with two shards, and a place for saved reverts.
type fixture struct {
	*testing.T
	cluster *cluster.Cluster
	clerk   *clerk.Clerk
	root    string
	options Options
	// beforeCommits are called before the next transactions, one for each.
	beforeCommits []func()
}

func newFixture(t *testing.T, backend string) *fixture {
	c := clustertest.Start(t, cluster.Options{
		Backend: backend, Coordinators: 1, Shards: 2, Replicas: 1, Network: memnet.New(),
		Tuning: cluster.Tuning{VersionHorizonLag: history, ThresholdLag: time.Second},
	})
	f := &fixture{T: t, cluster: c, clerk: clustertest.Clerk(t, c), root: tempdir.New(t)}
	f.options.Progress = func(format string, _ ...any) {
		if !strings.HasPrefix(format, "reverted") || len(f.beforeCommits) == 0 {
			return
		}
		hook := f.beforeCommits[0]
		f.beforeCommits = f.beforeCommits[1:]
		if hook != nil {
			hook()
		}
	}
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.root, name) }

// write commits a transaction for each text. "a=1 b" puts a and deletes b.
func (f *fixture) write(texts ...string) {
	for _, text := range texts {
		require.NoError(f, f.clerk.Update(f.Context(), func(tx *clerk.Txn) (err error) {
			for pair := range strings.FieldsSeq(text) {
				key, content, present := strings.Cut(pair, "=")
				err = errors.Join(err, write(tx, key, value{present: present, bytes: []byte(content)}))
			}
			return err
		}))
	}
}

func (f *fixture) writer(text string) func() { return func() { f.write(text) } }

func (f *fixture) putFor(key string, ttl time.Duration) {
	require.NoError(f, f.clerk.Update(f.Context(), func(tx *clerk.Txn) error {
		return tx.PutFor(key, []byte(ttl.String()), ttl)
	}))
}

// snapshot returns the current state as a source, and as a text such as "a=1 b=2".
func (f *fixture) snapshot() (source Source, text string) {
	require.NoError(f, f.clerk.View(f.Context(), func(s *clerk.Snapshot) error {
		source = FromHistory(s.Timestamp())
		for object, err := range s.Scan(f.Context(), clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(f, err)
			text += " " + object.OID + "=" + string(object.Value)
		}
		return nil
	}))
	return source, strings.TrimSpace(text)
}

func (f *fixture) has(want string) bool {
	_, got := f.snapshot()
	f.Log("keys:", got)
	return got == want
}

func (f *fixture) must(r *Revert, err error) *Revert {
	f.Helper()
	require.NoError(f, err)
	return r
}

// plan writes a good and a bad state, and plans the revert "fix" to the good one.
func (f *fixture) plan(good, bad string) *Revert {
	f.write(good)
	source, _ := f.snapshot()
	f.write(bad)
	return f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options))
}

func (f *fixture) open(name string) *Revert {
	return f.must(Open(f.Context(), f.clerk, f.path(name), f.options))
}

func (f *fixture) canOpen(name string) bool {
	r, err := Open(f.Context(), f.clerk, f.path(name), f.options)
	if err == nil {
		r.Close()
	}
	return err == nil
}

// undo plans the revert "undo".
func (f *fixture) undo(name string) *Revert {
	return f.must(PrepareUndo(f.Context(), f.clerk, f.path("undo"), f.path(name), f.options))
}

// apply also closes the revert.
func (f *fixture) apply(r *Revert) error {
	defer r.Close()
	if err := r.MarkUndone(f.Context()); err != nil {
		return err
	}
	return r.Apply(f.Context())
}

// refuses reports whether a revert stops because of drift, with the keys in some state.
func (f *fixture) refuses(r *Revert, want string) bool {
	return errors.Is(f.apply(r), ErrDrift) && f.has(want)
}

// ends reports whether a revert succeeds, with the keys in some state.
func (f *fixture) ends(r *Revert, want string) bool { return f.apply(r) == nil && f.has(want) }

// revertFirstKey is plan, but also applies the first key, and closes the revert.
func (f *fixture) revertFirstKey(good, bad string) {
	f.options.KeysMax = 1
	r := f.plan(good, bad)
	defer r.Close()
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	f.beforeCommits = []func(){nil, cancel}
	require.ErrorIs(f, r.Apply(ctx), context.Canceled)
}

// revertInDoubt is plan, but also commits the revert without learning its outcome, and closes it.
func (f *fixture) revertInDoubt(good, bad string) {
	f.plan(good, bad).Close()
	faults := clustertest.NewFaults(f, f.cluster)
	faulty, err := clerk.Dial(f.Context(), faults.Options())
	require.NoError(f, err)
	defer faulty.Close()
	r := f.must(Open(f.Context(), faulty, f.path("fix"), f.options))
	defer r.Close()
	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	faults.NextOutcomeUnknown(true, cancel)
	require.ErrorIs(f, r.Apply(ctx), clerk.ErrOutcomeUnknown)
}

func loseHistory() { time.Sleep(3 * history) }
