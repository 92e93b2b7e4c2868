package delivery

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestAResponseFromTheLogEndsTheDelivery(t *testing.T) {
	for _, test := range []struct {
		commit             bool
		status             txn.Status
		end, contradiction bool
	}{
		{commit: true, status: txn.StatusCommitted, end: true},
		{commit: true, status: txn.StatusForgotten, end: true},
		{commit: true, status: txn.StatusAborted, contradiction: true},
		{status: txn.StatusAborted},
		{status: txn.StatusForgotten},
		{status: txn.StatusCommitted, contradiction: true},
	} {
		var tracker Tracker
		d := Decision{Shard: 1, Commit: test.commit}
		require.True(t, tracker.Add(d, txn.StatusPrepared))
		_, retry := tracker.Record(d, test.status, 5)
		require.False(t, retry, "%+v", test)
		require.False(t, tracker.Retry(d), "%+v", test)
		require.Equal(t, test.end, tracker.TakeEnd(), "%+v", test)
		require.Equal(t, test.contradiction, tracker.Contradiction(), "%+v", test)
	}
}

func TestExhaustedTriesDoNotAllowEndTxn(t *testing.T) {
	var tracker Tracker
	d := Decision{Shard: 1, Commit: true}
	tracker.Add(d, txn.StatusUnknown)
	for i, status := range []txn.Status{txn.StatusUnknown, txn.StatusRefused, txn.StatusUnknown} {
		tries, retry := tracker.Record(d, status, 3)
		require.Equal(t, i+1, tries)
		require.Equal(t, i < 2, retry)
		require.Equal(t, i < 2, tracker.Retry(d))
	}
	require.False(t, tracker.TakeEnd())
}

func TestEndTxnIsDueOnceAfterEveryParticipantHasApplied(t *testing.T) {
	var tracker Tracker
	first, second := txn.Attempt{Number: 1}, txn.Attempt{Number: 2}
	require.True(t, tracker.Add(Decision{Attempt: first, Shard: 1}, txn.StatusUnknown), "an abort that is never confirmed")
	require.False(t, tracker.Add(Decision{Attempt: first, Shard: 2}, txn.StatusAborted))
	require.False(t, tracker.TakeEnd())
	require.False(t, tracker.Add(Decision{Attempt: second, Shard: 1, Commit: true}, txn.StatusCommitted))
	last := Decision{Attempt: second, Shard: 2, Commit: true}
	require.True(t, tracker.Add(last, txn.StatusPrepared))
	require.False(t, tracker.TakeEnd())
	tracker.Record(last, txn.StatusCommitted, 1)
	require.True(t, tracker.TakeEnd())
	require.False(t, tracker.TakeEnd())
}

func TestBackoffDoublesUpToTheLimit(t *testing.T) {
	for tries, want := range map[int]uint32{0: 10, 1: 10, 2: 20, 3: 40, 4: 50, 1000: 50} {
		require.Equal(t, want, BackoffMillis(tries, 10, 50), "%d tries", tries)
	}
}

func TestRequestsStayInFlightUntilFinished(t *testing.T) {
	var requests Requests
	for i, needsResponse := range []bool{true, false, true, true} {
		require.Equal(t, uint32(i+1), requests.Next(needsResponse))
	}
	requests.Finish(3)
	requests.Finish(3)
	require.Equal(t, []uint32{1, 4}, requests.InFlight())
}
