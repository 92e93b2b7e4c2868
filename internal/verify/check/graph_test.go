package check

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// concurrent returns a transaction that overlaps all others, so that real time orders nothing.
func concurrent(ts txn.Timestamp) builder { return at(ts).during(1, 1<<62) }

func (b builder) appends(oid, suffix string) builder { return b.does(txn.Append, oid, suffix, 0) }

func (b builder) observes(read Read) builder {
	b.Reads = append(b.Reads, read)
	return b
}

func TestGraphFindsWriteSkewWithEveryKindOfWrite(t *testing.T) {
	for _, kind := range []txn.WriteKind{txn.Put, txn.Append, txn.Add, txn.Min, txn.Max, txn.SetIfAbsent} {
		for _, lasts := range []uint64{0, 1000} {
			for _, condition := range []bool{false, true} {
				skewed := func(ts txn.Timestamp, read, written string) builder {
					return concurrent(ts).observes(Read{OID: read, AnyVersion: condition}).
						does(kind, written, "1", lasts)
				}
				var cycle *Cycle
				require.ErrorAs(t, Graph(historyOf(skewed(10, "y", "x"), skewed(20, "x", "y"))), &cycle,
					"%v, TTL %d, condition %v", kind, lasts, condition)
			}
		}
	}
}

func TestGraphEvaluatesWrites(t *testing.T) {
	const milli = txn.Timestamp(1) << txn.CounterBits
	c := concurrent
	expiring := c(10).does(txn.Put, "x", "a", 5).writes("y")
	hashed := c(10)
	hashed.Writes = []Write{{OID: "x", Value: 7}}
	for name, test := range map[string]struct {
		history []Transaction
		valid   bool
	}{
		"appends in order": {historyOf(
			c(10).appends("x", "a"), c(20).appends("x", "b"), c(30).finds("x", 20, "ab"),
		), true},
		"G0, appends in another order": {historyOf(
			c(10).appends("x", "a").appends("y", "a"), c(20).appends("x", "b").appends("y", "b"),
			c(30).finds("x", 20, "ab").finds("y", 20, "ba"),
		), false},
		"G1a, an aborted append": {historyOf(c(20).appends("x", "b"), c(30).finds("x", 20, "ab")), false},
		"G1b, a part of a write": {historyOf(c(10).appends("x", "ab"), c(20).finds("x", 10, "a")), false},
		"G1c, circular information flow": {historyOf(
			c(10).appends("x", "a").finds("y", 20, "b"), c(20).appends("y", "b").finds("x", 10, "a"),
		), false},
		"G-single, a fractured read": {historyOf(
			c(10).appends("x", "a").appends("y", "a"), c(20).finds("x", 10, "a").misses("y", 0),
		), false},
		"a long fork": {historyOf(
			c(10).appends("x", "a"), c(20).appends("y", "b"),
			c(30).finds("x", 10, "a").misses("y", 0), c(40).misses("x", 0).finds("y", 20, "b"),
		), false},
		"a lost update": {historyOf(
			c(10).misses("x", 0).appends("x", "a"), c(20).misses("x", 0).appends("x", "b"),
		), false},
		"a lost append": {historyOf(
			c(10).appends("x", "a"), c(20).appends("x", "b"), c(30).finds("x", 20, "b"),
		), false},
		"a duplicated append": {historyOf(c(10).appends("x", "a"), c(20).finds("x", 10, "aa")), false},
		"a stale absence":     {historyOf(at(10).appends("x", "a"), at(20).misses("x", 0)), false},
		"another hash": {historyOf(
			hashed, c(20).observes(Read{OID: "x", Version: 10, Present: true, Value: 8}),
		), false},
		"a read of its own later write": {historyOf(c(10).reads("x", 10).writes("x")), false},
		"an addition to text": {historyOf(
			c(10).appends("x", "a"), c(20).does(txn.Add, "x", "1", 0),
		), false},
		"an expiry on time": {historyOf(
			expiring, c(9+5*milli).finds("x", 10, "a"), c(10+5*milli).reads("y", 10).misses("x", 0),
		), true},
		"an early expiry": {historyOf(expiring, c(9+5*milli).reads("y", 10).misses("x", 0)), false},
		"a late expiry":   {historyOf(expiring, c(10+5*milli).finds("x", 10, "a")), false},
		"an expiry of an overwritten value": {historyOf(
			expiring, c(20).writes("x"), c(9*milli).reads("y", 10).misses("x", 0),
		), false},
		"an append after an expiry": {historyOf(
			expiring, c(6*milli).appends("x", "b"), c(7*milli).finds("x", 6*milli, "b"),
		), true},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.valid, Strict(test.history) == nil, "Strict: %v", Strict(test.history))
			require.Equal(t, test.valid, Graph(test.history) == nil, "Graph: %v", Graph(test.history))
		})
	}
}

// addValues turns the writes of a history into puts and atomic operations on digits, and gives each read the value of
// its version. It then corrupts at most one read, and reports whether it has.
func addValues(random *rand.Rand, history []Transaction) (corrupted bool) {
	type versionID struct {
		oid string
		ts  txn.Timestamp
	}
	current, values := map[string]string{}, map[versionID]string{}
	kinds := []txn.WriteKind{txn.Put, txn.Append, txn.Add, txn.SetIfAbsent}
	for _, i := range inOrder(history) {
		for k := range history[i].Writes {
			write := &history[i].Writes[k]
			kind, digit, value := kinds[random.IntN(len(kinds))], 1+random.IntN(9), current[write.OID]
			switch {
			case write.Delete:
				kind, value = txn.Delete, ""
			case kind == txn.Put || value == "":
				value = strconv.Itoa(digit)
			case kind == txn.Append:
				value += strconv.Itoa(digit)
			case kind == txn.Add:
				number, _ := strconv.Atoi(value)
				value = strconv.Itoa(number + digit)
			}
			write.Entry = &txn.WriteEntry{OID: write.OID, Kind: kind, Value: []byte(strconv.Itoa(digit))}
			current[write.OID], values[versionID{write.OID, history[i].TS}] = value, value
		}
	}
	for i := range history {
		for k := range history[i].Reads {
			read := &history[i].Reads[k]
			value := values[versionID{read.OID, read.Version}]
			if read.Present && !corrupted && random.IntN(10) == 0 {
				value, corrupted = value+"0", true
			}
			read.Bytes = new([]byte(value))
		}
	}
	return corrupted
}

// Graph never accepts a history without a serial order, and never rejects one that Strict accepts. In between, it may
// differ from the search only if a read of absence is ambiguous.
func TestGraphAgainstBruteForceWithValues(t *testing.T) {
	const histories = 20_000
	random := rand.New(rand.NewPCG(3, 4))
	accepted := 0
	for i := range histories {
		history := randomHistory(random)
		corrupted := addValues(random, history)
		serializable := !corrupted && anyOrder(slices.Clone(history), 0)
		err := Graph(history)
		if err == nil {
			accepted++
		}
		if !serializable || !misses(history) || Strict(history) == nil {
			require.Equal(t, serializable, err == nil, "history %d: %+v: %v", i, history, err)
		}
	}
	require.InDelta(t, histories/2, accepted, histories*0.4)
}
