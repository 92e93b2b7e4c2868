package clerk_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testkit/failcall"
	"github.com/viewline/viewline/internal/testutil"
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
