package clerk

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// someNumber returns a small number, or sometimes one near a limit of int64.
func someNumber(random *rand.Rand) int64 {
	if random.IntN(6) == 0 {
		return []int64{math.MinInt64, math.MaxInt64 - 2}[random.IntN(2)] + random.Int64N(3)
	}
	return random.Int64N(9) - 4
}

func someAtomicOperation(random *rand.Rand) txn.WriteEntry {
	kinds := []txn.WriteKind{txn.Add, txn.Add, txn.Add, txn.SetIfAbsent, txn.SetIfAbsent, txn.Max, txn.Min, txn.Append}
	write := txn.WriteEntry{Kind: kinds[random.IntN(len(kinds))], Value: strconv.AppendInt(nil, someNumber(random), 10)}
	switch {
	case random.IntN(2) == 0:
	case write.Kind == txn.Add:
		a, b := someNumber(random), someNumber(random)
		write.Bounds = &txn.Bounds{Lower: min(a, b), Upper: max(a, b)}
	case write.Kind == txn.SetIfAbsent:
		write.Lasts = 10
	}
	return write
}

// A folded add fits only the values on which it has the effect of its writes. If those are all adds, it fits every such
// value.
func TestFoldedAddEqualsItsWrites(t *testing.T) {
	random, fitted := rand.New(rand.NewPCG(1, 2)), 0
	isOther := func(write txn.WriteEntry) bool { return write.Kind != txn.Add }
	for range 20_000 {
		writes := make([]txn.WriteEntry, 2+random.IntN(3))
		for i := range writes {
			writes[i] = someAtomicOperation(random)
		}
		add, ok := foldWrites(writes)
		if !ok {
			continue
		}
		values := []Value{{}, valueOf(true, []byte("word")), valueOf(true, []byte("+01"))}
		for range 10 {
			values = append(values, valueOf(true, strconv.AppendInt(nil, someNumber(random), 10)))
		}
		for _, stored := range values {
			want, wantErr := applyWrites(stored, writes[0], writes[1:])
			if got, err := applyWrites(stored, add, nil); err == nil {
				fitted++
				require.NoError(t, wantErr, "%+v on %q", writes, stored.Bytes)
				require.Equal(t, want, got, "%+v on %q", writes, stored.Bytes)
			} else if !slices.ContainsFunc(writes, isOther) {
				require.Error(t, wantErr, "%+v on %q", writes, stored.Bytes)
			}
		}
	}
	require.Greater(t, fitted, 5000)
}

func addAndMax(tx *Txn) error { return errors.Join(tx.Add("n", 1), tx.Max("n", 0)) }

// Writes that a read turns into a put need no atomic operations of the shard.
func TestFoldedKeyIsReadIfAShardIsTooOld(t *testing.T) {
	for _, code := range []pb.Code{pb.Code_CODE_INVALID_ARGUMENT, pb.Code_CODE_VERSION} {
		synctest.Test(t, func(t *testing.T) {
			s, c := startStore(t)
			s.put("n", "1")
			s.shard = func(request *pb.Request) *pb.Response {
				if slices.ContainsFunc(request.GetCommitOnePhase().GetTransaction().GetWrites(), isBounded) {
					return refuse(code)(request)
				}
				return s.serve(request)
			}
			require.NoError(t, c.Update(t.Context(), addAndMax))
			require.Equal(t, "2", string(s.objects["n"].value))
		})
	}
}

// The shard rejects every folded add, although it fits the value that the clerk then sees.
func TestFoldedKeyIsReadAfterRepeatedMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("n", "1")
		misses := 0
		s.shard = func(request *pb.Request) *pb.Response {
			part := request.GetCommitOnePhase().GetTransaction()
			if !slices.ContainsFunc(part.GetWrites(), isBounded) || misses > foldMissesMax {
				return s.serve(request)
			}
			misses++
			response := verdictOn(request, pb.Status_STATUS_REFUSED, pb.Reason_REASON_UNFIT, part.GetAttempt())
			response.GetVerdict().Oids = [][]byte{[]byte("n")}
			return response
		}
		tx := c.Begin()
		require.NoError(t, addAndMax(tx))
		_, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.Equal(t, foldMissesMax, misses)
		require.Equal(t, "2", string(s.objects["n"].value))
	})
}

// A put would round the expiry, and extend it if it commits in the key's last millisecond.
func TestResolvedNumberKeepsItsExactExpiry(t *testing.T) {
	for _, test := range []struct {
		before, after string
		want          txn.WriteEntry
	}{
		{"7", "5", txn.WriteEntry{Kind: txn.Add, Value: []byte("-2")}},
		{"7", "07", txn.WriteEntry{Kind: txn.Put, Value: []byte("07"), Until: 9}},
		{"-2", "9223372036854775807", txn.WriteEntry{Kind: txn.Put, Value: []byte("9223372036854775807"), Until: 9}},
	} {
		read := readValue{present: true, value: []byte(test.before), expires: 9}
		require.Equal(t, test.want, keepingExpiry(txn.WriteEntry{Kind: txn.Put, Value: []byte(test.after)}, read))
	}
}
