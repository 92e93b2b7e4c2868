package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// found returns the same value for every key, and commits every transaction.
func found(value []byte) func(*pb.Request) *pb.Response {
	return func(request *pb.Request) *pb.Response {
		if part := request.GetCommitOnePhase().GetTransaction(); part != nil {
			return &pb.Response{Body: &pb.Response_Verdict{Verdict: &pb.Verdict{
				Status: pb.Status_STATUS_COMMITTED, Shard: 1, Attempt: part.GetAttempt().GetNumber(), Timestamp: part.GetAttempt().GetTimestamp(),
			}}}
		}
		var values []*pb.Value
		for range slices.Concat(request.GetRead().GetOids(), request.GetSnapshot().GetOids()) {
			values = append(values, &pb.Value{Present: true, Value: value, Version: 1})
		}
		if request.GetSnapshot() != nil {
			return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: values}}}
		}
		return &pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: values}}}
	}
}

// TestIgnoredLimitErrorFailsTheCommit: if a program ignores the error of a Put, Delete or Get, the rest of the
// transaction is not committed either, and the error is returned later.
func TestIgnoredLimitErrorFailsTheCommit(t *testing.T) {
	long := strings.Repeat("x", txn.OIDBytesMax+1)
	for name, overlook := range map[string]func(context.Context, *Txn){
		"a value too large":      func(_ context.Context, tx *Txn) { _ = tx.Put("new", make([]byte, txn.ValueBytesMax+1)) },
		"a key too long":         func(_ context.Context, tx *Txn) { _ = tx.Put(long, nil) },
		"no key to delete":       func(_ context.Context, tx *Txn) { _ = tx.Delete("") },
		"a key too long to read": func(ctx context.Context, tx *Txn) { _, _ = tx.Get(ctx, long) },
		"too many keys": func(_ context.Context, tx *Txn) {
			for i := range txn.TxnKeysMax {
				_ = tx.Put(fmt.Sprint(i), nil)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{shard: found(nil)}
				c := dialFake(t, f)
				half := func(tx *Txn) {
					require.NoError(t, tx.Put("index", []byte("new")))
					overlook(t.Context(), tx)
					_ = tx.Put("later", nil)
				}
				err := c.Update(t.Context(), func(tx *Txn) error {
					half(tx)
					return nil
				})
				require.ErrorIs(t, err, txn.ErrLimit)
				tx := c.Begin()
				half(tx)
				_, err = tx.Commit(t.Context())
				require.ErrorIs(t, err, txn.ErrLimit)
				require.Zero(t, f.requests(), "nothing was sent")
			})
		})
	}
}

// TestCommitAcceptsWhatPutAccepted reads keys and writes them back until the limit is reached. The error then comes
// from Put, and everything that Put accepted before can be committed. The keys of reads count too.
func TestCommitAcceptsWhatPutAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		value := make([]byte, txn.ValueBytesMax-16)
		c := dialFake(t, &fake{shard: found(value)})
		for _, refused := range []bool{false, true} {
			tx := c.Begin()
			for i := range 16 {
				oid := fmt.Sprintf("%08d", i)
				got, err := tx.Get(t.Context(), oid)
				require.NoError(t, err)
				require.NoError(t, tx.Put(oid, got))
			}
			if refused {
				require.ErrorIs(t, tx.Put("one", nil), txn.ErrLimit)
				_, err := c.Begin().Get(t.Context(), "one")
				require.NoError(t, err)
				_, err = tx.Get(t.Context(), "one")
				require.ErrorIs(t, err, txn.ErrLimit)
			}
			_, err := tx.Commit(t.Context())
			require.Equal(t, refused, errors.Is(err, txn.ErrLimit), "%v", err)
		}
	})
}

// A function that returns during a call of its goroutine commits nothing, because it may lack that call's result.
func TestFunctionOutlivedByItsGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{shard: func(request *pb.Request) *pb.Response {
			time.Sleep(time.Millisecond) // until the function has returned
			return found(nil)(request)
		}}
		c := dialFake(t, f)
		own := errors.New("the function's own")
		for result, want := range map[error]error{nil: ErrConcurrentUse, own: own} {
			var late sync.WaitGroup
			before := f.requests()
			require.Equal(t, want, c.Update(t.Context(), func(tx *Txn) error {
				require.NoError(t, tx.Put("sum", nil))
				late.Go(func() {
					_, _ = tx.Get(t.Context(), "a")
					assert.ErrorIs(t, tx.Put("b", nil), ErrConcurrentUse)
				})
				synctest.Wait()
				return result
			}))
			late.Wait()
			require.Equal(t, before+1, f.requests(), "one read, and no commit")
		}
	})
}

// TestReadOutlivesItsFunction: the function of an Update returns an error while a goroutine of its own still reads.
// Update does not check the reads then, because that goroutine may change them at any moment.
func TestReadOutlivesItsFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{shard: func(request *pb.Request) *pb.Response {
			if oids := request.GetRead().GetOids(); len(oids) > 0 && string(oids[0]) == "slow" {
				return nil
			}
			return found(nil)(request)
		}}
		c := dialFake(t, f)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := c.Update(t.Context(), func(tx *Txn) error {
			_, err := tx.Get(t.Context(), "quick")
			require.NoError(t, err)
			go func() { _, _ = tx.Get(ctx, "slow") }()
			synctest.Wait()
			return errors.New("it takes too long")
		})
		require.ErrorIs(t, err, ErrAborted)
		require.ErrorIs(t, err, ErrConcurrentUse)
		require.ErrorContains(t, err, "it takes too long")
		require.Equal(t, 2, f.requests(), "two reads, and no validation")
	})
}
