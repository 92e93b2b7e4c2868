package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestFailedCallsReturnDocumentedErrors checks that each fault of package failcall reaches the caller as the documented
// error, and that the error tells the truth about the commit.
func TestFailedCallsReturnDocumentedErrors(t *testing.T) {
	testutil.SkipUnlessFull(t)
	// The result is one of these. A commit that is in flight when the context ends has an unknown outcome.
	expected := map[string][]error{
		"":                          {nil},
		"briefly unavailable":       {nil},
		"request lost":              {nil},
		"response lost":             {nil},
		"wrong shard":               {nil},
		"conflict":                  {nil},
		"unavailable":               {clerk.ErrUnavailable, clerk.ErrAborted, clerk.ErrOutcomeUnknown},
		"overloaded":                {clerk.ErrOverloaded, clerk.ErrAborted, clerk.ErrOutcomeUnknown},
		"internal error":            {clerk.ErrRefused, clerk.ErrUnavailable, nil},
		"denied":                    {clerk.ErrDenied},
		"cancelled":                 {context.Canceled, nil},
		"snapshot too old":          {clerk.ErrSnapshotTooOld},
		"limit":                     {txn.ErrLimit},
		"memory full":               {txn.ErrMemory},
		"disk full":                 {txn.ErrDiskFull},
		"unknown and committed":     {clerk.ErrOutcomeUnknown},
		"unknown and not committed": {clerk.ErrOutcomeUnknown},
		"error":                     {failcall.ErrInjected},
		"error after the effect":    {failcall.ErrInjected},
		"lasting error":             {failcall.ErrInjected},
	}
	failcall.Run(t, failcall.Options{}, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		faulty, committed := in.Clerk(t, c), false
		require.NoError(t, faulty.Put(t.Context(), "a", []byte("0")))
		require.NotEqual(t, faulty.ShardOf("a"), faulty.ShardOf("b"))
		err := in.Do(t, func(ctx context.Context) error {
			err := faulty.Update(ctx, func(tx *clerk.Txn) error {
				_, err := tx.Get(ctx, "a")
				return errors.Join(err, tx.Put("a", []byte("1")), tx.Put("b", []byte("1")))
			})
			if err != nil {
				return err
			}
			committed = true
			return faulty.View(ctx, func(s *clerk.Snapshot) error {
				value, err := s.Get(ctx, "a")
				if err == nil {
					_, err = in.Writer(io.Discard).Write(value)
				}
				return err
			})
		})
		matches := slices.ContainsFunc(expected[in.Fault()], func(want error) bool { return errors.Is(err, want) })
		prefetchFailed := err == nil && strings.Contains(t.Name(), "timestamp_1/denied")
		assert.True(t, matches || prefetchFailed || !in.Fired(), "%v", err)
		values, readErr := faulty.GetMulti(t.Context(), "a", "b")
		require.NoError(t, readErr)
		if in.Fault() == "cancelled" && errors.Is(err, clerk.ErrOutcomeUnknown) {
			committed = values[1].Present
		}
		committed = committed || in.Fault() == "unknown and committed"
		want := map[bool][]string{false: {"0", ""}, true: {"1", "1"}}[committed]
		assert.Equal(t, want, []string{string(values[0].Bytes), string(values[1].Bytes)})
	})
}

// putNumbered writes count keys under a prefix, and returns them in order. A value repeats the end of its key.
func putNumbered(t *testing.T, c *clerk.Clerk, prefix string, count, repeats int) (oids []string) {
	for i := range count {
		oids = append(oids, fmt.Sprintf("%s%04d", prefix, i))
	}
	require.NoError(t, c.Update(t.Context(), func(tx *clerk.Txn) (err error) {
		for _, oid := range oids {
			err = errors.Join(err, tx.Put(oid, []byte(strings.Repeat(oid[len(prefix):], repeats))))
		}
		return err
	}))
	return oids
}

// scanNumbered returns the keys of putNumbered that a scan yields before it ends, and checks their values.
func scanNumbered(ctx context.Context, r clerk.Reader, repeats int, reverse bool) (oids []string, _ error) {
	for object, err := range r.Scan(ctx, clerk.Prefix("n/"), clerk.ScanOptions{Reverse: reverse}) {
		if err != nil {
			return oids, err
		}
		if string(object.Value) != strings.Repeat(object.OID[len("n/"):], repeats) {
			object.OID += " has a wrong value"
		}
		oids = append(oids, object.OID)
	}
	return oids, nil
}

// A scan of several pages on each shard yields all keys, or the first ones and an error.
func TestPagedScanWithFailedCalls(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const repeats = 150_000 // two values fill a page
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		faulty := in.Clerk(t, c)
		want := putNumbered(t, faulty, "n/", 6, repeats)
		var inSnapshot, inTxn []string
		err := in.Do(t, func(ctx context.Context) error {
			err := faulty.View(ctx, func(s *clerk.Snapshot) (err error) {
				inSnapshot, err = scanNumbered(ctx, s, repeats, false)
				return err
			})
			if err != nil {
				return err
			}
			require.Equal(t, want, inSnapshot)
			inTxn, err = clerk.Do(ctx, faulty, func(tx *clerk.Txn) ([]string, error) {
				return scanNumbered(ctx, tx, repeats, true)
			})
			return err
		})
		require.Equal(t, strings.Join(want[:len(inSnapshot)], " "), strings.Join(inSnapshot, " "))
		if err == nil {
			slices.Reverse(inTxn)
			require.Equal(t, want, inTxn)
		}
	})
}

// DeleteRange deletes a prefix of the range, and counts it exactly unless the outcome of a commit is unknown.
func TestDeleteRangeWithFailedCalls(t *testing.T) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		ctx, faulty, deleted := t.Context(), in.Clerk(t, c), 0
		all, outside := putNumbered(t, faulty, "n/", 1010, 1), putNumbered(t, faulty, "o/", 1, 1)
		remaining := func() []string {
			oids, err := clerk.DoView(ctx, faulty, func(s *clerk.Snapshot) ([]string, error) {
				return scanNumbered(ctx, s, 1, false)
			})
			require.NoError(t, err)
			return oids
		}
		err := in.Do(t, func(ctx context.Context) (err error) {
			deleted, err = faulty.DeleteRange(ctx, clerk.Prefix("n/"))
			return err
		})
		left := remaining()
		gone := len(all) - len(left)
		require.True(t, slices.Equal(all[gone:], left))
		require.LessOrEqual(t, deleted, gone)
		require.True(t, deleted == gone || errors.Is(err, clerk.ErrOutcomeUnknown), "%d of %d", deleted, gone)
		require.True(t, err != nil || len(left) == 0)

		deleted, err = faulty.DeleteRange(ctx, clerk.Prefix("n/"))
		require.NoError(t, err)
		require.Equal(t, len(left), deleted)
		require.Empty(t, remaining())
		_, err = faulty.Get(ctx, outside[0])
		require.NoError(t, err)
	})
}

// A watch that is resumed from its last mark returns every change once.
func TestResumedWatchWithFailedCalls(t *testing.T) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		healthy, faulty := clustertest.Clerk(t, c), in.Clerk(t, c)
		mark, err := clerk.DoView(t.Context(), healthy, func(s *clerk.Snapshot) (txn.Timestamp, error) {
			return s.Timestamp(), nil
		})
		require.NoError(t, err)
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for _, value := range []string{"1", "2", "3"} {
				assert.NoError(t, healthy.Update(t.Context(), func(tx *clerk.Txn) error { // at two shards
					return errors.Join(tx.Put("a", []byte(value)), tx.Put("b", []byte(value)))
				}))
				time.Sleep(200 * time.Millisecond)
			}
		})
		var got []string
		follow := func(ctx context.Context) error {
			var aboveMark []string
			for event, err := range faulty.Watch(ctx, mark, clerk.WatchOptions{}, clerk.Range{}) {
				if err != nil {
					return err
				}
				mark, aboveMark = event.Mark, append(aboveMark, event.OID+string(event.Bytes))
				if mark >= event.Timestamp {
					got, aboveMark = append(got, aboveMark...), nil
				}
				if slices.Contains(got, "b3") {
					break
				}
			}
			return nil
		}
		if in.Do(t, follow) != nil {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.NoError(t, follow(ctx))
		}
		require.Equal(t, []string{"a1", "b1", "a2", "b2", "a3", "b3"}, got)
	})
}
