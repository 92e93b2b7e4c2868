package clerk

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/terminate"
)

// TestEveryErrorCodeIsClassified checks for each error code whether a read is retried, which error it returns
// otherwise, and which event the commit state machine receives.
func TestEveryErrorCodeIsClassified(t *testing.T) {
	type sorted struct {
		again             bool
		final             error
		certain, hopeless bool
	}
	want := map[pb.Code]sorted{
		pb.Code_CODE_NOT_PRIMARY:      {again: true, certain: true},
		pb.Code_CODE_OVERLOADED:       {again: true, certain: true},
		pb.Code_CODE_OUTCOME_UNKNOWN:  {again: true},
		pb.Code_CODE_WRONG_SHARD:      {again: true, certain: true},
		pb.Code_CODE_FUTURE_TIMESTAMP: {again: true, certain: true},
		pb.Code_CODE_UNAVAILABLE:      {again: true, certain: true},
		pb.Code_CODE_DEADLINE:         {again: true, certain: true},
		pb.Code_CODE_UNKNOWN_GROUP:    {again: true, certain: true},
		pb.Code_CODE_UNSPECIFIED:      {again: true},
		pb.Code_CODE_SNAPSHOT_TOO_OLD: {final: ErrSnapshotTooOld, certain: true},
		pb.Code_CODE_INTERNAL:         {final: ErrRefused},
		pb.Code_CODE_WRONG_CLUSTER:    {final: ErrRefused, certain: true, hopeless: true},
		pb.Code_CODE_INVALID_ARGUMENT: {final: ErrRefused, certain: true, hopeless: true},
		pb.Code_CODE_LIMIT:            {final: txn.ErrLimit, certain: true, hopeless: true},
		pb.Code_CODE_VERSION:          {final: ErrUpgrade, certain: true, hopeless: true},
		pb.Code_CODE_DENIED:           {final: ErrDenied, certain: true, hopeless: true},
		pb.Code_CODE_STALE:            {final: ErrRefused, certain: true, hopeless: true},
	}
	require.Len(t, want, len(pb.Code_name))
	for code, expected := range want {
		t.Run(code.String(), func(t *testing.T) {
			err := fmt.Errorf("wrapped: %w", &route.Error{Code: code, LimitName: "size", Limit: 1, Actual: 2})
			require.Equal(t, expected.again, link.Retryable(err))
			if !expected.again {
				require.ErrorIs(t, link.ClientError(err), expected.final)
			}
			event := failureEvent(commit.Send{}, err)
			require.Equal(t, []bool{expected.certain, expected.hopeless, code == pb.Code_CODE_WRONG_SHARD},
				[]bool{event.Certain, event.Hopeless, event.WrongShard})
		})
	}
	require.False(t, link.Retryable(route.ErrClosed))
	require.ErrorIs(t, link.ClientError(route.ErrClosed), ErrClosed)
	require.True(t, link.Retryable(route.ErrNotConnected))
	require.True(t, failureEvent(commit.Send{}, route.ErrNotConnected).Certain)
	require.False(t, failureEvent(commit.Send{}, errors.Join(route.ErrClosed, route.ErrOutcomeUnknown)).Certain)
	require.ErrorIs(t, link.ClientError(errors.New("else")), ErrUnavailable)
	var limit *txn.LimitError
	require.ErrorAs(t, link.ClientError(&route.Error{Code: pb.Code_CODE_LIMIT, LimitName: "size", Limit: 1, Actual: 2}), &limit)
	require.Equal(t, txn.LimitError{Name: "size", Limit: 1, Actual: 2}, *limit)
}

// TestEveryRequestKindIsEncoded: every kind of request of both state machines is converted to the message of the same
// name.
func TestEveryRequestKindIsEncoded(t *testing.T) {
	attempt := txn.Attempt{ID: txn.TxnID{Home: 1}, Number: 2, TS: 3}
	part := &txn.Transaction{Attempt: attempt, Participants: []txn.ShardID{1}}
	for kind := commit.PrepareTxn; kind < commit.EndTxn; kind++ { // see endings
		body := commitRequest(commit.Send{Kind: kind, Attempt: attempt, Txn: part}).GetBody()
		require.Equal(t, "*viewlinev1.Request_"+kind.String(), fmt.Sprintf("%T", body))
	}
	for kind := terminate.Fence; kind <= terminate.EndTxn; kind++ {
		body := wire.TerminationRequest(terminate.Send{Kind: kind, Attempt: attempt}).GetBody()
		require.Equal(t, "*viewlinev1.Request_"+kind.String(), fmt.Sprintf("%T", body))
	}
	require.True(t, wire.TerminationRequest(terminate.Send{Kind: terminate.Fence, Attempt: attempt, EveryLater: true}).GetFence().GetEveryLater())
}
