package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// largeDelete is a number of keys that exceeds a transaction.
const largeDelete = txn.TxnKeysMax + 2500

// deleteFixture deletes the prefix "v", which surrounds the gateway's records.
type deleteFixture struct {
	*testing.T
	cluster *cluster.Cluster
	other   *clerk.Clerk
	// saveTo is the directory for --save, or "".
	saveTo string
	// afterCommit is called after each transaction of the delete, with their number so far.
	afterCommit func(commits int)
	commits     int
}

// bystanders are the keys that a delete must leave.
func bystanders() map[string]string {
	return map[string]string{"u": "1", callopt.RecordPrefix + "1": "1", "w": "1"}
}

// withDeleteFixtures runs a test on both backends, with and without --save.
func withDeleteFixtures(t *testing.T, replicas int, test func(*deleteFixture)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, saves := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/save=%v", backend, saves), func(t *testing.T) {
				options := cluster.Options{Backend: backend, Coordinators: 1, Replicas: replicas}
				clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
					test(newDeleteFixture(t, c, saves))
				})
			})
		}
	}
}

func newDeleteFixture(t *testing.T, c *cluster.Cluster, saves bool) *deleteFixture {
	f := &deleteFixture{T: t, cluster: c, other: clustertest.Clerk(t, c), afterCommit: func(int) {}}
	if saves {
		f.saveTo = filepath.Join(tempdir.New(t), "saved")
	}
	for key, value := range bystanders() {
		require.NoError(t, f.other.Put(t.Context(), key, []byte(value)))
	}
	return f
}

// fill writes keys from a format with a number.
func (f *deleteFixture) fill(format string, count int) {
	const batch = 2000
	for first := 0; first < count; first += batch {
		require.NoError(f, f.other.Update(f.Context(), func(tx *clerk.Txn) (err error) {
			for n := first; n < min(first+batch, count) && err == nil; n++ {
				err = tx.Put(fmt.Sprintf(format, n), []byte("old"))
			}
			return err
		}))
	}
}

func (f *deleteFixture) delete(ctx context.Context) (deleted int, err error) {
	f.commits = 0
	hooks := clerk.Hooks{Committed: func(c clerk.Committed) {
		if len(c.Writes) > 0 {
			f.commits++
			f.afterCommit(f.commits)
		}
	}}
	c := clustertest.ClerkWith(f, f.cluster, clerk.Options{Hooks: hooks})
	job := prefixDelete{quietApp(io.Discard), deleteTimeout}
	if f.saveTo != "" {
		return job.saveAndDelete(ctx, c, clerk.Prefix("v"), f.saveTo)
	}
	return job.deleteIntoHistory(ctx, c, clerk.Prefix("v"))
}

func (f *deleteFixture) keys() map[string]string {
	found := map[string]string{}
	require.NoError(f, f.other.View(f.Context(), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(callopt.IncludeRecords(f.Context()), clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(f, err)
			found[object.OID] = string(object.Value)
		}
		return nil
	}))
	return found
}

// requireDeletes runs a delete that must empty the prefix.
func (f *deleteFixture) requireDeletes(want int) {
	f.Helper()
	deleted, err := f.delete(f.Context())
	require.NoError(f, err)
	require.Equal(f, want, deleted)
	left := f.keys()
	require.Equal(f, len(bystanders()), len(left))
	require.Equal(f, bystanders(), left)
}

// requireRefused checks the exit code and the hint of a delete's error.
func (f *deleteFixture) requireRefused(err error, wantHint string) {
	f.Helper()
	code, hint := cli.Classify(err, "viewline delete")
	require.Equal(f, cli.ExitRefused, code, err)
	require.Regexp(f, wantHint, hint)
}

func (f *deleteFixture) rename(from, to string) {
	assert.NoError(f, f.other.Update(f.Context(), func(tx *clerk.Txn) error {
		return errors.Join(tx.Delete(from), tx.Put(to, []byte("renamed")))
	}))
}

func TestDeleteIsOneTransactionIfThatFits(t *testing.T) {
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		count := testutil.Size(2500, txn.TxnKeysMax)
		f.fill("va%05d", count/2)
		f.fill("vz%05d", count/2)
		f.requireDeletes(count)
		require.Equal(f, 1, f.commits)
	})
}

func TestDeleteOfLongKeys(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		const count = txn.TxnBytesMax/txn.OIDBytesMax + 1
		f.fill(strings.Repeat("v", txn.OIDBytesMax-5)+"%05d", count)
		f.requireDeletes(count)
		require.Greater(f, f.commits, 1)
	})
}

func TestLargeDeleteBesideARename(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		f.fill("v%05d", largeDelete)
		f.afterCommit = func(commits int) {
			if commits == 1 {
				f.rename(fmt.Sprintf("v%05d", largeDelete-1), "v")
			}
		}
		if f.saveTo == "" {
			f.requireDeletes(largeDelete)
			return
		}
		_, err := f.delete(f.Context())
		f.requireRefused(err, "at least [1-9].* stop the writers")
		require.Equal(f, "renamed", f.keys()["v"], "this value was not saved")
		undo, err := revert.PrepareUndo(f.Context(), f.other, f.saveTo+"-undo", f.saveTo, revert.Options{Inexact: true})
		require.NoError(f, err)
		defer undo.Close()
		require.NoError(f, undo.Apply(f.Context()))
		require.Equal(f, largeDelete+len(bystanders()), len(f.keys()))
	})
}

func TestLargeDeleteGivesUpIfWritersKeepFilling(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		f.fill("v0%05d", txn.TxnKeysMax+1)
		f.afterCommit = func(commits int) { f.fill(fmt.Sprintf("v1%04d/%%04d", commits), 1000) }
		_, err := f.delete(f.Context())
		f.requireRefused(err, "at least [1-9].* stop the writers")
		require.Equal(f, f.saveTo == "", errors.Is(err, clerk.ErrRangeBusy), err)
	})
}

func TestCancelledLargeDeleteCanBeRepeated(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		f.fill("v%05d", largeDelete)
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		f.afterCommit = func(int) { cancel() }
		_, err := f.delete(ctx)
		require.ErrorIs(f, err, context.Canceled)
		left := len(f.keys()) - len(bystanders())
		require.Less(f, left, largeDelete)
		_, hint := cli.Classify(err, "viewline delete")
		require.Contains(f, hint, fmt.Sprintf("at least %d keys were deleted", largeDelete-left))
		if f.saveTo != "" {
			f.saveTo += "-2"
		}
		f.requireDeletes(left)
	})
}

func TestLargeDeleteThatLosesAShardIsNotReportedAsWithoutEffect(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		f.fill("v%05d", largeDelete)
		f.afterCommit = func(int) { clustertest.Unreachable(f, f.cluster, 1) }
		_, err := f.delete(f.Context())
		code, hint := cli.Classify(err, "viewline delete")
		want := []int{cli.ExitServer, cli.ExitRefused}
		if errors.Is(err, clerk.ErrOutcomeUnknown) { // the next batch was already read, and sent its commit
			want = []int{cli.ExitUnknown}
		}
		require.Contains(f, want, code, err)
		require.Regexp(f, "at least [1-9]", hint)
	})
}

func TestLargeDeleteAcrossAFailoverAndAMove(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 3, func(f *deleteFixture) {
		options := manage.Options{Coordinators: f.cluster.Endpoints(), DialOptions: f.cluster.DialOptions()}
		manager, err := manage.Dial(f.Context(), options)
		require.NoError(f, err)
		defer manager.Close()
		require.NoError(f, manager.EnableMoves(f.Context(), manage.ChangeOptions{}))
		f.fill("v%05d", largeDelete)
		var slots []int
		for slot := range txn.SlotCount / 2 {
			slots = append(slots, 2*slot)
		}
		f.afterCommit = func(commits int) {
			switch commits {
			case 2:
				primary, err := f.cluster.Primary(f.Context(), 1)
				require.NoError(f, err)
				require.NoError(f, f.cluster.Kill(1, primary))
			case 4:
				_, err := manager.MoveSlots(f.Context(), slots, 2, manage.ChangeOptions{})
				require.NoError(f, err)
			case 20:
				_, err := manager.WaitForMoves(f.Context(), nil)
				require.NoError(f, err)
			}
		}
		f.requireDeletes(largeDelete)
		require.Greater(f, f.commits, 20)
	})
}

// A writer inserts keys without a pause. The delete removes all earlier ones in one transaction.
func TestSmallDeleteBesideAWriterIsAtomic(t *testing.T) {
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		const count = 1500
		f.fill("v0%05d", count)
		ctx, cancel := context.WithCancel(f.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				assert.NoError(f, f.other.Put(f.Context(), fmt.Sprint("v1", n), nil))
			}
		})
		_, err := f.delete(f.Context())
		cancel()
		writer.Wait()
		require.NoError(f, err)
		require.NotContains(f, f.keys(), "v000000")
		require.Equal(f, 1, f.commits)
	})
}

func TestDeleteOfKeysThatExpireConstantly(t *testing.T) {
	testutil.SkipUnlessFull(t)
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		const count = 3000
		stride, interval := 1, time.Millisecond // the first key is always the next to expire
		if f.saveTo != "" {                     // --save must read each key, so it could not overtake such expiries
			stride = 343
			interval = 2 * time.Millisecond
		}
		require.NoError(f, f.other.Update(f.Context(), func(tx *clerk.Txn) (err error) {
			for n := range count {
				key := fmt.Sprintf("v%05d", n*stride%count)
				err = errors.Join(err, tx.PutFor(key, nil, time.Duration(n+1)*interval))
			}
			return err
		}))
		began := time.Now()
		_, err := f.delete(f.Context())
		require.NoError(f, err)
		require.Equal(f, bystanders(), f.keys())
		require.Less(f, time.Since(began), count*interval*2/3, "it does not wait for the expiries")
	})
}

func TestDeleteSavesWhatItDeletesBesideAWriter(t *testing.T) {
	withDeleteFixtures(t, 1, func(f *deleteFixture) {
		if f.saveTo == "" {
			return
		}
		ctx, cancel := context.WithCancel(f.Context())
		var writer sync.WaitGroup
		added := 0
		writer.Go(func() {
			for ; ctx.Err() == nil; added++ {
				assert.NoError(f, f.other.Update(f.Context(), func(tx *clerk.Txn) error { return tx.Add("v", 1) }))
			}
		})
		time.Sleep(100 * time.Millisecond)
		_, err := f.delete(f.Context())
		cancel()
		writer.Wait()
		require.NoError(f, err)
		left, _ := strconv.Atoi(f.keys()["v"])
		saved, err := os.ReadFile(filepath.Join(f.saveTo, "current.jsonl"))
		require.NoError(f, err)
		require.JSONEq(f, fmt.Sprintf(`{"key": "v", "value": "%d"}`, added-left), string(saved))

		require.NoError(f, f.other.Delete(f.Context(), "v"))
		undo, err := revert.PrepareUndo(f.Context(), f.other, f.saveTo+"-undo", f.saveTo, revert.Options{})
		require.NoError(f, err)
		defer undo.Close()
		require.NoError(f, undo.Apply(f.Context()))
		require.Equal(f, strconv.Itoa(added-left), f.keys()["v"])
	})
}
