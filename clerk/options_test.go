package clerk

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func TestOptionsValidate(t *testing.T) {
	here := []string{"127.0.0.1:7000"}
	for _, c := range []struct {
		name    string
		options Options
		good    bool
	}{
		{"one coordinator", Options{Coordinators: here}, true},
		{"a hostname for loopback", Options{Coordinators: []string{"localhost:1"}}, true},
		{"IPv6 loopback", Options{Coordinators: []string{"[::1]:7000"}}, true},
		{"no addresses", Options{}, false},
		{"a variable that is not set", Options{Coordinators: strings.Split("", ",")}, false},
		{"no port", Options{Coordinators: []string{"127.0.0.1"}}, false},
		{"one invalid address", Options{Coordinators: []string{"127.0.0.1:1", "x"}}, false},
		{"surrounding whitespace", Options{Coordinators: []string{" 127.0.0.1:1 "}}, true},
		{"no number", Options{Coordinators: []string{"127.0.0.1:700l"}}, false},
		{"port 0", Options{Coordinators: []string{"127.0.0.1:0"}}, false},
		{"a port too large", Options{Coordinators: []string{"127.0.0.1:70011"}}, false},
		{"a URL", Options{Coordinators: []string{"http://127.0.0.1:7001"}, Insecure: true}, false},
		{"several addresses in one string", Options{Coordinators: []string{"127.0.0.1:7001,127.0.0.1:7002"}}, false},
		{"plaintext to another machine", Options{Coordinators: []string{"10.0.0.1:7000"}}, false},
		{"plaintext to another machine, by hostname", Options{Coordinators: []string{"db.example:7000"}}, false},
		{"the same, allowed", Options{Coordinators: []string{"10.0.0.1:7000"}, Insecure: true}, true},
		{"a token from a file", Options{Coordinators: here, Identity: "x", Token: "\ufeffvl_ann_5ec4e7\r\n"}, true},
		{"a token of two lines", Options{Coordinators: here, Identity: "x", Token: "vl_ann_5ec4\r\ne7"}, false},
		{"a backoff that shrinks", Options{Coordinators: here, BackoffMin: 2, BackoffMax: 1}, false},
		{"speculation", Options{Coordinators: here, Concurrency: Speculative}, true},
		{"plain OCC", Options{Coordinators: here, Concurrency: Optimistic}, true},
		{"an unknown concurrency control", Options{Coordinators: here, Concurrency: 6}, false},
		{"a negative backoff", Options{Coordinators: here, BackoffMin: -1}, false},
		{"a large minimum backoff", Options{Coordinators: here, BackoffMin: time.Minute}, true},
		{"a negative bound", Options{Coordinators: here, BackgroundMax: -1}, false},
		{"a negative duration", Options{Coordinators: here, DrainTimeout: -1}, false},
		{"a negative cache", Options{Coordinators: here, CacheBytes: -1}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := c.options.Validate()
			if c.good {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrOptions)
		})
	}
}

func TestDefaultsKeepTheBackoffInOrder(t *testing.T) {
	options := Options{Coordinators: []string{"127.0.0.1:1"}, BackoffMin: time.Minute}
	options.setDefaults()
	require.Equal(t, time.Minute, options.BackoffMax)
	require.NoError(t, options.Validate())
}

func TestDialWithoutAServer(t *testing.T) {
	_, err := Dial(t.Context(), Options{})
	require.ErrorIs(t, err, ErrOptions)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = Dial(ctx, Options{Coordinators: []string{"127.0.0.1:1"}})
	require.ErrorIs(t, err, ErrUnavailable)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestErrorMessages(t *testing.T) {
	attempt := txn.Attempt{ID: txn.TxnID{Home: 2, Sequence: 5}, Number: 1, TS: 9}
	other := txn.Attempt{ID: txn.TxnID{Home: 1, Sequence: 6}, Number: 3, TS: 8}
	aborted := error(&AbortedError{Attempt: attempt, Cause: context.Canceled, Verdict: txn.Verdict{
		Status: txn.StatusAborted, Reason: txn.StaleRead, OIDs: []string{"a key"}, Other: other, Shard: 2, View: 4,
	}})
	require.ErrorIs(t, aborted, ErrAborted)
	require.ErrorIs(t, aborted, context.Canceled)
	require.NotErrorIs(t, aborted, ErrOutcomeUnknown)
	for _, part := range []string{"stale read", `"a key"`, other.String(), "shard 2", "view 4", "canceled"} {
		require.Contains(t, aborted.Error(), part)
	}
	many := &AbortedError{Verdict: txn.Verdict{Reason: txn.StaleRead, OIDs: make([]string, txn.KeysMax), Shard: 2}}
	require.Contains(t, many.Error(), "and 9995 more (shard 2")
	require.Less(t, len(many.Error()), 200)
	unknown := error(&UnknownError{Attempt: attempt, Cause: context.DeadlineExceeded})
	require.ErrorIs(t, unknown, ErrOutcomeUnknown)
	require.ErrorIs(t, unknown, context.DeadlineExceeded)
	require.NotErrorIs(t, unknown, ErrAborted)
	require.Contains(t, unknown.Error(), attempt.String())
	forgotten := error(&UnknownError{Attempt: attempt, Cause: ErrOutcomeForgotten})
	require.ErrorIs(t, forgotten, ErrOutcomeForgotten)
}
