//go:build e2e

package mixed

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

func TestOnlyAShortenedHistoryExplainsASnapshotThatIsTooOld(t *testing.T) {
	shortened := errors.Join(clerk.ErrSnapshotTooOld, &txn.LimitError{Name: "age (shard 1 has shortened its history)"})
	require.False(t, isUnexpected(shortened))
	require.True(t, isUnexpected(errors.Join(clerk.ErrSnapshotTooOld, &txn.LimitError{Name: "age"})))
	require.True(t, isUnexpected(errors.Join(ErrViolation, shortened)))
}
