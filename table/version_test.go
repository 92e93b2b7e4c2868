package table

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// storedVersion returns the version that all copies of the schema have.
func (f *fixture) storedVersion() int {
	copies := f.stored(f.clerk.Begin(), "schema")
	require.Len(f, copies, schemaCopies)
	for _, encoded := range copies {
		require.Equal(f, copies[f.pack(0)], encoded)
	}
	var s schema
	require.NoError(f, json.Unmarshal([]byte(copies[f.pack(0)]), &s))
	return s.RowVersion
}

// release opens the table with an index and a version.
func (f *fixture) release(c *clerk.Clerk, version int, allowOlder bool) *Table[user] {
	definition := f.definition(byAge)
	definition.Version, definition.AllowOlderWriters = version, allowOlder
	users, err := Open[user](f.ctx, c, definition)
	require.NoError(f, err)
	return users
}

func pick[T any](choices ...T) T { return choices[rand.N(len(choices))] }

// deployment is a load in which step 2 of the guide starts beside step 1.
type deployment struct {
	programs, callers int           // of step 2, whose callers all start at once
	before, after     time.Duration // the time that a function takes before and after its write
	read              string        // what it reads first
	cacheBytes        int
	fails             bool // the transactions of step 2 end with ErrBounds
}

func TestRaisingAVersionFailsNoWrite(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			options := cluster.Options{Backend: backend, Coordinators: 1, Shards: 1 + rand.N(4), Replicas: 1}
			runOn(t, options, func(f *fixture) {
				for i := range testutil.Size(1, 12) {
					f.name = fmt.Sprint("table ", i)
					f.deploy(deployment{
						programs: pick(1, 4, 16), callers: 16 + rand.N(16), read: pick("", "row", "index"),
						before: pick(0, rand.N(200*time.Millisecond)), cacheBytes: pick(0, 1<<20),
						after: 20*time.Millisecond + rand.N(200*time.Millisecond), fails: rand.N(3) == 0,
					})
				}
			})
		})
	}
}

// deploy checks that a raise costs each call only a retry and a short pause. If several programs raise at once, the
// attempts that lose can cause further retries.
func (f *fixture) deploy(d deployment) {
	function := d.before + d.after
	program := func(allowOlder bool) *Table[user] {
		return f.release(clustertest.ClerkWith(f.T, f.cluster, clerk.Options{CacheBytes: d.cacheBytes}), 2, allowOlder)
	}
	f.release(f.clerk, 1, false)
	first, second := program(true), make([]*Table[user], d.programs)
	for i := range second {
		second[i] = program(false)
	}
	time.Sleep(pick(0, 2*time.Second)) // readers reserve a schema that is new
	var ids atomic.Int64
	var callers sync.WaitGroup
	calls := func(users *Table[user], delay time.Duration, count int) {
		time.Sleep(delay)
		for range count {
			id, began, fails := int(ids.Add(1)), time.Now(), d.fails && users != first
			runs, err := d.call(f.ctx, users, id, fails)
			assert.True(f, err == nil && !fails || errors.Is(err, clerk.ErrBounds), "%+v: %v", d, err)
			assert.LessOrEqual(f, runs, 1+d.programs, "%+v", d)
			pause := time.Since(began) - time.Duration(runs)*function
			assert.Less(f, pause, time.Duration(100+10*d.programs)*time.Millisecond, "%+v", d)
		}
	}
	for range 8 {
		callers.Go(func() { calls(first, rand.N(function), 3) })
	}
	for i := range d.callers {
		callers.Go(func() { calls(second[i%d.programs], function, 2) })
	}
	callers.Wait()
	require.Equal(f, 2, f.storedVersion())
	require.NoError(f, f.verify())
}

func (d deployment) call(ctx context.Context, users *Table[user], id int, fails bool) (runs int, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second+4*(d.before+d.after))
	defer cancel()
	err = users.core.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
		runs++
		switch d.read {
		case "row":
			_, _, err = users.GetMultiForUpdate(ctx, tx, user{ID: id})
		case "index":
			_, err = users.List(ctx, tx, Query{Index: "age", Prefix: []any{id}})
		}
		time.Sleep(d.before)
		err = errors.Join(err, users.Put(ctx, tx, user{ID: id, Age: id}))
		time.Sleep(d.after)
		if fails {
			err = errors.Join(err, tx.AddBounded(fmt.Sprint("stock ", id), -1, 0, 1))
		}
		return err
	})
	return runs, err
}

func TestTheCallersOfAProgramShareARaise(t *testing.T) {
	runBackends(t, func(f *fixture) {
		const writers = 16
		var commits atomic.Int64
		f.release(f.clerk, 1, false)
		hooks := clerk.Hooks{Committed: func(clerk.Committed) { commits.Add(1) }}
		f.clerk = clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: hooks})
		users := f.release(f.clerk, 2, false)
		commits.Store(0)
		var callers sync.WaitGroup
		for id := range writers {
			callers.Go(func() { assert.NoError(f, put(f, users, user{ID: id})) })
		}
		callers.Wait()
		// A caller that checks the version just before the raise commits reads it again, in a transaction.
		require.Less(f, commits.Load(), int64(writers+writers/2))
	})
}

func TestARaiseDoesNotConflictWithItsCaller(t *testing.T) {
	runBackends(t, func(f *fixture) {
		require.NoError(f, putMulti(f, f.release(f.clerk, 1, false), someUsers(40)...))
		users, runs := f.release(f.clerk, 2, false), 0
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			runs++
			rows, _, err := users.GetMultiForUpdate(f.ctx, tx, someUsers(40)...)
			require.NoError(f, err)
			require.Equal(f, 1, f.storedVersion(), "only a write raises it")
			require.NoError(f, users.PutMulti(f.ctx, tx, rows...))
			require.Equal(f, 2, f.storedVersion())
			return nil
		}))
		require.Equal(f, 1, runs)
	})
}

// A query of an index reads the schema, and reserves it because it is new.
func TestARaiseDoesNotWaitForItsCaller(t *testing.T) {
	runBackends(t, func(f *fixture) {
		f.release(f.clerk, 1, false)
		users, runs := f.release(f.clerk, 2, false), 0
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			runs++
			_, err := users.List(f.ctx, tx, Query{Index: "age"})
			began := time.Now()
			err = errors.Join(err, users.Put(f.ctx, tx, user{ID: 1}))
			assert.Less(f, time.Since(began), 50*time.Millisecond)
			return err
		}))
		require.LessOrEqual(f, runs, 2)
		require.Equal(f, 2, f.storedVersion())
	})
}

// A separate raise would make the schema stale that the query has read.
func TestATransactionFromBeginRaisesTheVersionItself(t *testing.T) {
	runBackends(t, func(f *fixture) {
		f.release(f.clerk, 1, false)
		users, tx := f.release(f.clerk, 2, false), f.clerk.Begin()
		_, err := users.List(f.ctx, tx, Query{Index: "age"})
		require.NoError(f, errors.Join(err, users.Put(f.ctx, tx, user{ID: 1})))
		require.Equal(f, 1, f.storedVersion())
		_, err = tx.Commit(f.ctx)
		require.NoError(f, err)
		require.Equal(f, 2, f.storedVersion())
	})
}

func TestARefusedWriteDoesNotRaise(t *testing.T) {
	run(t, func(f *fixture) {
		require.NoError(f, put(f, f.release(f.clerk, 1, false), user{ID: 1}))
		users := f.release(f.clerk, 2, false)
		require.ErrorIs(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			return users.Insert(f.ctx, tx, user{ID: 1})
		}), ErrDuplicate)
		require.ErrorIs(f, put(f, openVersion[user](f, 2), user{}), ErrMismatch, "it lacks the index")
		require.Equal(f, 1, f.storedVersion())
	})
}

// Release 1.1.0 writes the schema in the caller's transaction, and holds it for the length of a retry.
func TestARaiseBesideRelease110(t *testing.T) {
	runBackends(t, func(f *fixture) {
		f.release(f.clerk, 1, false)
		released, users := f.release(clustertest.Clerk(f.T, f.cluster), 2, false), f.release(f.clerk, 3, false)
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				err := released.core.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
					if _, err := tx.GetForUpdate(f.ctx, released.core.schemaKeys[0]); err != nil {
						return err
					}
					s, err := released.core.readSchemaToChange(f.ctx, tx)
					if err != nil {
						return err
					}
					time.Sleep(150 * time.Millisecond)
					s.requireVersion(2)
					return released.core.writeSchema(tx, s)
				})
				assert.ErrorIs(f, err, ErrMismatch)
			})
		}
		time.Sleep(10*time.Millisecond + rand.N(80*time.Millisecond))
		require.NoError(f, put(f, users, user{ID: 1}))
		callers.Wait()
		require.Equal(f, 3, f.storedVersion())
	})
}

func TestACancelledRaise(t *testing.T) {
	runBackends(t, func(f *fixture) {
		f.release(f.clerk, 1, false)
		for version := 2; version < 30; version++ {
			users := f.release(f.clerk, version, false)
			tx := f.clerk.Begin()
			users.core.raised.Store(version%2 == 0) // skips the trial
			ctx, cancel := context.WithCancel(f.ctx)
			time.AfterFunc(time.Duration(version)*time.Millisecond/2+time.Microsecond, cancel)
			err := users.Put(ctx, tx, user{ID: 1})
			if err != nil {
				require.ErrorIs(f, err, context.Canceled)
				require.NotErrorIs(f, err, clerk.ErrOutcomeUnknown)
			}
			<-ctx.Done()
			require.NoError(f, put(f, users, user{ID: 1}))
			require.Equal(f, version, f.storedVersion())
		}
	})
}

// The clerk of a transaction need not be the one that has opened the table.
func TestTheGrantsOfARaise(t *testing.T) {
	directory := tempdir.New(t)
	runOn(t, cluster.Options{Directory: directory, Coordinators: 1, Replicas: 1, TLS: true}, func(f *fixture) {
		f.release(f.clerk, 1, false)
		reader, writer := f.userWith(directory, "reader", grants.Read), f.userWith(directory, "writer", grants.Write)
		write := func(c *clerk.Clerk, users *Table[user]) error {
			return c.Update(f.ctx, func(tx *clerk.Txn) error { return users.Put(f.ctx, tx, user{}) })
		}
		require.ErrorIs(f, write(reader, f.release(reader, 2, false)), clerk.ErrDenied)
		require.Equal(f, 1, f.storedVersion())
		require.NoError(f, write(writer, f.release(writer, 2, false)))
		require.Equal(f, 2, f.storedVersion())
		require.NoError(f, write(writer, f.release(reader, 3, false)))
		require.Equal(f, 3, f.storedVersion())
		users := f.release(reader, 4, false)
		require.NoError(f, reader.Close())
		require.NoError(f, write(writer, users))
		require.Equal(f, 4, f.storedVersion())
	})
}

// userWith connects a new user, who has a right for the table's keys.
func (f *fixture) userWith(directory, name string, right grants.Right) *clerk.Clerk {
	router, err := route.Open(f.ctx, route.Options{Coordinators: f.cluster.Endpoints(), Dial: f.cluster.DialOptions()})
	require.NoError(f, err)
	defer router.Close()
	known, err := router.Do(f.ctx, route.Call{Request: &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}})
	require.NoError(f, err)
	change := wire.ChangeUser(&grants.Change{
		Seen: known.GetUsers().GetVersion(),
		User: grants.User{Name: name}.Grant(grants.Grant{Right: right, Prefix: f.pack("table", f.name)}),
	})
	_, err = router.Do(f.ctx, route.Call{Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: change}}})
	require.NoError(f, err)
	time.Sleep(5 * time.Second) // until all nodes know the user
	authority, err := certs.ReadAuthority(filepath.Join(directory, "authority"))
	require.NoError(f, err)
	identity := tempdir.New(f.T)
	require.NoError(f, authority.Issue(identity, certs.Names{Cluster: authority.Cluster, User: name}, false))
	return clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Identity: identity})
}
