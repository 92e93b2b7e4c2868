package wire

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// written returns what the codec sends for a frame.
func written(t testing.TB, frame proto.Message) []byte {
	buffers, err := NewCodec().Marshal(frame)
	require.NoError(t, err)
	defer buffers.Free()
	return append([]byte{}, buffers.Materialize()...)
}

// fill sets some of the fields of a message and of those in it, also to what is zero or empty.
func fill(random *rand.Rand, message protoreflect.Message) {
	fields := message.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		switch {
		case random.IntN(3) == 0:
		case field.IsList():
			list := message.Mutable(field).List()
			for range random.IntN(4) {
				value := list.NewElement()
				if field.Message() != nil {
					fill(random, value.Message())
				} else {
					value = scalar(random, field)
				}
				list.Append(value)
			}
		case field.Message() != nil:
			fill(random, message.Mutable(field).Message())
		default:
			message.Set(field, scalar(random, field))
		}
	}
	if random.IntN(20) == 0 {
		message.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 200, protowire.VarintType), random.Uint64()))
	}
}

// scalar returns a value of any length, with all sizes equally likely.
func scalar(random *rand.Rand, field protoreflect.FieldDescriptor) protoreflect.Value {
	number := random.Uint64() >> random.IntN(65)
	switch field.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(number%2 == 1)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(number))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(number))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(number)
	case protoreflect.Sint64Kind:
		return protoreflect.ValueOfInt64(int64(number))
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(string(make([]byte, number%300)))
	default:
		return protoreflect.ValueOfBytes(make([]byte, number%300))
	}
}

// TestFramesAreWrittenAsByTheGeneratedCode compares random frames, in which every field of every request and response occurs.
func TestFramesAreWrittenAsByTheGeneratedCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	requests, responses := (&pb.Request{}).ProtoReflect(), (&pb.Response{}).ProtoReflect()
	for range testutil.Size(40, 200) {
		asks, answers := &pb.SessionRequest{}, &pb.SessionResponse{}
		fill(random, asks.ProtoReflect())
		fill(random, answers.ProtoReflect())
		// A message has one body only: the last one that was set. So add an item with each.
		for _, item := range []protoreflect.Message{requests, responses} {
			bodies := item.Descriptor().Oneofs().Get(0).Fields()
			for i := range bodies.Len() {
				one := item.New()
				fill(random, one)
				fill(random, one.Mutable(bodies.Get(i)).Message())
				if request, ok := one.Interface().(*pb.Request); ok {
					asks.Requests = append(asks.Requests, request)
				} else {
					answers.Responses = append(answers.Responses, one.Interface().(*pb.Response))
				}
			}
		}
		require.True(t, bytes.Equal(marshal(t, asks), written(t, asks)), asks)
		require.True(t, bytes.Equal(marshal(t, answers), written(t, answers)), answers)
	}
}

func TestUnusualFramesAreWrittenAsByTheGeneratedCode(t *testing.T) {
	large := sample()
	large.Writes = nil
	for i := range 16 {
		large.Writes = append(large.Writes, txn.WriteEntry{OID: string(rune('a' + i)), Kind: txn.Put, Value: make([]byte, txn.ValueBytesMax-1)})
	}
	half := wrapEncoded(encodeTransaction(sample()))
	half.MapVersion = 1
	values := make([]*pb.Value, 20_000)
	for i := range values {
		values[i] = &pb.Value{Present: true, Value: make([]byte, i%1000)}
	}
	for name, frame := range map[string]proto.Message{
		"empty":                  &pb.SessionRequest{},
		"empty answer":           &pb.SessionResponse{},
		"nothing":                (*pb.SessionRequest)(nil),
		"all kinds":              frameOf(Transaction(sample())),
		"all kinds, encoded":     frameOf(EncodedTransaction(sample())),
		"all kinds, half":        frameOf(half),
		"all kinds of answers":   responseFrame(),
		"the largest":            frameOf(EncodedTransaction(large)),
		"the largest, generated": frameOf(Transaction(large)),
		"the largest answer":     &pb.SessionResponse{Responses: []*pb.Response{{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: values}}}}},
		"empty requests": &pb.SessionRequest{Requests: []*pb.Request{
			nil,
			{},
			{Body: &pb.Request_Read{}},
			{Body: &pb.Request_PrepareTxn{}},
			{Body: &pb.Request_CommitOnePhase{}},
			{Body: &pb.Request_CommitTxn{}},
			{Body: &pb.Request_Read{Read: &pb.ReadRequest{Mode: -1, Oids: [][]byte{nil, {}}}}},
			{Body: &pb.Request_PrepareTxn{PrepareTxn: &pb.PrepareTxnRequest{Transaction: &pb.Transaction{}}}},
			{Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: &pb.Attempt{Id: &pb.TxnID{}}}}},
			{Body: &pb.Request_EndTxn{}},
			{Body: &pb.Request_Timestamps{}},
			{Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{nil, {}}}}},
		}},
		"empty answers": &pb.SessionResponse{Responses: []*pb.Response{
			nil,
			{},
			{Body: &pb.Response_Read{}},
			{Body: &pb.Response_Verdict{}},
			{Newest: &pb.ReadResponse{}},
			{Body: &pb.Response_Error{}},
			{Body: &pb.Response_EndTxn{}},
			{Body: &pb.Response_Timestamps{}},
			{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: []*pb.Value{nil, {}}}}},
			{Body: &pb.Response_Verdict{Verdict: &pb.Verdict{Status: -1, Oids: [][]byte{nil, {}}, Other: &pb.Attempt{}, Participants: []uint32{0, 1 << 31}}}},
		}},
	} {
		require.True(t, bytes.Equal(marshal(t, frame), written(t, frame)), name)
	}
}

func TestInvalidFramesFailToEncode(t *testing.T) {
	frame := &pb.SessionResponse{Responses: []*pb.Response{{Body: &pb.Response_Error{Error: &pb.Error{Message: "\xff"}}}, {Id: 1}}}
	_, want := proto.Marshal(frame)
	_, err := NewCodec().Marshal(frame)
	require.Error(t, want)
	require.Equal(t, want, err)
}
