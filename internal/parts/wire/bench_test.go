package wire

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// BenchmarkTransaction compares the fast path with the generated code, for a transaction that reads and writes two keys
// with 128-byte values.
func BenchmarkTransaction(b *testing.B) {
	t := &txn.Transaction{
		Attempt:      txn.Attempt{ID: txn.TxnID{Clerk: txn.ClerkID{1, 2, 3}, Sequence: 77_777, Home: 1}, Number: 1, TS: 248167742046208000},
		Participants: []txn.ShardID{1}, MapVersion: 3,
	}
	for i := range 2 {
		oid := fmt.Sprintf("object-%06d", i)
		t.Reads = append(t.Reads, txn.ReadEntry{OID: oid, Version: 248167742046200000, At: 123_456, Shard: 1})
		t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: make([]byte, 128)})
	}
	data := encodeTransaction(t)
	for _, way := range []struct {
		name string
		run  func() error
	}{
		{"write/generated", func() error { _, err := proto.Marshal(Transaction(t)); return err }},
		{"write/by hand", func() error { _, err := proto.Marshal(EncodedTransaction(t)); return err }},
		{"read/generated", func() error {
			message := &pb.Transaction{}
			if err := proto.Unmarshal(data, message); err != nil {
				return err
			}
			_, err := ParseTransaction(message)
			return err
		}},
		{"read/by hand", func() error { _, err := ParseEncodedTransaction(data); return err }},
	} {
		b.Run(way.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := way.run(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkFrame measures the frames of a client and of a server with the frequent requests and responses.
func BenchmarkFrame(b *testing.B) {
	attempt := txn.Attempt{ID: txn.TxnID{Clerk: txn.ClerkID{1, 2, 3}, Sequence: 77_777, Home: 1}, Number: 1, TS: 248167742046208000}
	t := &txn.Transaction{
		Attempt: attempt, Participants: []txn.ShardID{1, 2}, MapVersion: 3,
		Reads:  []txn.ReadEntry{{OID: "object-000001", Version: 248167742046200000, At: 123_456, Shard: 1}},
		Writes: []txn.WriteEntry{{OID: "object-000001", Kind: txn.Put, Value: make([]byte, 128)}},
	}
	requests := &pb.SessionRequest{Requests: []*pb.Request{
		{Id: 123_456, Group: 1, RemainingMillis: 10_000, Body: &pb.Request_Read{Read: &pb.ReadRequest{
			Mode: pb.ReadMode_READ_MODE_UPDATE, Oids: [][]byte{[]byte("object-000001")}, Claim: 1 << 47,
		}}},
		{Id: 123_457, Group: 1, RemainingMillis: 500, Body: &pb.Request_PrepareTxn{PrepareTxn: &pb.PrepareTxnRequest{
			Transaction: EncodedTransaction(t), WholeBytes: 320, PatienceMillis: 500, Claim: 1 << 47,
		}}},
		{Id: 123_458, Group: 1, RemainingMillis: 500, Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: Attempt(attempt)}}},
		{Id: 123_459, Group: 1, Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{ID(attempt.ID), ID(attempt.ID)}}}},
	}}
	verdict := txn.Verdict{Status: txn.StatusPrepared, Shard: 1, View: 1, Op: 123_456, Attempt: attempt}
	responses := &pb.SessionResponse{Responses: []*pb.Response{
		{Id: 123_456, Body: &pb.Response_Read{Read: &pb.ReadResponse{
			Values: []*pb.Value{{Present: true, Value: make([]byte, 128), Version: 248167742046200000}}, At: 123_456,
		}}},
		{Id: 123_457, Body: &pb.Response_Verdict{Verdict: Verdict(verdict)}},
		{Id: 123_458, Body: &pb.Response_Verdict{Verdict: Verdict(verdict)}},
		{Id: 123_459, Body: &pb.Response_EndTxn{EndTxn: &pb.EndTxnResponse{}}},
	}}
	for _, message := range []proto.Message{requests, responses} {
		name := string(message.ProtoReflect().Descriptor().Name())
		data, err := proto.Marshal(message)
		if err != nil {
			b.Fatal(err)
		}
		for _, way := range []struct {
			name string
			run  func() error
		}{
			{"write/generated", func() error {
				buffers, err := NewCodec().CodecV2.Marshal(message)
				buffers.Free()
				return err
			}},
			{"write/by hand", func() error {
				buffers, err := NewCodec().Marshal(message)
				buffers.Free()
				return err
			}},
			{"read/generated", func() error { return proto.Unmarshal(data, message.ProtoReflect().New().Interface()) }},
			{"read/by hand", func() error { return Unmarshal(data, message.ProtoReflect().New().Interface()) }},
		} {
			b.Run(name+"/"+way.name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if err := way.run(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
