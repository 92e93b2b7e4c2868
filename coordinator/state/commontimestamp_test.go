package state

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestCommon: all participants of a transaction get the same timestamp, and the cache is bounded.
func TestCommon(t *testing.T) {
	c, last, failure := NewCommon(), txn.TimestampAt(1000), error(nil)
	next := func() (txn.Timestamp, error) {
		if failure != nil {
			return 0, failure
		}
		last++
		return last, nil
	}
	of := func(sequence uint64, earlier txn.Timestamp) txn.Timestamp {
		common, err := c.Of(txn.TxnID{Sequence: sequence, Home: 1}, earlier, next)
		require.NoError(t, err)
		return common
	}
	c.Lead(last)
	require.Zero(t, of(1, last), "an earlier primary may have issued one")
	last++
	earlier := last
	first, second := of(1, earlier), of(2, earlier)
	require.Less(t, first, second)
	require.Equal(t, first, of(1, earlier))
	require.Equal(t, second, of(2, earlier))

	failure = errors.New("no high-water mark")
	_, err := c.Of(txn.TxnID{Sequence: 3, Home: 1}, earlier, next)
	require.ErrorIs(t, err, failure)
	failure = nil

	for sequence := uint64(3); sequence <= commonTimestampsMax; sequence++ {
		require.NotZero(t, of(sequence, earlier))
	}
	require.Zero(t, of(commonTimestampsMax+1, earlier), "there are too many")
	require.Equal(t, first, of(1, earlier))
	last += 2 * txn.AttemptSpan
	recent := last
	require.NotZero(t, of(commonTimestampsMax+2, recent))
	require.Len(t, c.issued, 1, "the others are forgotten")
	require.Zero(t, of(1, earlier), "and get no new timestamp")

	c.Lead(last)
	require.Zero(t, of(commonTimestampsMax+2, recent), "another lead")
}
