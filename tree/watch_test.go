package tree

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

// stream is a running watch.
type stream struct {
	t      *testing.T
	events chan Event
}

func (f *fixture) watch(path string, options WatchOptions) *stream {
	s := &stream{t: f.t, events: make(chan Event, 100)}
	events := f.Watch(f.ctx, path, options)
	go func() {
		defer close(s.events)
		for event, err := range events {
			if err != nil {
				assert.ErrorIs(f.t, err, context.Canceled)
				return
			}
			s.events <- event
		}
	}()
	f.t.Cleanup(func() {
		for range s.events { // until the watch has ended
		}
	})
	return s
}

// expect requires that exactly these events arrive within a second of virtual time.
func (s *stream) expect(want ...string) (events []Event) {
	s.t.Helper()
	time.Sleep(time.Second)
	var got []string
	for len(s.events) > 0 {
		event := <-s.events
		events, got = append(events, event), append(got, strings.TrimSpace(fmt.Sprintf("%s %s %s", event.Kind, event.Path, event.Value)))
	}
	require.Equal(s.t, want, got)
	return events
}

func TestWatchChildren(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a")
		node, children, root := f.watch("/a", WatchOptions{}), f.watch("/a", WatchOptions{Children: true}), f.watch("/", WatchOptions{Children: true})
		f.create("/a/x", "/a/x/deeper", "/b")
		require.NoError(t, errors.Join(
			errOf(f.Set(f.ctx, "/a/x", []byte("1"))), errOf(f.Set(f.ctx, "/a", []byte("2"))), errOf(f.Set(f.ctx, "/a", []byte("3"))),
			f.Rename(f.ctx, "/a/x", "/a/y"), f.RemoveAll(f.ctx, "/a/y"), f.Remove(f.ctx, "/a"),
		))
		node.expect("changed /a 2", "changed /a 3", "removed /a")
		root.expect("created /b /b", "changed /a 2", "changed /a 3", "removed /a")
		want := []string{"created /a/x /a/x", "changed /a/x 1", "changed /a 2", "changed /a 3", "removed /a/x", "created /a/y 1", "removed /a/y", "removed /a"}
		events := children.expect(want...)

		require.Equal(t, events[4].Timestamp, events[5].Timestamp)
		f.watch("/a", WatchOptions{Children: true, After: events[4].Mark}).expect(want[4:]...) // the rename was incomplete
		f.watch("/a", WatchOptions{Children: true, After: events[5].Mark}).expect(want[6:]...)
		progress := <-f.watch("/a", WatchOptions{Marks: true, After: events[7].Mark}).events
		require.Equal(t, Progress, progress.Kind)
		require.GreaterOrEqual(t, progress.Mark, events[7].Mark)
	})
}

func TestWatchAcrossRenameAbove(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/live", "/live/db", "/live/db/old", "/next", "/next/db")
		live, absent := f.watch("/live/db", WatchOptions{Children: true}), f.watch("/retired/db", WatchOptions{Children: true})
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			return errors.Join(f.In(tx).Rename(f.ctx, "/live", "/retired"), f.In(tx).Rename(f.ctx, "/next", "/live"))
		}))
		f.create("/live/db/new", "/retired/db/late")
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { // the path still leads to the same node
			w := f.In(tx)
			return errors.Join(w.Rename(f.ctx, "/live", "/tmp"), errOf(w.Create(f.ctx, "/live", nil)), w.Rename(f.ctx, "/tmp/db", "/live/db"), w.Remove(f.ctx, "/live/db/new"))
		}))
		require.NoError(t, errors.Join(errOf(f.Set(f.ctx, "/live/db", []byte("set"))), f.RemoveAll(f.ctx, "/retired")))
		live.expect("removed /live/db", "created /live/db /next/db", "created /live/db/new /live/db/new", "removed /live/db/new", "changed /live/db set")
		absent.expect("created /retired/db /live/db", "created /retired/db/late /retired/db/late", "removed /retired/db")
	})
}

func TestWatchOfChildrenReportsNetEffects(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		root := f.watch("/", WatchOptions{Children: true})
		create := func(w *Writer, path string) error { return errOf(w.Create(f.ctx, path, nil)) }
		awayAndBack := func(w *Writer) error {
			return errors.Join(w.Rename(f.ctx, "/a", "/b"), w.Rename(f.ctx, "/b", "/a"))
		}
		for _, change := range []func(w *Writer) error{
			func(w *Writer) error { return errors.Join(create(w, "/draft"), w.Rename(f.ctx, "/draft", "/a")) },
			func(w *Writer) error { return errors.Join(w.Remove(f.ctx, "/a"), create(w, "/a")) },
			awayAndBack,
			func(w *Writer) error { return errors.Join(errOf(w.Set(f.ctx, "/a", []byte("1"))), awayAndBack(w)) },
			func(w *Writer) error { return errors.Join(create(w, "/c"), w.Remove(f.ctx, "/c")) },
		} {
			require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return change(f.In(tx)) }))
		}
		root.expect("created /a", "removed /a", "created /a", "changed /a 1")
	})
}

// The transaction that writes a key decides when it expires within its millisecond. Concurrent calls of Set get
// different positions in one millisecond, and must not let a node's entry and its record expire apart.
func TestWatchReportsExpiryAfterSet(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		session, err := f.OpenSession(f.ctx, 5*time.Second)
		require.NoError(t, err)
		paths := []string{"/a", "/b", "/c", "/d"}
		for _, path := range paths {
			require.NoError(t, errOf(f.CreateWith(f.ctx, path, nil, CreateOptions{Session: session.ID()})))
		}
		require.NoError(t, session.Renew(f.ctx))
		children, nodes := f.watch("/", WatchOptions{Children: true}), map[string]*stream{}
		for _, path := range paths {
			nodes[path] = f.watch(path, WatchOptions{})
		}
		var setters sync.WaitGroup
		for _, path := range paths {
			setters.Go(func() { assert.NoError(t, errOf(f.Set(f.ctx, path, []byte("1")))) })
		}
		setters.Wait()
		time.Sleep(6 * time.Second)

		kinds := map[string][]EventKind{}
		for len(children.events) > 0 {
			event := <-children.events
			kinds[event.Path] = append(kinds[event.Path], event.Kind)
		}
		for _, path := range paths {
			require.Equal(t, []EventKind{Changed, Removed}, kinds[path], path)
			nodes[path].expect("changed "+path+" 1", "removed "+path)
		}
	})
}

// A restore writes the keys of a node in different transactions. Either of them may then expire first.
func TestKeysOfANodeExpireApart(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		session, err := f.OpenSession(f.ctx, 5*time.Second)
		require.NoError(t, err)
		for _, name := range []string{"entry", "record"} {
			require.NoError(t, errOf(f.CreateWith(f.ctx, "/"+name, nil, CreateOptions{Session: session.ID()})))
		}
		// The tree's readers depend only on the order of the expiries, so a longer gap stands for one within a millisecond.
		postpone := func(key string) {
			require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
				value, err := tx.Get(f.ctx, key)
				return errors.Join(err, tx.PutFor(key, value, 8*time.Second))
			}))
		}
		postpone(f.keys.record(locate(rootID, "entry")))
		postpone(f.keys.entry(locate(rootID, "record")))
		children := f.watch("/", WatchOptions{Children: true})
		watches := map[string]*stream{"entry": f.watch("/entry", WatchOptions{}), "record": f.watch("/record", WatchOptions{})}

		time.Sleep(6 * time.Second)
		for name, watch := range watches {
			require.ErrorIs(t, errOf(f.Get(f.ctx, "/"+name)), ErrNotFound, name)
			watch.expect("removed /" + name)
		}
		time.Sleep(4 * time.Second)
		f.create("/last")
		children.expect("removed /entry", "removed /record", "created /last /last")
	})
}
