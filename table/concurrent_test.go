package table

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

const (
	writerCount = 32
	loadRows    = batchRowsMax + 50
)

// TestIndexesEqualTheTable adds indexes under load, while primaries fail and slots move.
func TestIndexesEqualTheTable(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) { runOn(t, cluster.Options{Backend: backend}, testIndexesEqualTheTable) })
	}
}

func testIndexesEqualTheTable(f *fixture) {
	require.NoError(f, put(f, f.open(byCity), someUsers(loadRows)...))
	users := f.openPending(byCity, byAge, byEmail)
	manager, err := manage.Dial(f.ctx, manage.Options{
		Coordinators: f.cluster.Endpoints(), DialOptions: f.cluster.DialOptions(),
	})
	require.NoError(f, err)
	defer manager.Close()
	require.NoError(f, manager.EnableMoves(f.ctx, manage.ChangeOptions{}))
	clerks := []*clerk.Clerk{f.clerk, clustertest.ClerkWith(f.T, f.cluster, clerk.Options{CacheBytes: 1 << 20})}
	faults := []func(){
		func() { f.failOver(1) },
		func() { f.moveSlots(manager) },
		func() { f.failOver(2) },
		func() { f.failOver(0) },
	}
	for round, fault := range faults[:testutil.Size(2, len(faults))] {
		index := []string{"email", "age"}[round%2]
		require.NoError(f, users.DropIndex(f.ctx, index))
		commits := f.underLoad(users, clerks, func() {
			var builders sync.WaitGroup
			defer builders.Wait()
			for range 2 {
				builders.Go(func() { f.buildWithInterruptions(users, index) })
			}
			time.Sleep(20*time.Millisecond + rand.N(40*time.Millisecond))
			fault()
			require.NoError(f, f.verify())
		})
		f.Logf("round %d: %d commits", round, commits)
		require.NotEmpty(f, f.ids(users, Query{Index: index}))
		require.NoError(f, f.verify())
	}
}

// underLoad runs a function while all writers change random rows.
func (f *fixture) underLoad(users *Table[user], clerks []*clerk.Clerk, during func()) int64 {
	var writers sync.WaitGroup
	var commits atomic.Int64
	running, stop := context.WithCancel(f.ctx)
	defer writers.Wait()
	defer stop()
	for i := range writerCount {
		writers.Go(func() {
			for running.Err() == nil {
				err := clerks[i%len(clerks)].Update(f.ctx, func(tx *clerk.Txn) error { return f.change(users, tx) })
				if !errors.Is(err, ErrDuplicate) && assert.NoError(f, err) {
					commits.Add(1)
				}
				time.Sleep(rand.N(testutil.Size(500, time.Duration(100)) * time.Millisecond))
			}
		})
	}
	during()
	return commits.Load()
}

// change writes a random row. Rows compete for emails only once that index is ready, so that its build succeeds.
func (f *fixture) change(users *Table[user], tx *clerk.Txn) error {
	row := user{ID: rand.N(loadRows + 20), City: fmt.Sprint(rand.N(5)), Age: rand.N(100) - 50}
	switch rand.N(6) {
	case 0:
		return users.Delete(f.ctx, tx, row.ID)
	case 4:
		rows, _, err := users.GetMultiForUpdate(f.ctx, tx, row, user{ID: rand.N(loadRows)})
		if err != nil {
			return err
		}
		rows[0].Age, rows[1].Age = rows[1].Age, rows[0].Age
		return users.PutMulti(f.ctx, tx, rows...)
	case 1:
		row.Email = new(fmt.Sprint(row.ID, "@", rand.N(3)))
	case 2:
		row.Email = new(fmt.Sprint("shared", rand.N(10)))
		if _, err := users.GetBy(f.ctx, tx, "email", "0"); errors.Is(err, ErrIndexNotReady) {
			row.Email = nil
		} else if err != nil && !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
	case 3:
		found, err := users.List(f.ctx, tx, Query{Index: "city", Prefix: []any{row.City}, From: row.Age, Limit: 1})
		if err != nil {
			return err
		}
		for _, row = range found {
			row.Age++
		}
	}
	return users.Put(f.ctx, tx, row)
}

// buildWithInterruptions abandons a build at a random point, and resumes it.
func (f *fixture) buildWithInterruptions(users *Table[user], index string) {
	brief, cancel := context.WithTimeout(f.ctx, rand.N(100*time.Millisecond))
	defer cancel()
	_ = users.BuildIndex(brief, index)
	assert.NoError(f, users.BuildIndex(f.ctx, index))
}

func (f *fixture) failOver(group uint32) {
	primary, err := f.cluster.Primary(f.ctx, group)
	require.NoError(f, err)
	require.NoError(f, f.cluster.Kill(group, primary))
	_, err = f.cluster.Primary(f.ctx, group)
	require.NoError(f, err)
	require.NoError(f, f.cluster.Restart(group, primary))
}

func (f *fixture) moveSlots(manager *manage.Client) {
	var slots []int
	for slot := range 256 {
		slots = append(slots, slot)
	}
	_, err := manager.MoveSlots(f.ctx, slots, 2, manage.ChangeOptions{})
	require.NoError(f, err)
	layout, err := manager.WaitForMoves(f.ctx, nil)
	require.NoError(f, err)
	require.Less(f, layout.Shards[0].Slots, 512)
}

// TestSchemaDoesNotSerializeWriters also checks that reading it adds no shard to a commit.
func TestSchemaDoesNotSerializeWriters(t *testing.T) {
	run(t, func(f *fixture) {
		users := f.open()
		// A new key counts as contended until its shard has seen a timestamp that is a second later.
		time.Sleep(2 * time.Second)
		require.NoError(f, put(f, users, someUsers(writerCount)...))
		c := clustertest.ClerkWith(f.T, f.cluster, clerk.Options{Hooks: clerk.Hooks{
			Aborted: func(verdict txn.Verdict) { f.Error("aborted:", verdict) },
			Timed:   func(timing clerk.Timing) { assert.Zero(f, timing.Queues) },
			Committed: func(commit clerk.Committed) {
				assert.Len(f, commit.Reads, 2)
				assert.Equal(f, f.clerk.ShardOf(commit.Reads[0].OID), f.clerk.ShardOf(commit.Reads[1].OID))
			},
		}})
		var writers sync.WaitGroup
		for id := range writerCount {
			writers.Go(func() {
				for age := range 3 {
					assert.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
						defer time.Sleep(50 * time.Millisecond)
						if _, err := users.GetForUpdate(f.ctx, tx, id); err != nil {
							return err
						}
						return users.Put(f.ctx, tx, user{ID: id, Age: age})
					}))
				}
			})
		}
		writers.Wait()
	})
}

func onFourShards(t *testing.T, test func(f *fixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Backend: backend, Coordinators: 1, Shards: 4, Replicas: 1}
		t.Run(backend, func(t *testing.T) { runOn(t, options, test) })
	}
}

// putSlowly writes consecutive rows, and pauses after each.
func putSlowly(f *fixture, tx *clerk.Txn, users *Table[user], first, count int, pause time.Duration) error {
	for id := first; id < first+count; id++ {
		if err := users.Put(f.ctx, tx, user{ID: id, Age: id}); err != nil {
			return err
		}
		time.Sleep(pause)
	}
	return nil
}

// A retry reserves all that it reads, which includes the copies of the schema.
func TestARetryDoesNotBlockWritersOfOtherRows(t *testing.T) {
	onFourShards(t, func(f *fixture) {
		const duration = 2 * time.Second
		users, other, rows := f.open(byAge), clustertest.Clerk(f.T, f.cluster), testutil.Size(50, 500)
		time.Sleep(5 * time.Second)
		var inserts sync.WaitGroup
		runs := 0
		require.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
			runs++
			for i := range 16 * (runs - 1) {
				inserts.Go(func() {
					time.Sleep(duration * time.Duration(i) / 16)
					began := time.Now()
					assert.NoError(f, other.Update(f.ctx, func(tx *clerk.Txn) error {
						return putSlowly(f, tx, users, rows+i, 1, 0)
					}))
					assert.Less(f, time.Since(began), 50*time.Millisecond)
				})
			}
			err := putSlowly(f, tx, users, 0, rows, duration/time.Duration(rows))
			if runs == 1 {
				require.NoError(f, put(f, users, user{ID: 0, Age: 99}))
			}
			return err
		}))
		inserts.Wait()
		require.Equal(f, 2, runs)
	})
}

// The schema of a new table was just written, so its shards take it for a contended key.
func TestLoadersOfANewTableRunInParallel(t *testing.T) {
	onFourShards(t, func(f *fixture) {
		const duration = time.Second
		users, rows, began := f.open(byAge), testutil.Size(25, 250), time.Now()
		var loaders sync.WaitGroup
		for i := range 4 {
			loaders.Go(func() {
				assert.NoError(f, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
					return putSlowly(f, tx, users, i*rows, rows, duration/time.Duration(rows))
				}))
			})
		}
		loaders.Wait()
		f.Logf("the load took %v", time.Since(began))
		alone := duration + time.Duration(rows)*2*time.Millisecond // a round trip for each row
		require.Less(f, time.Since(began), alone*3/2)
	})
}
