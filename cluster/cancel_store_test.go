package cluster_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/recipes/counter"
	"github.com/viewline/viewline/recipes/election"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

// The subjects in this file are the clerk and its libraries. Each trial begins with the same keys.

type row struct{ ID, Badge int }

func definition(name string, indexes ...string) table.Definition {
	result := table.Definition{Name: name, Key: []string{"ID"}, PendingIndexes: indexes}
	for _, index := range indexes {
		result.Indexes = append(result.Indexes, table.Index{Name: index, Fields: []string{"Badge"}, Unique: true})
	}
	return result
}

// store is a cluster with a clerk.
type store struct {
	*clerk.Clerk
	t       *testing.T
	ctx     context.Context
	cluster *cluster.Cluster
	cleanup []func() // of the current trial
}

// must returns the value of a step of the preparation.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func smallCluster(backend string) cluster.Options {
	return cluster.Options{Backend: backend, Coordinators: 1, Replicas: 1, Network: memnet.New()}
}

func (s *store) keys() map[string]string {
	return must(clerk.DoView(s.ctx, s.Clerk, func(snapshot *clerk.Snapshot) (map[string]string, error) {
		found := map[string]string{}
		for object, err := range snapshot.Scan(s.ctx, clerk.Range{}, clerk.ScanOptions{}) {
			if err != nil {
				return nil, err
			}
			found[object.OID] = string(object.Value)
		}
		return found, nil
	}))
}

func (s *store) begin() *clerk.Txn {
	tx := s.Begin()
	s.cleanup = append(s.cleanup, tx.Abort)
	return tx
}

// inSteps reports whether a call may have had a part of its effect when it fails, because it runs several transactions.
func inSteps(name string) bool {
	return strings.HasPrefix(name, "recipes/lease") || slices.Contains([]string{
		"recipes/election.Election.Campaign", "clerk.Clerk.DeleteRange", "table.Open", "table.Table.BuildIndex",
		"table.Table.DropIndex", "table.Table.Rewrite", "tree.Tree.RemoveAll", "tree.Session.KeepAlive", "tree.Session.Close",
	}, name)
}

// onStore returns a subject whose prepare function writes what a call needs, and returns its target and arguments.
func onStore(name string, receiver any, prepare func(s *store, call string) []any, functions ...string) subject {
	open := func(t *testing.T, backend string) func(string) trial {
		c := clustertest.Start(t, smallCluster(backend))
		s := &store{Clerk: clustertest.Clerk(t, c), t: t, ctx: t.Context(), cluster: c}
		return func(call string) trial {
			require.NoError(t, s.Update(s.ctx, func(tx *clerk.Txn) error {
				_, err := tx.DeleteRange(s.ctx, clerk.Range{})
				return errors.Join(err, tx.Put("a", []byte("42")), tx.Put("b", []byte("42")))
			}))
			values := prepare(s, call)
			before := s.keys()
			finish := func(results []any, err error) {
				if !inSteps(name + "." + call) {
					s.checkEffect(before, err)
				}
				s.release(results)
			}
			return trial{target: values[0], arguments: values[1:], finish: finish, hang: s.hang}
		}
	}
	return subject{name: name, receiver: receiver, functions: functions, open: open}
}

// hang stops the shard that the calls of the clerk need last.
func (s *store) hang() (heal func()) { return clustertest.Unreachable(s.t, s.cluster, s.ShardOf("b")) }

// checkEffect follows the guide: only an unknown outcome leaves the effect of a failed call open, and Outcome decides it.
func (s *store) checkEffect(before map[string]string, err error) {
	committed := false
	if unknown, ok := errors.AsType[*clerk.UnknownError](err); ok {
		require.NotErrorIs(s.t, err, clerk.ErrAborted)
		require.NotErrorIs(s.t, err, clerk.ErrUnavailable)
		committed = must(s.Outcome(s.ctx, unknown.Attempt)).Committed
	}
	if err != nil && !committed {
		time.Sleep(10 * time.Millisecond) // for requests in flight
		require.True(s.t, maps.Equal(before, s.keys()), "the call has had an effect: %v", err)
	}
}

// release ends what a trial has left running.
func (s *store) release(results []any) {
	for _, result := range results {
		if term, ok := result.(*lease.Term); ok && term != nil {
			_ = term.Release(s.ctx)
		}
		if connected, ok := result.(*clerk.Clerk); ok && connected != nil {
			require.NoError(s.t, connected.Close())
		}
	}
	for _, cleanup := range s.cleanup {
		cleanup()
	}
	s.cleanup = nil
	time.Sleep(200 * time.Millisecond) // for work in the background
}

func storeSubjects() []subject {
	return []subject{
		onStore("clerk.Clerk", (*clerk.Clerk)(nil), prepareClerk),
		onStore("clerk.Txn", (*clerk.Txn)(nil), prepareTxn),
		onStore("clerk.Snapshot", (*clerk.Snapshot)(nil), func(s *store, _ string) []any {
			return []any{must(s.begin().Snapshot(s.ctx)), "b"}
		}),
		onStore("clerk.Folder", (*clerk.Folder)(nil), func(s *store, _ string) []any {
			return []any{clerk.Folder{Delimiter: "/"}, must(s.Snapshot(s.ctx))}
		}),
		onStore("clerk", nil, prepareClerkFunction,
			"Dial", "Do", "DoView", "conflicts", "waits for its turn", "fails a condition", "returns the cause"),
		onStore("table.Table", (*table.Table[row])(nil), prepareTable),
		onStore("table", nil, func(s *store, _ string) []any {
			return []any{table.Open[row], s.Clerk, definition("new", "badge")}
		}, "Open"),
		onStore("tree.Tree", (*tree.Tree)(nil), prepareTree),
		onStore("tree.Reader", (*tree.Reader)(nil), func(s *store, call string) []any {
			return []any{&prepareTree(s, call)[0].(*tree.Tree).In(s.begin()).Reader, "/a"}
		}),
		onStore("tree.Writer", (*tree.Writer)(nil), func(s *store, call string) []any {
			values := prepareTree(s, call)
			return append([]any{values[0].(*tree.Tree).In(s.begin())}, values[1:]...)
		}),
		onStore("tree.Session", (*tree.Session)(nil), func(s *store, _ string) []any {
			return []any{must(must(tree.New(s.Clerk, "tree")).OpenSession(s.ctx, 5*time.Second))}
		}),
		onStore("recipes/counter.Counter", (*counter.Counter)(nil), func(s *store, _ string) []any {
			return []any{must(counter.New(s.Clerk, "b")), int64(2)}
		}),
		onStore("recipes/lease.Lease", (*lease.Lease)(nil), func(s *store, call string) []any {
			return []any{prepareLease(s, call)}
		}),
		onStore("recipes/lease.Term", (*lease.Term)(nil), func(s *store, _ string) []any { return []any{s.holdLease()} }),
		onStore("recipes/election.Election", (*election.Election)(nil), func(s *store, call string) []any {
			prepareLease(s, call)
			return []any{must(election.New(s.Clerk, "lease", lease.Options{}))}
		}),
		onStore("recipes/queue.Queue", (*queue.Queue)(nil), prepareQueue),
		onStore("recipes/queue.Job", (*queue.Job)(nil), func(s *store, call string) []any {
			job := must(prepareQueue(s, call)[0].(*queue.Queue).Claim(s.ctx, queue.ClaimOptions{}))
			return []any{job, s.begin(), time.Minute}
		}),
		onStore("recipes/queue", nil, func(s *store, call string) []any {
			work := func(_ *clerk.Txn, item []byte) (string, error) { return string(item), nil }
			return []any{queue.Do[string], prepareQueue(s, call)[0], work}
		}, "Do"),
	}
}

// transfer reads one shard and writes two.
func transfer(ctx context.Context, tx *clerk.Txn) error {
	_, err := tx.Get(ctx, "a")
	return errors.Join(err, tx.Add("a", -1), tx.AddBounded("b", 1, 0, 100))
}

func prepareClerk(s *store, call string) []any {
	require.NotEqual(s.t, s.ShardOf("a"), s.ShardOf("b"))
	read := func(snapshot *clerk.Snapshot) error {
		_, err := snapshot.Get(s.ctx, "a")
		return err
	}
	switch call {
	case "Update":
		return []any{func(ctx context.Context) error {
			return s.Update(ctx, func(tx *clerk.Txn) error { return transfer(ctx, tx) })
		}}
	case "ViewAgo":
		return []any{s.Clerk, time.Millisecond, read}
	case "ViewAt":
		return []any{s.Clerk, must(s.begin().Snapshot(s.ctx)).Timestamp(), read}
	case "PutIfVersion", "DeleteIfVersion":
		return []any{s.Clerk, "b", []byte("43"), must(s.GetObject(s.ctx, "b")).Version}
	case "Outcome":
		var committed clerk.Committed
		hooks := clerk.Hooks{Committed: func(c clerk.Committed) { committed = c }}
		other := clustertest.ClerkWith(s.t, s.cluster, clerk.Options{Hooks: hooks})
		require.NoError(s.t, errors.Join(other.Put(s.ctx, "b", nil), other.Close()))
		return []any{s.Clerk, committed.Attempt}
	}
	return []any{s.Clerk, "b", []byte("42"), []byte("43"), int64(1), int64(0), int64(100), time.Hour, clerk.Range{}, read}
}

func prepareTxn(s *store, call string) []any {
	tx := s.begin()
	if call == "Commit" {
		require.NoError(s.t, transfer(s.ctx, tx))
	}
	if call == "ExpectVersion" {
		return []any{tx, "b", must(s.GetObject(s.ctx, "b")).Version}
	}
	return []any{tx, "b", int64(1), int64(0), int64(100)}
}

// prepareClerkFunction prepares the functions of the package, and the calls of Update that take other paths.
func prepareClerkFunction(s *store, call string) []any {
	runs := 0
	update := func(ctx context.Context, tx *clerk.Txn) error {
		err := transfer(ctx, tx)
		switch runs++; {
		case call == "conflicts" && runs < 3:
			require.NoError(s.t, s.Put(s.ctx, "a", []byte("42")))
		case call == "fails a condition":
			return errors.Join(err, tx.Expect("b", nil))
		case call == "returns the cause":
			return errors.Join(err, context.Cause(ctx))
		}
		return err
	}
	switch call {
	case "Dial":
		return []any{clerk.Dial, s.cluster.ClerkOptions()}
	case "DoView":
		return []any{func(ctx context.Context) ([]byte, error) {
			return clerk.DoView(ctx, s.Clerk, func(snapshot *clerk.Snapshot) ([]byte, error) {
				value, err := snapshot.Get(ctx, "b")
				return value, errors.Join(err, context.Cause(ctx))
			})
		}}
	case "waits for its turn":
		s.reserve("a", 30*time.Millisecond)
	}
	return []any{func(ctx context.Context) (int, error) {
		return clerk.Do(ctx, s.Clerk, func(tx *clerk.Txn) (int, error) { return 1, update(ctx, tx) })
	}}
}

// reserve makes an older call hold a key for a while.
func (s *store) reserve(key string, duration time.Duration) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Update(s.ctx, func(tx *clerk.Txn) error {
			_, err := tx.GetForUpdate(s.ctx, key)
			time.Sleep(duration)
			return err
		})
	}()
	s.cleanup = append(s.cleanup, func() { <-done })
}

func prepareTable(s *store, call string) []any {
	indexes := []string{"badge"}
	if call == "BuildIndex" {
		indexes = nil
	}
	rows := must(table.Open[row](s.ctx, s.Clerk, definition("rows", indexes...)))
	require.NoError(s.t, s.Update(s.ctx, func(tx *clerk.Txn) error { return rows.Put(s.ctx, tx, row{1, 1}) }))
	argument := row{1, 2}
	if strings.HasPrefix(call, "Insert") {
		argument.ID = 2
	}
	rows = must(table.Open[row](s.ctx, s.Clerk, definition("rows", "badge")))
	if call == "DropIndex" {
		rows = must(table.Open[row](s.ctx, s.Clerk, definition("rows")))
	}
	return []any{rows, s.begin(), "badge", 1, argument}
}

func prepareTree(s *store, call string) []any {
	nodes := must(tree.New(s.Clerk, "tree"))
	require.NoError(s.t, s.Update(s.ctx, func(tx *clerk.Txn) error {
		_, parentErr := nodes.In(tx).Create(s.ctx, "/a", nil)
		_, childErr := nodes.In(tx).Create(s.ctx, "/a/b", nil)
		return errors.Join(parentErr, childErr)
	}))
	switch call {
	case "Create", "CreateWith":
		return []any{nodes, "/a/c"}
	case "Remove", "Rename":
		return []any{nodes, "/a/b", "/c"}
	case "ResumeSession":
		return []any{nodes, must(nodes.OpenSession(s.ctx, time.Minute)).ID()}
	}
	return []any{nodes, "/a", "b", time.Minute}
}

func (s *store) holdLease() *lease.Term {
	term := must(must(lease.New(s.Clerk, "lease", lease.Options{Owner: "holder"})).Acquire(s.ctx))
	s.cleanup = append(s.cleanup, func() { _ = term.Release(s.ctx) })
	return term
}

// prepareLease makes Acquire and Campaign wait for another holder.
func prepareLease(s *store, call string) *lease.Lease {
	switch call {
	case "TryAcquire":
	case "Acquire", "Campaign":
		term := s.holdLease()
		time.AfterFunc(25*time.Millisecond, func() { _ = term.Release(s.ctx) })
	default:
		s.holdLease()
	}
	return must(lease.New(s.Clerk, "lease", lease.Options{}))
}

func prepareQueue(s *store, call string) []any {
	items := must(queue.New(s.Clerk, "queue/"))
	require.NoError(s.t, items.Add(s.ctx, []byte("item")))
	values := []any{items, []byte("other"), func(*clerk.Txn, []byte) error { return nil }}
	if call == "Dead" || call == "Requeue" || call == "Discard" {
		require.NoError(s.t, must(items.Claim(s.ctx, queue.ClaimOptions{MaxAttempts: 1})).Retry(s.ctx, 0, errProgram))
		for item := range items.Dead(s.ctx) {
			values = append(values, item.ID)
		}
	}
	return values
}
