package historyfile

import (
	"bytes"
	"encoding/hex"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

type contents struct {
	header, footer int
	seeds          []Seed
	transactions   []check.Transaction
}

func sample() contents {
	hash, add := check.Hash([]byte("x")), &txn.WriteEntry{OID: "b", Kind: txn.Add, Lasts: 4, Value: []byte("1")}
	return contents{
		header: 1, footer: 2,
		seeds: []Seed{{Put: check.Write{OID: "a", Value: hash, Hashed: true}, Version: 3, Expires: 9}},
		transactions: []check.Transaction{{
			TS: 5, Reads: []check.Read{{OID: "a", Version: 3, Value: hash, Present: true}},
			Writes: []check.Write{{OID: "a", Delete: true, Hashed: true}, {OID: "b", Entry: add, Hashed: true}},
		}, {
			TS: 5, Snapshot: true, Reads: []check.Read{{OID: "a", AnyVersion: true}},
			Ranges: []txn.Range{{From: "a", To: "b"}},
		}},
	}
}

func (c contents) encode(t testing.TB) []byte {
	var file bytes.Buffer
	w := NewWriter(&file, c.header)
	for _, seed := range c.seeds {
		w.Seed(seed)
	}
	for _, transaction := range c.transactions {
		w.Transaction(transaction)
	}
	require.NoError(t, w.Finish(c.footer))
	return file.Bytes()
}

func decode(file []byte) (c contents, _ error) {
	r, err := NewReader(bytes.NewReader(file), &c.header)
	if err != nil {
		return c, err
	}
	for seed := r.Seed(); seed != nil; seed = r.Seed() {
		c.seeds = append(c.seeds, *seed)
	}
	for t := r.Transaction(); t != nil; t = r.Transaction() {
		c.transactions = append(c.transactions, *t)
	}
	err = r.Finish(&c.footer)
	return c, err
}

func TestFileFormat(t *testing.T) {
	const pinned = "564c4248010000000200000017254b2001310b000000dc2672f502016183adf0e628000309" +
		"1b000000bd03964f0305000101610383adf0e628010002016100010162000203040131" +
		"0f000000c51f565003050101016100000201016101620002000000034182790432"
	file := sample().encode(t)
	require.Equal(t, pinned, hex.EncodeToString(file))
	decoded, err := decode(file)
	require.NoError(t, err)
	require.Equal(t, sample(), decoded)
}

func TestEveryTruncationAndChangedByteIsDetected(t *testing.T) {
	file := sample().encode(t)
	for i := range file {
		_, err := decode(file[:i])
		require.ErrorIs(t, err, ErrTruncated)
		changed := slices.Clone(file)
		changed[i] ^= 1
		_, err = decode(changed)
		require.Error(t, err)
	}
	unsorted := sample()
	slices.Reverse(unsorted.transactions)
	for _, damaged := range [][]byte{slices.Concat(file, file), unsorted.encode(t)} {
		_, err := decode(damaged)
		require.ErrorIs(t, err, ErrDamaged)
	}
}

// FuzzHistory reads the input as a file, and as one record with a valid checksum.
func FuzzHistory(f *testing.F) {
	f.Add(sample().encode(f))
	f.Add(appendSeed([]byte{seedRecord}, sample().seeds[0]))
	f.Add(appendTransaction([]byte{transactionRecord}, &sample().transactions[0]))
	f.Fuzz(func(t *testing.T, input []byte) {
		var framed bytes.Buffer
		w := NewWriter(&framed, 0)
		w.write(input)
		require.NoError(t, w.Finish(0))
		for _, file := range [][]byte{input, framed.Bytes()} {
			if first, err := decode(file); err == nil {
				second, err := decode(first.encode(t))
				require.NoError(t, err)
				require.Equal(t, first, second)
			}
		}
	})
}

func TestBoundsAreKept(t *testing.T) {
	want := sample()
	want.transactions[0].Writes[1].Entry.Bounds = &txn.Bounds{Lower: -5, Upper: 7}
	got, err := decode(want.encode(t))
	require.NoError(t, err)
	require.Equal(t, want, got)
}
