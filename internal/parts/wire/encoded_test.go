package wire

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func marshal(t testing.TB, message proto.Message) []byte {
	data, err := proto.Marshal(message)
	require.NoError(t, err)
	return data
}

// parseGenerated parses an encoded transaction with the generated code only.
func parseGenerated(data []byte) (*txn.Transaction, error) {
	message := &pb.Transaction{}
	if err := proto.Unmarshal(data, message); err != nil {
		return nil, malformed("%v", err)
	}
	return parseMessage(message)
}

// randomTransaction returns a valid transaction. About a third of its numbers are zero where they may be.
func randomTransaction(random *rand.Rand) *txn.Transaction {
	number := func() uint64 {
		if random.IntN(3) == 0 {
			return 0
		}
		return random.Uint64() >> random.IntN(64)
	}
	t := &txn.Transaction{MapVersion: number(), Reads: []txn.ReadEntry{}, Writes: []txn.WriteEntry{}}
	for range 1 + random.IntN(4) {
		last := txn.ShardID(0)
		if len(t.Participants) > 0 {
			last = t.Participants[len(t.Participants)-1]
		}
		t.Participants = append(t.Participants, last+1+txn.ShardID(random.Uint32()>>(3+random.IntN(29))))
	}
	t.ID = txn.TxnID{Sequence: number(), Home: t.Participants[random.IntN(len(t.Participants))]}
	for i := range t.ID.Clerk {
		t.ID.Clerk[i] = byte(random.Uint32())
	}
	t.Number, t.TS = 1+random.Uint32()>>(1+random.IntN(31)), txn.Timestamp(1+number()/2)
	for i := range 1 + random.IntN(300) {
		oid := fmt.Sprintf("%04d%s", i, strings.Repeat("x", random.IntN(200)))
		if random.IntN(2) == 0 {
			read := txn.ReadEntry{OID: oid, Version: txn.Timestamp(number()), At: txn.OpNumber(number()), Shard: txn.ShardID(number())}
			if read.Printed = random.IntN(2) == 0; read.Printed {
				read.Print = number()
			}
			t.Reads = append(t.Reads, read)
		}
		switch random.IntN(10) {
		case 0, 1:
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: []byte(oid)})
		case 2:
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put})
		case 3:
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Delete})
		case 4:
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Add + txn.WriteKind(random.IntN(4)), Value: []byte("-7")})
		case 5:
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.SetIfAbsent, Value: []byte(oid), Lasts: number()})
		}
	}
	if len(t.Reads)+len(t.Writes) == 0 {
		t.Reads = append(t.Reads, txn.ReadEntry{OID: "a"})
	}
	return t
}

// The fast path writes the same bytes as the generated code, and reads them without falling back.
func TestFastPathMatchesGeneratedCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range testutil.Size(200, 1000) {
		want := randomTransaction(random)
		data := encodeTransaction(want)
		require.Equal(t, marshal(t, Transaction(want)), data)
		require.Equal(t, want, readTransaction(data))
		for _, message := range []*pb.Transaction{EncodedTransaction(want), Transaction(want)} {
			got, err := ParseTransaction(message)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		around := marshal(t, &pb.PrepareTxnRequest{Transaction: Transaction(want), WholeBytes: 5})
		require.Equal(t, around, marshal(t, &pb.PrepareTxnRequest{Transaction: EncodedTransaction(want), WholeBytes: 5}))
	}
}

// A node that would ignore the bounds of an add does not know its kind either, and so rejects it.
func TestABoundedAddHasItsOwnKind(t *testing.T) {
	for _, bounds := range []txn.Bounds{{}, {Lower: math.MinInt64, Upper: math.MaxInt64}} {
		want := sample()
		want.Writes = []txn.WriteEntry{{OID: "x", Kind: txn.Add, Value: []byte("1"), Bounds: &bounds}}
		data, message := encodeTransaction(want), &pb.Transaction{}
		require.NoError(t, proto.Unmarshal(data, message))
		require.Equal(t, pb.WriteKind_WRITE_KIND_ADD_BOUNDED, message.GetWrites()[0].GetKind())
		got, err := ParseEncodedTransaction(data)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// A parsed transaction does not alias its input, which a transport may reuse.
func TestParsedTransactionsHaveTheirOwnMemory(t *testing.T) {
	data := encodeTransaction(sample())
	parsed, err := ParseEncodedTransaction(data)
	require.NoError(t, err)
	clear(data)
	require.Equal(t, sample(), parsed)
}

// A field added to the .proto file must be added to the fast path too.
func TestFastPathCoversEveryField(t *testing.T) {
	for _, known := range []struct {
		message proto.Message
		last    protowire.Number
	}{
		{&pb.Transaction{}, transactionDependencies},
		{&pb.Attempt{}, attemptTimestamp},
		{&pb.TxnID{}, idHome},
		{&pb.ReadEntry{}, readPrint},
		{&pb.WriteEntry{}, writeTTL + 3}, // until, lower and upper, which the generated code handles
	} {
		require.Equal(t, int(known.last), known.message.ProtoReflect().Descriptor().Fields().Len())
	}
}

// unusual returns valid but non-canonical encodings.
func unusual(t testing.TB) map[string][]byte {
	data := encodeTransaction(sample())
	fields := func(message proto.Message) []byte { return marshal(t, message) }
	attempt := fields(&pb.Transaction{Attempt: Attempt(sample().Attempt)})
	long := append([]byte{data[0], data[1] | 0x80, 0}, data[2:]...)
	return map[string][]byte{
		"an unknown field":      append(fields(Transaction(sample())), 0x48, 1),
		"an attempt twice":      append(attempt, data...),
		"the attempt last":      append(data[len(attempt):len(data):len(data)], attempt...),
		"half an attempt later": append(data[:len(data):len(data)], fields(&pb.Transaction{Attempt: &pb.Attempt{Number: 9}})...),
		"participants apart":    append(data[:len(data):len(data)], 0x10, 9),
		"a long length":         long,
		"an explicit zero":      append(data[:len(data)-2:len(data)-2], 0x28, 0),
		"another wire type":     append(data[:len(data):len(data)], 0x1d, 1, 2, 3, 4),
		"a map version twice":   append(data[:len(data):len(data)], fields(&pb.Transaction{MapVersion: 1 << 40})...),
	}
}

func TestNonCanonicalTransactionsFallBackToGeneratedCode(t *testing.T) {
	for name, data := range unusual(t) {
		require.Nil(t, readTransaction(data), name)
		want, err := parseGenerated(data)
		require.NoError(t, err, name)
		got, err := ParseEncodedTransaction(data)
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
	_, err := ParseEncodedTransaction(encodeTransaction(sample())[:20])
	require.ErrorIs(t, err, ErrMalformed)
}

// FuzzParseTransaction checks that both parsers return the same error or the same valid transaction, and that input
// accepted by the fast path encodes to the same bytes again.
func FuzzParseTransaction(f *testing.F) {
	f.Add(encodeTransaction(sample()))
	for _, data := range unusual(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want, wrong := parseGenerated(data)
		parsed, err := ParseEncodedTransaction(data)
		if wrong != nil {
			require.EqualError(t, err, wrong.Error())
			require.Nil(t, parsed)
			return
		}
		require.NoError(t, err)
		require.Equal(t, Transaction(want).String(), Transaction(parsed).String()) // nil or empty makes no difference
		if readTransaction(data) != nil {
			require.Equal(t, data, encodeTransaction(parsed))
		}
		again, err := ParseTransaction(Transaction(parsed))
		require.NoError(t, err)
		require.Equal(t, parsed, again)
	})
}

// Ranges are left to the generated code.
func TestRangesOfATransaction(t *testing.T) {
	want := randomTransaction(rand.New(rand.NewPCG(1, 2)))
	want.Ranges = []txn.RangeEntry{{Print: 1 << 63}, {Range: txn.Range{From: "a\xff", To: "b"}, NamesOnly: true}}
	got, err := ParseTransaction(EncodedTransaction(want))
	require.NoError(t, err)
	require.Equal(t, want, got)
	want.Reads, want.Writes = []txn.ReadEntry{}, []txn.WriteEntry{}
	got, err = ParseTransaction(EncodedTransaction(want))
	require.NoError(t, err)
	require.Equal(t, want, got)
	want.Ranges[0].Range = txn.Range{From: "b", To: "a"}
	_, err = ParseTransaction(EncodedTransaction(want))
	require.ErrorIs(t, err, ErrMalformed)
	want.Ranges = make([]txn.RangeEntry, txn.TxnScansMax+1)
	_, err = ParseTransaction(EncodedTransaction(want))
	require.ErrorIs(t, err, txn.ErrLimit)
}

// Conditions are left to the generated code, too.
func TestConditionsOfATransaction(t *testing.T) {
	want := randomTransaction(rand.New(rand.NewPCG(1, 3)))
	want.Conditions = []txn.Condition{{OID: "a"}, {OID: "b", Present: true, Value: []byte("1")}, {OID: "c", Present: true}}
	got, err := ParseTransaction(EncodedTransaction(want))
	require.NoError(t, err)
	require.Equal(t, want, got)
	for _, wrong := range [][]txn.Condition{{{OID: "b"}, {OID: "a"}}, {{OID: "a", Value: []byte("1")}}} {
		want.Conditions = wrong
		_, err = ParseTransaction(EncodedTransaction(want))
		require.ErrorIs(t, err, ErrMalformed)
	}
	want.Conditions = make([]txn.Condition, txn.TxnKeysMax+1)
	_, err = ParseTransaction(EncodedTransaction(want))
	require.ErrorIs(t, err, txn.ErrLimit)
}

func TestInvalidWritesAreRefused(t *testing.T) {
	for name, write := range map[string]txn.WriteEntry{
		"a delete that lasts": {Kind: txn.Delete, Lasts: 1},
		"a number that lasts": {Kind: txn.Add, Value: []byte("1"), Lasts: 1},
		"no number":           {Kind: txn.Max, Value: []byte("one")},
		"no kind":             {},
	} {
		wrong := sample()
		write.OID = "a"
		wrong.Writes = []txn.WriteEntry{write}
		_, err := ParseTransaction(EncodedTransaction(wrong))
		require.ErrorIs(t, err, ErrMalformed, name)
	}
}
