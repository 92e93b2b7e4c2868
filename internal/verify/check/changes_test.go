package check

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// does adds a write of any kind.
func (b builder) does(kind txn.WriteKind, oid, value string, ttl uint64) builder {
	entry := txn.WriteEntry{OID: oid, Kind: kind, Lasts: ttl}
	if kind != txn.Delete {
		entry.Value = []byte(value)
	}
	b.Writes = append(b.Writes, WritesOf([]txn.WriteEntry{entry})...)
	return b
}

// finds adds a read of a value.
func (b builder) finds(oid string, version txn.Timestamp, value string) builder {
	b.Reads = append(b.Reads, Read{OID: oid, Version: version, Present: true, Bytes: new([]byte(value))})
	return b
}

// needs adds a condition that held.
func (b builder) needs(oid string, present bool, value string) builder {
	read := Read{OID: oid, Present: present, AnyVersion: true}
	if present {
		read.Bytes = new([]byte(value))
	}
	b.Reads = append(b.Reads, read)
	return b
}

// TestReadsAreComparable: programs may compare reads and writes by ==, or have them as keys of a map.
func TestReadsAreComparable(t *testing.T) {
	require.Len(t, map[Read]Write{{OID: "a"}: {OID: "a"}, {OID: "b"}: {OID: "b"}}, 2)
	require.Equal(t, 1, slices.Index([]Write{{OID: "a"}, {OID: "b"}}, Write{OID: "b"}))
}

// second is one second as a distance between timestamps.
const second = txn.Timestamp(1000 << txn.CounterBits)

// TestAtomicOperationsAndTTLs: atomic operations apply in timestamp order, and a key is absent once it has expired.
func TestAtomicOperationsAndTTLs(t *testing.T) {
	text := historyOf(at(10).does(txn.Put, "x", "a", 0), at(20).does(txn.Append, "x", "b", 0), at(30).does(txn.Append, "x", "c", 0))
	number := historyOf(at(10).does(txn.Add, "x", "5", 0), at(20).does(txn.Max, "x", "7", 0), at(30).does(txn.Min, "x", "6", 0), at(40).does(txn.Add, "x", "-2", 0))
	lease := historyOf(at(second).does(txn.Put, "x", "1", 2000), at(2*second).does(txn.Add, "x", "1", 0))
	for _, test := range []struct {
		name   string
		before []Transaction
		reader builder
		wrong  string // the expected error; empty for none
	}{
		{"appended in order", text, at(40).finds("x", 30, "abc"), ""},
		{"not appended yet", text, at(25).finds("x", 20, "ab"), ""},
		{
			"an append below the newest is missed", text, at(40).finds("x", 30, "ac"),
			`it read a value that the preceding writes do not produce: read "x" @30 = "ac", should have read "x" @30 = "abc" (transaction @30)`,
		},
		{"appended in another order", text, at(40).finds("x", 30, "acb"), "do not produce"},
		{
			"the newest append is missed", text, at(40).finds("x", 20, "ab"),
			`it missed a write: read "x" @20 = "ab", should have read "x" @30 = "abc" (transaction @30)`,
		},
		{"numbers", number, at(50).finds("x", 40, "4"), ""},
		{"a maximum is missed", number, at(50).finds("x", 40, "3"), "do not produce"},
		{"added twice", number, at(50).finds("x", 40, "2"), "do not produce"},
		{"set if absent", text, at(40).needs("y", false, "").does(txn.SetIfAbsent, "y", "1", 0), ""},

		{"a condition holds", text, at(40).needs("x", true, "abc").needs("y", false, ""), ""},
		{"a condition with an old value", text, at(40).needs("x", true, "ab"), `read "x" = "ab", should have read "x" @30 = "abc"`},
		{"a condition of absence", text, at(40).needs("x", false, ""), `it missed a write: read "x" absent, should have read "x" @30`},
		{"a condition on a value that was never written", text, at(40).needs("y", true, "1"), "it read a value that no transaction wrote"},

		{"held", lease, at(3*second-1).finds("x", 2*second, "2"), ""},
		{"expired", lease, at(3*second).misses("x", 0), ""},
		{"expired, with its version", lease, at(3*second).misses("x", 2*second), ""},
		{"held after it has expired", lease, at(3*second).finds("x", 2*second, "2"), `it read an expired value: read "x" @524288000 = "2", should have read "x" absent`},
		{"a condition holds after it has expired", lease, at(3*second).needs("x", true, "2"), "it read an expired value"},
		{"expired too early", lease, at(3*second-1).misses("x", 0), "it missed a write"},
	} {
		t.Run(test.name, func(t *testing.T) {
			history := append(test.before[:len(test.before):len(test.before)], test.reader.Transaction)
			if test.wrong == "" {
				require.NoError(t, Strict(history))
				require.NoError(t, Graph(history))
				return
			}
			require.ErrorContains(t, Strict(history), test.wrong)
		})
	}
}

// TestExpiredKeyIsAbsentForWritesAndScans: an expired key is also absent for writes and scans.
func TestExpiredKeyIsAbsentForWritesAndScans(t *testing.T) {
	writes := historyOf(
		at(second).does(txn.SetIfAbsent, "x", "1", 1000), at(second+1).does(txn.SetIfAbsent, "x", "2", 5000),
		at(2*second).does(txn.Append, "x", "3", 0), at(3*second).does(txn.Put, "y", "4", 0),
	)
	scan := func(ts txn.Timestamp) builder {
		b := at(ts).snapshot()
		b.Ranges = []txn.Range{{}}
		return b
	}
	good := append(writes, historyOf(scan(2*second-1).finds("x", second+1, "1"), scan(9*second).finds("x", 2*second, "3").finds("y", 3*second, "4"))...)
	require.NoError(t, Strict(good))
	require.NoError(t, Graph(good))
	require.ErrorContains(t, Serializable(append(writes, scan(2*second-1).Transaction)), `missed a write: read "x" absent`)
	require.ErrorContains(t, Serializable(append(writes, scan(9*second).finds("y", 3*second, "4").Transaction)), `missed a write: read "x" absent`)
}

// TestAtomicOperationOnAnUnknownValue: if only a value's hash is known, the results of atomic operations on it are not
// compared.
func TestAtomicOperationOnAnUnknownValue(t *testing.T) {
	history := historyOf(at(10).writes("x"), at(20).does(txn.Append, "x", "b", 0), at(30).finds("x", 20, "ab"), at(40).does(txn.Put, "x", "c", 0))
	require.NoError(t, Strict(history))
	require.Error(t, Strict(append(history, at(50).finds("x", 40, "d").Transaction)))
}

// TestRandomAtomicOperations: histories from a simple store pass, and fail once a single value is wrong.
func TestRandomAtomicOperations(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	for range 3000 {
		history, changed := storeHistory(random)
		require.NoError(t, Strict(history), "%+v", history)
		require.NoError(t, Graph(history), "%+v", history)
		if changed != nil {
			changed.Bytes = new(append(*changed.Bytes, '1'))
			require.Error(t, Strict(history), "%+v", history)
		}
	}
}

// storeHistory runs transactions serially on a map. It also returns one of the reads that found a value.
func storeHistory(random *rand.Rand) (history []Transaction, some *Read) {
	type object struct {
		value   []byte
		version txn.Timestamp
		expires txn.Timestamp
	}
	store := map[string]object{}
	for i := range 12 {
		ts := txn.Timestamp(i+1) * second
		b := at(ts)
		maps.DeleteFunc(store, func(_ string, o object) bool { return o.expires <= ts })
		for _, oid := range []string{"x", "y"} {
			o, present := store[oid]
			if random.IntN(2) == 0 && present {
				b = b.finds(oid, o.version, string(o.value))
			} else if random.IntN(2) == 0 && !present {
				b = b.misses(oid, 0)
			}
			if random.IntN(2) == 0 {
				continue
			}
			kind, ttl := txn.WriteKind(1+random.IntN(int(txn.SetIfAbsent))), uint64(0)
			if kind == txn.Put || kind == txn.SetIfAbsent {
				ttl = uint64(random.IntN(4)) * 1000
			}
			b = b.does(kind, oid, strconv.Itoa(random.IntN(10)), ttl)
			value, exists, _ := b.Writes[len(b.Writes)-1].Entry.Apply(o.value, present)
			next := object{value: value, version: ts, expires: o.expires}
			if !present || kind == txn.Put {
				if next.expires = ^txn.Timestamp(0); ttl > 0 {
					next.expires = ts + txn.TimestampAt(ttl)
				}
			}
			if store[oid] = next; !exists {
				delete(store, oid)
			}
		}
		b.Name = fmt.Sprint(i)
		history = append(history, b.Transaction)
	}
	for i := range history {
		for k := range history[i].Reads {
			if read := &history[i].Reads[k]; read.Present && random.IntN(3) == 0 {
				return history, read
			}
		}
	}
	return history, nil
}

// TestACommittedWriteMustFit: a transaction takes effect entirely or not at all.
func TestACommittedWriteMustFit(t *testing.T) {
	for _, c := range []struct {
		value   string
		kind    txn.WriteKind
		operand string
		fits    bool
	}{
		{"closed", txn.Add, "30", false},
		{"", txn.Max, "1", false},
		{"9223372036854775808", txn.Min, "1", false},
		{"9223372036854775806", txn.Add, "1", true},
		{"9223372036854775807", txn.Add, "1", false},
		{"-9223372036854775807", txn.Add, "-1", true},
		{"-9223372036854775808", txn.Add, "-1", false},
		{string(make([]byte, 1<<20-1)), txn.Append, "x", true},
		{string(make([]byte, 1<<20)), txn.Append, "x", false},
	} {
		err := Serializable(historyOf(at(10).does(txn.Put, "x", c.value, 0), at(20).does(c.kind, "x", c.operand, 0)))
		if c.fits {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "does not fit", "%v %s to %.20q", c.kind, c.operand, c.value)
		}
	}
}
