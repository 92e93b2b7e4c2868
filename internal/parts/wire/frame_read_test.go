package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// frameOf returns a client's frame with one request of each relevant type.
func frameOf(transaction *pb.Transaction) *pb.SessionRequest {
	return &pb.SessionRequest{Version: 1, Cluster: []byte("cluster"), AcceptsParked: true, Requests: []*pb.Request{
		{Id: 1, Group: 2, RemainingMillis: 300, Body: &pb.Request_Read{Read: &pb.ReadRequest{
			Mode: 1, Oids: [][]byte{[]byte("a")}, Claim: 7, WriteIntent: true,
			Snapshot: true, Compared: [][]byte{[]byte("b")},
		}}},
		{Id: 2, Group: 2, RemainingMillis: 300, Body: &pb.Request_PrepareTxn{PrepareTxn: &pb.PrepareTxnRequest{
			Transaction: transaction, WholeBytes: 5, PatienceMillis: 6, TransitMillis: 7, Deletes: true,
		}}},
		{Id: 3, Body: &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{Transaction: transaction}}},
		{Id: 4, Body: &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{}}},
		{Id: 5},
		{Id: 6, Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: Attempt(sample().Attempt)}}},
		{Id: 7, Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{}}},
		{Id: 8, Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{ID(sample().ID), ID(sample().ID)}}}},
		{Id: 9, Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 300}}},
		{Id: 10, Body: &pb.Request_Bound{Bound: &pb.BoundRequest{}}},
		{Id: 11, Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{
			Timestamp: 1, Oids: [][]byte{[]byte("a")}, Anywhere: true, Estimated: true, Current: true,
		}}},
		{Id: 12, HoldUntil: 6, Body: &pb.Request_Scan{Scan: &pb.ScanRequest{
			Timestamp: 1, From: []byte("a"), To: []byte("b"), Reverse: true, NamesOnly: true, Limit: 2, Anywhere: true,
			ChangedSince: 3, Estimated: true, Claim: 4, Share: 5, Packed: true,
		}}},
	}}
}

// responseFrame returns a server's frame with one response of each relevant type.
func responseFrame() *pb.SessionResponse {
	verdict := txn.Verdict{Status: txn.StatusPrepared, Shard: 2, View: 3, Op: 4, Attempt: sample().Attempt}
	refusal := txn.Verdict{Status: txn.StatusAborted, Reason: txn.StaleRead, Shard: 2, OIDs: []string{"a", "b"}, Other: sample().Attempt}
	read := &pb.ReadResponse{Values: []*pb.Value{{Present: true, Value: []byte("x"), Version: 9}, {Version: 7}}, At: 5, Timestamp: 6}
	read.Snapshot = 4
	read.SpanFrom = 2
	read.SpanUntil = 3
	read.SpanEnd = 4
	read.SpanLine = 5
	read.Compared = []*pb.Value{{Print: new(uint64(3))}}
	return &pb.SessionResponse{Version: 1, Cluster: []byte("cluster"), RequestsMax: 300, Responses: []*pb.Response{
		{Id: 1, Body: &pb.Response_Read{Read: read}},
		{Id: 2, Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: []*pb.Value{{}}}}},
		{Id: 3, Body: &pb.Response_Verdict{Verdict: Verdict(verdict)}},
		{Id: 4, Body: &pb.Response_Verdict{Verdict: Verdict(refusal)}, Newest: read},
		{Id: 5, Body: &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_OVERLOADED, Message: "full"}}},
		{Id: 6, Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: 7, Count: 8}}},
		{Id: 7},
		{Id: 8, Body: &pb.Response_EndTxn{EndTxn: &pb.EndTxnResponse{}}},
		{Id: 9, Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: 5}}},
		{Id: 10, Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: read.GetValues(), Timestamp: 1}}},
		{Id: 11, Body: &pb.Response_Scan{Scan: &pb.ScanResponse{
			More: true, Next: []byte("d"),
			Packed: []byte("page"), SpanFrom: 2, SpanUntil: 3, SpanEnd: 4, SpanLine: 5,
		}}},
		{Body: &pb.Response_Parked{Parked: &pb.ParkedRequests{Ids: []uint64{1, 300}, KeyHashes: []uint32{0, 7}}}},
	}}
}

// encodedTransactions returns the transactions of a frame that are still encoded.
func encodedTransactions(frame *pb.SessionRequest) (all []*pb.Transaction) {
	for _, request := range frame.GetRequests() {
		for _, transaction := range []*pb.Transaction{request.GetPrepareTxn().GetTransaction(), request.GetCommitOnePhase().GetTransaction()} {
			if transaction != nil && unwrapEncoded(transaction) != nil {
				all = append(all, transaction)
			}
		}
	}
	return all
}

func TestTransactionsOfAFrameStayEncoded(t *testing.T) {
	want := frameOf(Transaction(sample()))
	data := marshal(t, want)
	require.Equal(t, data, marshal(t, frameOf(EncodedTransaction(sample()))), "a clerk writes the same bytes")
	frame := &pb.SessionRequest{}
	require.NoError(t, Unmarshal(data, frame))
	require.Equal(t, data, marshal(t, frame))
	clear(data) // a transport uses it again
	require.Len(t, encodedTransactions(frame), 2)
	for _, transaction := range encodedTransactions(frame) {
		parsed, err := ParseTransaction(transaction)
		require.NoError(t, err)
		require.Equal(t, sample(), parsed)
	}
	for i := range want.GetRequests() {
		if i != 1 && i != 2 {
			require.True(t, proto.Equal(want.GetRequests()[i], frame.GetRequests()[i]), i)
		}
	}
	for _, frequent := range []int{0, 1, 2, 5, 7, 8, 10, 11} {
		request := want.GetRequests()[frequent]
		require.True(t, readRequest(marshal(t, request), &pb.Request{}), "this one is left to the generated code: %v", request)
	}
}

func TestResponsesRoundTrip(t *testing.T) {
	data, frame := marshal(t, responseFrame()), &pb.SessionResponse{}
	require.NoError(t, Unmarshal(data, frame))
	clear(data) // a transport uses it again
	require.True(t, proto.Equal(responseFrame(), frame))
	for _, frequent := range []int{0, 2, 3, 5, 7, 9, 10} {
		response := responseFrame().GetResponses()[frequent]
		require.True(t, readResponse(marshal(t, response), &pb.Response{}), "this one is left to the generated code: %v", response)
	}
}

// FuzzUnmarshalAnswers checks that a server's frame is decoded and encoded as by the generated code.
func FuzzUnmarshalAnswers(f *testing.F) {
	data := marshal(f, responseFrame())
	f.Add(data)
	f.Add(append(data[:len(data):len(data)], 0x08, 3))
	f.Fuzz(func(t *testing.T, data []byte) {
		want, got := &pb.SessionResponse{}, &pb.SessionResponse{}
		wrong, err := proto.Unmarshal(data, want), Unmarshal(data, got)
		require.Equal(t, wrong, err)
		if err == nil {
			require.True(t, proto.Equal(want, got))
			require.Equal(t, marshal(t, want), written(t, want))
		}
	})
}

// FuzzUnmarshalFrame checks that a client's frame is decoded and encoded as by the generated code, except that a
// malformed transaction fails only its own request, not the frame.
func FuzzUnmarshalFrame(f *testing.F) {
	data := marshal(f, frameOf(Transaction(sample())))
	f.Add(data)
	f.Add(append(data[:len(data):len(data)], 0x08, 3))
	for _, encoded := range unusual(f) {
		f.Add(marshal(f, frameOf(wrapEncoded(encoded))))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want, got := &pb.SessionRequest{}, &pb.SessionRequest{}
		wrong, err := proto.Unmarshal(data, want), Unmarshal(data, got)
		if wrong != nil && err == nil {
			malformed := 0
			for _, transaction := range encodedTransactions(got) {
				if proto.Unmarshal(unwrapEncoded(transaction), &pb.Transaction{}) != nil {
					_, err := ParseTransaction(transaction)
					require.ErrorIs(t, err, ErrMalformed)
					malformed++
				}
			}
			require.Positive(t, malformed)
			return
		}
		require.Equal(t, wrong, err)
		if err == nil {
			again := &pb.SessionRequest{}
			require.NoError(t, proto.Unmarshal(marshal(t, got), again))
			require.True(t, proto.Equal(want, again))
			require.Equal(t, marshal(t, want), written(t, want))
			require.Equal(t, marshal(t, got), written(t, got))
		}
	})
}

func TestRequestBytesIsNeverTooSmall(t *testing.T) {
	for _, transaction := range []*pb.Transaction{Transaction(sample()), EncodedTransaction(sample())} {
		for _, request := range frameOf(transaction).GetRequests() {
			size := proto.Size(request)
			require.GreaterOrEqual(t, RequestBytes(request), size)
			require.LessOrEqual(t, RequestBytes(request), size+128)
		}
	}
}
