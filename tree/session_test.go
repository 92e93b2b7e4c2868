package tree

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

const ttl = 3 * time.Second

// session opens a session with ephemeral nodes.
func (f *fixture) session(paths ...string) *Session {
	f.t.Helper()
	s, err := f.OpenSession(f.ctx, ttl)
	require.NoError(f.t, err)
	for _, path := range paths {
		require.NoError(f.t, errOf(f.CreateWith(f.ctx, path, nil, CreateOptions{Session: s.ID()})))
	}
	return s
}

func TestEphemeralNodesExpireUnlessRenewed(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/dir")
		s := f.session("/dir/a", "/dir/b")
		require.NoError(t, f.Rename(f.ctx, "/dir", "/moved"))
		children, node := f.watch("/moved", WatchOptions{Children: true}), f.watch("/moved/a", WatchOptions{})
		ctx, cancel := context.WithTimeout(f.ctx, 2*ttl)
		defer cancel()
		require.ErrorIs(t, s.KeepAlive(ctx), context.DeadlineExceeded)
		require.NoError(t, errOf(f.Set(f.ctx, "/moved/a", []byte("set"))))
		info, err := f.Stat(f.ctx, "/moved/a")
		require.NoError(t, err)
		require.Equal(t, s.ID(), info.Session)

		time.Sleep(ttl)
		events := children.expect("changed /moved/a set", "removed /moved/a", "removed /moved/b")
		node.expect("changed /moved/a set", "removed /moved/a")
		require.Equal(t, []txn.Timestamp{info.Expires, info.Expires}, []txn.Timestamp{events[1].Timestamp, events[2].Timestamp})
		require.ErrorIs(t, s.Renew(f.ctx), ErrSessionExpired)
		require.ErrorIs(t, errOf(f.CreateWith(f.ctx, "/late", nil, CreateOptions{Session: s.ID()})), ErrSessionExpired)
		require.NoError(t, errors.Join(s.Close(f.ctx), f.Remove(f.ctx, "/moved")))
		require.Zero(t, f.storedKeys())
	})
}

func TestSessionTouchesOnlyItsOwnNodes(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/dir")
		s := f.session("/own", "/replaced", "/taken", "/dir/purged")
		require.NoError(t, errors.Join(f.Remove(f.ctx, "/replaced"), f.Remove(f.ctx, "/taken"), f.RemoveAll(f.ctx, "/dir")))
		f.create("/replaced")
		other := f.session("/taken")
		resumed, err := open(t, f.clerk).ResumeSession(f.ctx, s.ID())
		require.NoError(t, err)
		require.Equal(t, []string{"/own", "/replaced", "/taken"}, f.all())
		require.NoError(t, resumed.Close(f.ctx))
		require.Equal(t, []string{"/replaced", "/taken"}, f.all())
		require.ErrorIs(t, s.KeepAlive(f.ctx), ErrSessionExpired)
		require.NoError(t, other.Close(f.ctx))
		require.Equal(t, 2, f.storedKeys())
	})
}

func TestEphemeralRestrictions(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/plain")
		f.session("/e")
		require.ErrorIs(t, errOf(f.Create(f.ctx, "/e/child", nil)), ErrEphemeral)
		require.ErrorIs(t, f.Rename(f.ctx, "/plain", "/e/child"), ErrEphemeral)
		require.ErrorIs(t, f.Rename(f.ctx, "/e", "/f"), ErrEphemeral)
		require.ErrorIs(t, errOf(f.Set(f.ctx, "/e", make([]byte, EphemeralBytesMax+1))), txn.ErrLimit)
		require.ErrorIs(t, errOf(f.OpenSession(f.ctx, 0)), clerk.ErrExpiry)
		require.ErrorIs(t, errOf(f.ResumeSession(f.ctx, "no such ID")), ErrSessionExpired)
	})
}

func TestCreateDoesNotOutliveItsSession(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		s, tx := f.session(), f.clerk.Begin()
		require.NoError(t, errOf(f.In(tx).CreateWith(f.ctx, "/e", nil, CreateOptions{Session: s.ID()})))
		require.NoError(t, s.Close(f.ctx))
		require.ErrorIs(t, errOf(tx.Commit(f.ctx)), clerk.ErrAborted)
	})
}

func TestKeepAliveFailsBeforeTheNodesExpire(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		s := f.session("/e")
		heal := clustertest.Unreachable(t, f.cluster, f.clerk.ShardOf(f.keys.session(s.ID())))
		require.ErrorIs(t, s.KeepAlive(f.ctx), ErrSessionExpired)
		heal()
		require.Equal(t, []string{"/e"}, f.all())
	})
}

func TestLargestSessionCanBeRenewed(t *testing.T) {
	testutil.SkipUnlessFull(t)
	run(t, func(t *testing.T, f *fixture) {
		s, err := f.OpenSession(f.ctx, time.Hour)
		require.NoError(t, err)
		path := func(n int) string { return fmt.Sprintf("/%0*d", NameBytesMax, n) }
		create := func(w *Writer, n int) error {
			return errOf(w.CreateWith(f.ctx, path(n), make([]byte, EphemeralBytesMax), CreateOptions{Session: s.ID()}))
		}
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) (err error) {
			for n := 0; n < SessionNodesMax && err == nil; n++ {
				err = create(f.In(tx), n)
			}
			return err
		}))
		require.ErrorContains(t, create(&f.Writer, SessionNodesMax), "nodes of a session is 1001")
		require.NoError(t, errors.Join(f.Remove(f.ctx, path(0)), create(&f.Writer, SessionNodesMax), s.Renew(f.ctx)))
	})
}

// keepAlive renews a session until the test ends, and fails the test if it expires.
func (f *fixture) keepAlive(s *Session) {
	done := make(chan error, 1)
	go func() { done <- s.KeepAlive(f.ctx) }()
	f.t.Cleanup(func() { assert.ErrorIs(f.t, <-done, context.Canceled) })
}

// Renewals and functions that outlast the time to live do not hold each other up.
func TestSlowTransactionsAndRenewals(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		f.create("/dir", "/dir/plain")
		other := f.Tree
		f.Tree = open(t, clustertest.Clerk(t, f.cluster))
		var s *Session
		for _, path := range []string{"/dir/a", "/dir/b", "/dir/c"} {
			s = f.session(path)
			f.keepAlive(s)
			time.Sleep(ttl / 9)
		}
		ctx, cancel := context.WithTimeout(f.ctx, 10*ttl)
		defer cancel()
		runs := 0
		require.NoError(t, other.clerk.Update(ctx, func(tx *clerk.Txn) error {
			w := other.In(tx)
			f.paths(w.List(ctx, "/dir", ListOptions{}))
			err := errors.Join(errOf(w.Get(ctx, "/dir/a")), errOf(w.Set(ctx, "/dir/b", []byte("set"))),
				errOf(w.CreateWith(ctx, "/dir/d", nil, CreateOptions{Session: s.ID()})))
			if runs++; runs == 1 { // a real conflict, after which the retry reserves all that it reads
				require.NoError(t, errOf(f.Set(ctx, "/dir/c", []byte("changed"))))
			}
			time.Sleep(ttl + ttl/10)
			return err
		}))
		require.Equal(t, 2, runs)
		time.Sleep(ttl)
		require.Equal(t, []string{"/dir", "/dir/a", "/dir/b", "/dir/c", "/dir/d", "/dir/plain"}, f.all())
	})
}

// The read of a newer node advances the state of a run, although a renewal has changed its earlier reads.
func TestRenewalBetweenReadsCausesNoRetry(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		f.create("/dir", "/plain")
		s := f.session("/dir/a")
		other := open(t, clustertest.Clerk(t, f.cluster))
		for name, use := range map[string]func(*Writer) error{
			"get":  func(w *Writer) error { return errOf(w.Get(f.ctx, "/dir/a")) },
			"set":  func(w *Writer) error { return errOf(w.Set(f.ctx, "/dir/a", nil)) },
			"list": func(w *Writer) error { return firstErr(w.List(f.ctx, "/dir", ListOptions{})) },
			"create": func(w *Writer) error {
				return errOf(w.CreateWith(f.ctx, "/dir/b", nil, CreateOptions{Session: s.ID()}))
			},
		} {
			runs := 0
			require.NoError(t, other.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
				runs++
				require.Equal(t, 1, runs, name)
				w := other.In(tx)
				require.NoError(t, use(w), name)
				time.Sleep(10 * time.Millisecond)
				require.NoError(t, s.Renew(f.ctx))
				require.NoError(t, errOf(f.Set(f.ctx, "/plain", []byte(name))))
				node, err := w.Get(f.ctx, "/plain")
				require.NoError(t, err, name)
				require.Equal(t, name, string(node.Value))
				return errOf(w.Set(f.ctx, "/plain", nil))
			}), name)
		}
	})
}

// A commit overlooks a renewal, but no change that came with it.
func TestRenewalHidesNoConflict(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		s := f.session("/a", "/b", "/c")
		list := func(w *Writer) error { f.paths(w.List(f.ctx, "/", ListOptions{})); return nil }
		get := func(w *Writer) error { return errOf(w.Get(f.ctx, "/a")) }
		set := func(w *Writer) error { return errOf(w.Set(f.ctx, "/a", nil)) }
		create := func(path string) func(*Writer) error {
			return func(w *Writer) error {
				return errOf(w.CreateWith(f.ctx, path, nil, CreateOptions{Session: s.ID()}))
			}
		}
		nothing := func(*Writer) error { return nil }
		for i, c := range []struct {
			use, change func(*Writer) error
			want        error
		}{
			{list, nothing, nil},
			{set, nothing, nil},
			{get, set, clerk.ErrAborted},
			{list, set, clerk.ErrAborted},
			{list, create("/d"), clerk.ErrAborted},
			{create("/e"), create("/f"), clerk.ErrAborted},
			{list, func(w *Writer) error { return w.Remove(f.ctx, "/b") }, clerk.ErrAborted},
		} {
			tx := f.clerk.Begin()
			require.NoError(t, errors.Join(c.use(f.In(tx)), c.change(&f.Writer)))
			time.Sleep(10 * time.Millisecond)
			require.NoError(t, s.Renew(f.ctx))
			require.ErrorIs(t, errOf(tx.Commit(f.ctx)), c.want, "case %d", i)
			a, errA := f.Stat(f.ctx, "/a")
			c, errC := f.Stat(f.ctx, "/c")
			require.NoError(t, errors.Join(errA, errC))
			require.Equal(t, c.Expires, a.Expires, "case %d", i)
		}
	})
}

// A renewal also rewrites the session's list of nodes, if one of them was removed.
func TestRenewalThatPrunesAbortsNoCreator(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		s := f.session("/kept", "/removed", "/again")
		for _, paths := range [][2]string{{"/removed", "/new"}, {"/again", "/again"}} {
			require.NoError(t, f.Remove(f.ctx, paths[0]))
			tx := f.clerk.Begin()
			w := f.In(tx)
			require.NoError(t, w.Prefetch(f.ctx, "/", "kept"))
			require.NoError(t, errOf(w.CreateWith(f.ctx, paths[1], nil, CreateOptions{Session: s.ID()})))
			require.NoError(t, s.Renew(f.ctx))
			require.NoError(t, errOf(tx.Commit(f.ctx)))
		}
		f.keepAlive(s)
		time.Sleep(2 * ttl)
		require.Equal(t, []string{"/again", "/kept", "/new"}, f.all())
	})
}

func TestSessionSurvivesContentionForItsNode(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		s := f.session("/hot")
		f.keepAlive(s)
		ctx, cancel := context.WithTimeout(f.ctx, 2*ttl)
		defer cancel()
		var writers sync.WaitGroup
		for range 50 { // on the session's own clerk; the queue is longer than the time to live
			writers.Go(func() {
				f.clerk.Update(ctx, func(tx *clerk.Txn) error {
					defer time.Sleep(ttl / 20)
					return errOf(f.In(tx).Set(ctx, "/hot", nil))
				})
			})
		}
		writers.Wait()
		node, err := f.Get(f.ctx, "/hot")
		require.NoError(t, err)
		require.Greater(t, node.Revision, uint64(10))
	})
}
