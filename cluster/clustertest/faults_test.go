package clustertest_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

var errTaken = errors.New("the seat is taken")

// reserve is the program under test: it gives a seat to a guest, and counts the taken seats.
func reserve(ctx context.Context, c *clerk.Clerk, seat, guest string) error {
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, seat, "taken")
		if err != nil {
			return err
		}
		if values[0].Present {
			return errTaken
		}
		taken, _ := strconv.Atoi(string(values[1].Bytes)) // 0 at first
		return errors.Join(tx.Put(seat, []byte(guest)), tx.Put("taken", []byte(strconv.Itoa(taken+1))))
	})
	var unknown *clerk.UnknownError
	if !errors.As(err, &unknown) {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	outcome, err := c.Outcome(ctx, unknown.Attempt)
	if err != nil || outcome.Committed {
		return err
	}
	return reserve(ctx, c, seat, guest)
}

func get(t *testing.T, c *clerk.Clerk, oid string) string {
	t.Helper()
	value, err := c.Get(t.Context(), oid)
	require.NoError(t, err)
	return string(value)
}

// TestProgramHandlesConflict: another program takes the seat between the program's reads and its commit.
func TestProgramHandlesConflict(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testProgramHandlesConflict)
}

func testProgramHandlesConflict(t *testing.T, c *cluster.Cluster) {
	faults := clustertest.NewFaults(t, c)
	program := clustertest.ClerkWith(t, c, faults.Options())

	faults.NextCommitConflicts(func(tx *clerk.Txn) error { return tx.Put("seat 1", []byte("bob")) })
	require.ErrorIs(t, reserve(t.Context(), program, "seat 1", "alice"), errTaken)
	require.Equal(t, "bob", get(t, program, "seat 1"))
}

// TestProgramHandlesUnknownOutcome: the program loses the response to its commit, or the commit itself. In both cases the
// guest has the seat, and it was counted once.
func TestProgramHandlesUnknownOutcome(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testProgramHandlesUnknownOutcome)
}

func testProgramHandlesUnknownOutcome(t *testing.T, c *cluster.Cluster) {
	for name, committed := range map[string]bool{"committed": true, "not committed": false} {
		testutil.Step(t, name, func(t *testing.T) {
			faults := clustertest.NewFaults(t, c)
			program := clustertest.ClerkWith(t, c, faults.Options())
			require.NoError(t, program.Put(t.Context(), "taken", []byte("41")))

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			faults.NextOutcomeUnknown(committed, cancel)
			require.NoError(t, reserve(ctx, program, "seat "+name, "alice"))
			require.ErrorIs(t, ctx.Err(), context.Canceled)
			require.Equal(t, "alice", get(t, program, "seat "+name))
			require.Equal(t, "42", get(t, program, "taken"))
		})
	}
}

// TestProgramHandlesFailover: another replica serves the seat's shard while the program works.
func TestProgramHandlesFailover(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1}, testProgramHandlesFailover)
}

func testProgramHandlesFailover(t *testing.T, c *cluster.Cluster) {
	program := clustertest.Clerk(t, c)
	require.NoError(t, reserve(t.Context(), program, "seat 1", "alice"))

	before, err := c.Primary(t.Context(), program.ShardOf("seat 2"))
	require.NoError(t, err)
	after, err := c.Transfer(t.Context(), program.ShardOf("seat 2"), 0)
	require.NoError(t, err)
	require.NotEqual(t, before, after)
	require.NoError(t, reserve(t.Context(), program, "seat 2", "bob"))
}

// TestProgramHandlesUnreachableShard: the seat's shard does not answer, and later it does.
func TestProgramHandlesUnreachableShard(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1}, testProgramHandlesUnreachableShard)
}

func testProgramHandlesUnreachableShard(t *testing.T, c *cluster.Cluster) {
	program := clustertest.Clerk(t, c)

	heal := clustertest.Unreachable(t, c, program.ShardOf("seat 1"))
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, reserve(ctx, program, "seat 1", "alice"), clerk.ErrUnavailable)
	heal()
	require.NoError(t, reserve(t.Context(), program, "seat 1", "alice"))
}

// onShards returns a key of each shard.
func onShards(c *clerk.Clerk) (one, two string) {
	for i := 0; one == "" || two == ""; i++ {
		if oid := strconv.Itoa(i); c.ShardOf(oid) == 1 {
			one = oid
		} else {
			two = oid
		}
	}
	return one, two
}

// Each fault causes one retry, whichever shards hold the keys, and whether or not the transaction writes the keys that it
// reads.
func TestConflicts(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testConflicts)
}

func testConflicts(t *testing.T, c *cluster.Cluster) {
	one, two := onShards(clustertest.Clerk(t, c))
	for name, objects := range map[string]struct{ read, written string }{
		"the same":       {one, one},
		"one shard":      {one, one + "/written"},
		"shards 1 and 2": {one, two},
		"shards 2 and 1": {two, one},
		"read only":      {one, ""},
	} {
		testutil.Step(t, name, func(t *testing.T) {
			faults := clustertest.NewFaults(t, c)
			options, reasons, runs := faults.Options(), []txn.Reason(nil), 0
			options.Hooks.Aborted = func(verdict txn.Verdict) { reasons = append(reasons, verdict.Reason) }
			program := clustertest.ClerkWith(t, c, options)
			faults.NextCommitConflicts(nil)
			faults.NextCommitConflicts(func(tx *clerk.Txn) error { return tx.Put(objects.read, []byte(name)) })
			require.NoError(t, program.Put(t.Context(), "has read nothing", nil))
			var value []byte
			require.NoError(t, program.Update(t.Context(), func(tx *clerk.Txn) (err error) {
				runs++
				if value, err = tx.Get(t.Context(), objects.read); err != nil && !errors.Is(err, clerk.ErrNotFound) {
					return err
				}
				if objects.written == "" {
					return nil
				}
				return tx.Put(objects.written, []byte("written"))
			}))
			require.Equal(t, 3, runs)
			require.Equal(t, []txn.Reason{txn.StaleRead, txn.StaleRead}, reasons)
			require.Equal(t, name, string(value))
		})
	}
}

// The commit fails with the clerk's own error, and Outcome returns the true outcome, to the program and to other clerks.
func TestUnknownOutcomes(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testUnknownOutcomes)
}

func testUnknownOutcomes(t *testing.T, c *cluster.Cluster) {
	others := clustertest.Clerk(t, c)
	one, two := onShards(others)
	for name, committed := range map[string]bool{"committed": true, "not committed": false} {
		for shards, oids := range map[string][]string{"one shard": {one}, "two shards": {one, two}} {
			testutil.Step(t, name+" on "+shards, func(t *testing.T) {
				faults := clustertest.NewFaults(t, c)
				program := clustertest.ClerkWith(t, c, faults.Options())
				for _, asks := range []*clerk.Clerk{program, others} {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					faults.NextOutcomeUnknown(committed, cancel)
					err := program.Update(ctx, func(tx *clerk.Txn) (err error) {
						for _, oid := range oids {
							err = errors.Join(err, tx.Put(oid, []byte(name+shards)))
						}
						return err
					})
					require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
					require.ErrorIs(t, err, context.Canceled)
					var unknown *clerk.UnknownError
					require.ErrorAs(t, err, &unknown)
					outcome, err := asks.Outcome(t.Context(), unknown.Attempt)
					require.NoError(t, err)
					require.Equal(t, committed, outcome.Committed)
					values, err := others.GetMulti(t.Context(), oids...)
					require.NoError(t, err)
					for _, value := range values {
						require.Equal(t, committed, string(value.Bytes) == name+shards)
					}
				}
			})
		}
	}
}

// report records the errors of a test that is expected to fail.
type report struct {
	testing.TB
	errors int
}

func (r *report) Errorf(string, ...any) { r.errors++ }

// A test fails if a fault was never injected.
func TestUnusedFaults(t *testing.T) {
	var failing *report
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		failing = &report{TB: t}
		clustertest.NewFaults(failing, c).NextCommitConflicts(nil)
	})
	require.Equal(t, 1, failing.errors)
}

func TestFaultsOfCommitsWithoutWrites(t *testing.T) {
	options := cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		faults := clustertest.NewFaults(t, c)
		program := clustertest.ClerkWith(t, c, faults.Options())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		faults.NextCommitConflicts(nil)
		faults.NextCommitConflicts(nil)
		faults.NextOutcomeUnknown(true, cancel)
		runs := 0
		require.NoError(t, program.Update(ctx, func(tx *clerk.Txn) error {
			runs++
			_, err := tx.DeleteRange(ctx, clerk.Prefix("absent/"))
			return err
		}))
		require.Equal(t, 3, runs, "the parts of both shards share one fault")
		require.ErrorIs(t, program.Put(ctx, "key", nil), clerk.ErrOutcomeUnknown)
	})
}
