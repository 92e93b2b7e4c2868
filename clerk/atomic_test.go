package clerk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestAtomicOperationsSendNoRead: a transaction with only atomic operations needs one request and no reads, and reports
// its writes as they were sent.
func TestAtomicOperationsSendNoRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		var seen Committed
		c.options.Hooks.Committed = func(committed Committed) { seen = committed }
		s.put("n", "41")
		change := func(tx *Txn) error {
			return errors.Join(
				tx.Add("n", 1), tx.Max("max", 7), tx.Min("min", -7), tx.Append("log", []byte("line")), tx.SetIfAbsent("n2", []byte("x")),
			)
		}
		require.NoError(t, c.Update(t.Context(), change))
		before := s.requests()
		require.NoError(t, c.Update(t.Context(), change))
		require.Equal(t, before+1, s.requests())
		require.Empty(t, s.commits[1].GetReads())
		for oid, want := range map[string]string{"n": "43", "max": "7", "min": "-7", "log": "lineline", "n2": "x"} {
			require.Equal(t, want, string(s.objects[oid].value), oid)
		}
		require.Len(t, seen.Writes, 5)
		require.Equal(t, txn.WriteEntry{OID: "n", Kind: txn.Add, Value: []byte("1")}, seen.Writes[3])
		require.NoError(t, errors.Join(c.Add(t.Context(), "n", -3), c.Append(t.Context(), "log", []byte("!")), c.PutFor(t.Context(), "n2", nil, time.Second)))
		require.Equal(t, "40", string(s.objects["n"].value))
		require.Equal(t, "lineline!", string(s.objects["log"].value))
		require.Equal(t, 2*time.Second, s.expiresAfter("n2"))
	})
}

// TestAddWithin: an addition that would exceed the bounds is not applied, and the error contains the would-be result.
func TestAddWithin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.put("stock", "5")
		s.put("word", "cheap")
		for _, test := range []struct {
			oid            string
			n, least, most int64
			want           int64
			text           string
		}{
			{"stock", -5, 0, 10, 0, ""},
			{"stock", -1, 0, 10, 0, `"stock" would become -1, outside the range 0 to 10`},
			{"stock", 10, 0, 10, 10, ""},
			{"stock", 1, 0, 10, 0, `"stock" would become 11, outside the range 0 to 10`},
			{"stock", 0, 3, 2, 0, `"stock" would become 10, outside the range 3 to 2`},
			{"new", 3, 0, 10, 3, ""},
			{"word", 3, 0, 10, 0, `add 3: "word" is "cheap"`},
		} {
			sum, err := c.AddWithin(t.Context(), test.oid, test.n, test.least, test.most)
			if test.text != "" {
				require.ErrorContains(t, err, test.text)
				require.Equal(t, test.oid != "word", errors.Is(err, ErrBounds))
				continue
			}
			require.NoError(t, err)
			require.Equal(t, test.want, sum)
		}
		require.Equal(t, "10", string(s.objects["stock"].value))
	})
}

// someWrite calls a random write method, and returns the equivalent write for the model.
func someWrite(random *rand.Rand, tx *Txn, oid string) (txn.WriteEntry, error) {
	n := random.Int64N(20) - 10
	entry := txn.WriteEntry{OID: oid, Value: fmt.Append(nil, n)}
	switch random.IntN(9) {
	case 0:
		entry.Kind = txn.Put
		return entry, tx.Put(oid, entry.Value)
	case 1:
		entry.Kind, entry.Lasts = txn.Put, 20
		return entry, tx.PutFor(oid, entry.Value, 20*time.Millisecond)
	case 2:
		entry.Kind, entry.Value = txn.Delete, nil
		return entry, tx.Delete(oid)
	case 3:
		entry.Kind = txn.Max
		return entry, tx.Max(oid, n)
	case 4:
		entry.Kind = txn.Min
		return entry, tx.Min(oid, n)
	case 5:
		entry.Kind, entry.Value = txn.Append, []byte("1")
		return entry, tx.Append(oid, entry.Value)
	case 6:
		entry.Kind, entry.Lasts = txn.SetIfAbsent, 30
		return entry, tx.SetIfAbsentFor(oid, entry.Value, 30*time.Millisecond)
	default:
		entry.Kind = txn.Add
		return entry, tx.Add(oid, n)
	}
}

// TestWritesOfOneKeyAreMerged: a transaction reads its own writes to a key, and the final value and expiry are the same
// as if the shard had applied the writes in sequence.
func TestWritesOfOneKeyAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		random := rand.New(rand.NewPCG(1, 2))
		for range 3000 {
			model := stored{}
			present := random.IntN(3) > 0
			s.objects = map[string]stored{}
			if present {
				s.put("x", fmt.Sprint(random.IntN(20)))
				model = s.objects["x"]
				model.expires = []uint64{0, 5000}[random.IntN(2)]
				s.objects["x"] = model
			}
			tx, steps := c.Begin(), []string{}
			for range 1 + random.IntN(4) {
				entry, err := someWrite(random, tx, "x")
				require.NoError(t, err)
				steps = append(steps, fmt.Sprintf("%v %s %d", entry.Kind, entry.Value, entry.Lasts))
				if entry.Kind <= txn.Delete || entry.Kind == txn.SetIfAbsent && !present {
					model.expires = 0
					if entry.Lasts > 0 {
						model.expires = 1000 + entry.Lasts
					}
				}
				model.value, present, _ = entry.Apply(model.value, present)
				if random.IntN(4) == 0 {
					values, err := tx.GetMulti(t.Context(), "x")
					require.NoError(t, err)
					require.Equal(t, Value{Present: present, Bytes: model.value}, values[0], steps)
				}
				if random.IntN(4) == 0 {
					for object, err := range tx.Scan(t.Context(), Range{}, ScanOptions{}) {
						require.NoError(t, err)
						require.Equal(t, Object{OID: "x", Value: model.value, Expires: object.Expires}, object, steps)
						require.Equal(t, model.expires, object.Expires.Millis(), steps)
						require.True(t, present, steps)
					}
				}
			}
			_, err := tx.Commit(t.Context())
			require.NoError(t, err, steps)
			got, exists := s.objects["x"]
			require.Equal(t, present, exists, steps)
			if present {
				require.Equal(t, string(model.value), string(got.value), steps)
				require.Equal(t, model.expires, got.expires, steps)
			}
		}
	})
}

// TestInapplicableAtomicOperations: whether the clerk or the shard detects the problem, the error names the key, the
// operation and the current value, and nothing is written.
func TestInapplicableAtomicOperations(t *testing.T) {
	long := make([]byte, txn.ValueBytesMax)
	for name, test := range map[string]struct {
		change func(context.Context, *Txn) error
		text   string
	}{
		"at the shard": {func(_ context.Context, tx *Txn) error { return tx.Add("word", 5) }, `add 5: "word" is "cheap"`},
		"own put":      {func(_ context.Context, tx *Txn) error { return errors.Join(tx.Put("a", []byte("x")), tx.Max("a", 5)) }, `max 5: "a" is "x"`},
		"after a read": {func(ctx context.Context, tx *Txn) error {
			_ = tx.Add("word", 5)
			_, err := tx.Get(ctx, "word")
			return err
		}, `add 5: "word" is "cheap"`},
		"several":        {func(_ context.Context, tx *Txn) error { return errors.Join(tx.Append("word", nil), tx.Min("word", 5)) }, `min 5: "word" is "cheap"`},
		"beyond 64 bits": {func(_ context.Context, tx *Txn) error { return tx.Add("largest", 1) }, `add 1: "largest" is "9223372036854775807", and the sum must be from -2^63 to 2^63-1`},
		"too long":       {func(_ context.Context, tx *Txn) error { return tx.Append("word", long) }, `append to "word": txn: value has 1048581 bytes, the limit is 1048576`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, c := startStore(t)
				s.put("word", "cheap")
				s.put("largest", fmt.Sprint(math.MaxInt64))
				err := c.Update(t.Context(), func(tx *Txn) error { return errors.Join(tx.Put("other", nil), test.change(t.Context(), tx)) })
				require.ErrorIs(t, err, ErrUnfit)
				require.ErrorContains(t, err, test.text)
				require.Less(t, len(err.Error()), 300)
				require.Equal(t, name == "too long", errors.Is(err, txn.ErrLimit))
				require.NotContains(t, s.objects, "other")
			})
		})
	}
}

// TestInvalidAtomicOperations: each call fails immediately with the limit and the actual value, and the transaction
// cannot commit.
func TestInvalidAtomicOperations(t *testing.T) {
	long, large := strings.Repeat("x", txn.OIDBytesMax+1), make([]byte, txn.ValueBytesMax+1)
	for name, test := range map[string]struct {
		call func(*Txn) error
		want error
		text string
	}{
		"add, empty key":                    {func(tx *Txn) error { return tx.Add("", 1) }, txn.ErrLimit, "key has 0 bytes, the minimum is 1"},
		"max, long key":                     {func(tx *Txn) error { return tx.Max(long, 1) }, txn.ErrLimit, "key has 4097 bytes, the limit is 4096"},
		"min, long key":                     {func(tx *Txn) error { return tx.Min(long, 1) }, txn.ErrLimit, "key has 4097 bytes, the limit is 4096"},
		"append, large":                     {func(tx *Txn) error { return tx.Append("a", large) }, txn.ErrLimit, "value has 1048577 bytes, the limit is 1048576"},
		"set if absent, large":              {func(tx *Txn) error { return tx.SetIfAbsent("a", large) }, txn.ErrLimit, "value has 1048577 bytes, the limit is 1048576"},
		"put with a zero TTL":               {func(tx *Txn) error { return tx.PutFor("a", nil, 0) }, ErrExpiry, `"a" has a time to live of 0s; it must be positive`},
		"put with a negative TTL":           {func(tx *Txn) error { return tx.PutFor("a", nil, -time.Second) }, ErrExpiry, `"a" has a time to live of -1s; it must be positive`},
		"set if absent with a negative TTL": {func(tx *Txn) error { return tx.SetIfAbsentFor("a", nil, -1) }, ErrExpiry, `"a" has a time to live of -1ns; it must be positive`},
		"put with a TTL, large":             {func(tx *Txn) error { return tx.PutFor("a", large, 1) }, txn.ErrLimit, "value has 1048577 bytes, the limit is 1048576"},
		"expect, empty key":                 {func(tx *Txn) error { return tx.Expect("", nil) }, txn.ErrLimit, "key has 0 bytes, the minimum is 1"},
		"expect, large":                     {func(tx *Txn) error { return tx.Expect("a", large) }, txn.ErrLimit, "value has 1048577 bytes, the limit is 1048576"},
		"expect two values":                 {func(tx *Txn) error { return errors.Join(tx.Expect("a", nil), tx.Expect("a", large[:0])) }, ErrCondition, `"a" is expected to have two different values`},
		"delete an inverted range":          {func(tx *Txn) error { _, err := tx.DeleteRange(t.Context(), Range{From: "b", To: "a"}); return err }, ErrScan, `begins at "b" and ends before "a"`},
	} {
		t.Run(name, func(t *testing.T) {
			tx := unconnected().Begin()
			err := test.call(tx)
			require.ErrorIs(t, err, test.want)
			require.ErrorContains(t, err, test.text)
			_, err = tx.Commit(t.Context())
			require.ErrorIs(t, err, test.want, "it sticks")
			require.ErrorIs(t, test.call(tx), ErrTxnDone)
		})
	}
}

// TestExpiryRoundsUp: a key with a very short TTL still exists briefly.
func TestExpiryRoundsUp(t *testing.T) {
	for ttl, want := range map[time.Duration]uint64{
		1: 1, time.Millisecond: 1, time.Millisecond + 1: 2, 10 * time.Second: 10_000, math.MaxInt64: 9_223_372_036_855,
	} {
		tx := unconnected().Begin()
		require.NoError(t, tx.PutFor("a", nil, ttl))
		write, _ := tx.set.Writes.Get("a")
		require.Equal(t, want, write.Lasts)
	}
}

func TestAtomicOperationAndReadCountAsOneKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := startStore(t)
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			for i := range txn.TxnKeysMax {
				require.NoError(t, tx.Add(fmt.Sprint(i), 1))
			}
			_, err := tx.Get(t.Context(), "7")
			return err
		}), "reading a key after an atomic operation does not count as another key")
	})
}
