package wire

import (
	"encoding/binary"
	"slices"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// This file encodes the frames of streams, and the common requests and responses in them, without the generated code.
// The output equals that of proto.Marshal.

const (
	// firstBytes and nextBytes are the sizes of a writer's first and later buffers. Most frames fit into the first.
	firstBytes = 4 << 10
	nextBytes  = 16 << 10
)

// writer encodes back to front, so that the length of a message is known when its header is written.
type writer struct {
	pool   mem.BufferPool
	buffer *[]byte
	// free is the unused prefix of buffer.
	free []byte
	// full holds the completed buffers, and fullBytes the size of their content.
	full      mem.BufferSlice
	fullBytes int
	err       error
}

// encodeFrame encodes a *pb.SessionRequest or *pb.SessionResponse.
func encodeFrame(frame any) (mem.BufferSlice, error) {
	w := writer{pool: mem.DefaultBufferPool()}
	w.open(firstBytes)
	w.frame(frame)
	if w.err == nil && mem.IsBelowBufferPoolingThreshold(w.size()) {
		// Copy a small frame, so that a client that stops reading does not pin a pooled buffer for each response.
		data := slices.Clone((*w.buffer)[len(w.free):])
		w.pool.Put(w.buffer)
		return mem.BufferSlice{mem.SliceBuffer(data)}, nil
	}
	w.close()
	if w.err != nil {
		w.full.Free()
		return nil, w.err
	}
	slices.Reverse(w.full)
	return w.full, nil
}

// open starts a new buffer of the given size.
func (w *writer) open(size int) {
	w.buffer = w.pool.Get(size)
	w.free = *w.buffer
}

// close appends the current buffer to full.
func (w *writer) close() {
	size, whole := w.size(), mem.NewBuffer(w.buffer, w.pool)
	w.full, w.fullBytes = append(w.full, whole.Slice(len(w.free), whole.Len())), size
	whole.Free()
}

// size returns the number of bytes written.
func (w *writer) size() int { return w.fullBytes + len(*w.buffer) - len(w.free) }

func (w *writer) frame(frame any) {
	switch frame := frame.(type) {
	case *pb.SessionRequest:
		w.unknown(frame)
		w.number(frameAcceptsParked, protowire.EncodeBool(frame.GetAcceptsParked()))
		requests := frame.GetRequests()
		for i := len(requests) - 1; i >= 0; i-- {
			end := w.size()
			w.request(requests[i])
			w.header(frameItems, end)
		}
		w.bytes(frameCluster, frame.GetCluster())
		w.number(frameVersion, uint64(frame.GetVersion()))
	case *pb.SessionResponse:
		w.unknown(frame)
		w.number(frameRequestsMax, uint64(frame.GetRequestsMax()))
		w.number(frameShardFormat, uint64(frame.GetShardFormat()))
		w.number(frameReceived, frame.GetFramesReceived())
		w.number(frameWatchesMax, uint64(frame.GetWatchesMax()))
		responses := frame.GetResponses()
		for i := len(responses) - 1; i >= 0; i-- {
			end := w.size()
			w.response(responses[i])
			w.header(frameItems, end)
		}
		w.bytes(frameCluster, frame.GetCluster())
		w.number(frameVersion, uint64(frame.GetVersion()))
	}
}

func (w *writer) request(request *pb.Request) {
	if hasUnknown(request) {
		w.generated(request)
		return
	}
	end := w.size()
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		read := body.Read
		w.unknown(read)
		w.values(readCompared, read.GetCompared())
		w.number(readAsSnapshot, protowire.EncodeBool(read.GetSnapshot()))
		w.bytes(readReadOnly, read.GetReadOnly())
		w.bytes(readExpectedWrites, read.GetExpectedWrites())
		w.number(readWriteIntent, protowire.EncodeBool(read.GetWriteIntent()))
		w.number(readClaim, read.GetClaim())
		w.values(readOIDs, read.GetOids())
		w.number(readMode, uint64(read.GetMode()))
		w.header(requestRead, end)
	case *pb.Request_Snapshot:
		w.snapshot(body.Snapshot)
		w.header(requestSnapshot, end)
	case *pb.Request_Scan:
		w.scan(body.Scan)
	case *pb.Request_PrepareTxn:
		w.prepare(body.PrepareTxn)
		w.header(requestPrepareTxn, end)
	case *pb.Request_PrepareNow:
		w.prepare(body.PrepareNow)
		w.header(requestPrepareNow, end)
	case *pb.Request_CommitOnePhase:
		w.onePhase(body.CommitOnePhase)
		w.header(requestCommitOnePhase, end)
	case *pb.Request_CommitNow:
		w.onePhase(body.CommitNow)
		w.header(requestCommitNow, end)
	case *pb.Request_CommitTxn:
		w.unknown(body.CommitTxn)
		w.number(commitDeferrable, protowire.EncodeBool(body.CommitTxn.GetDeferrable()))
		w.attempt(commitAttempt, body.CommitTxn.GetAttempt())
		w.header(requestCommitTxn, end)
	case *pb.Request_EndTxn:
		w.unknown(body.EndTxn)
		w.number(endDeferrable, protowire.EncodeBool(body.EndTxn.GetDeferrable()))
		ids := body.EndTxn.GetIds()
		for i := len(ids) - 1; i >= 0; i-- {
			w.id(endIDs, ids[i])
		}
		w.header(requestEndTxn, end)
	case *pb.Request_Timestamps:
		w.unknown(body.Timestamps)
		w.number(timestampsCount, uint64(body.Timestamps.GetCount()))
		w.header(requestTimestamps, end)
	default:
		w.generated(request)
		return
	}
	w.number(requestHoldUntil, request.GetHoldUntil())
	w.number(requestRunFlags, uint64(request.GetRunFlags()))
	w.number(requestRefusedCalls, uint64(request.GetRefusedCalls()))
	w.number(requestQueueMillis, uint64(request.GetQueueMillis()))
	w.number(requestReserveAll, protowire.EncodeBool(request.GetReserveAll()))
	w.number(requestLeaseMillis, uint64(request.GetLeaseMillis()))
	w.number(requestPriority, request.GetPriority())
	w.number(requestRemainingMillis, uint64(request.GetRemainingMillis()))
	w.number(requestGroup, uint64(request.GetGroup()))
	w.number(requestID, request.GetId())
}

func (w *writer) snapshot(snapshot *pb.SnapshotRequest) {
	w.unknown(snapshot)
	w.number(snapshotCurrent, protowire.EncodeBool(snapshot.GetCurrent()))
	w.number(snapshotEstimated, protowire.EncodeBool(snapshot.GetEstimated()))
	w.number(snapshotAnywhere, protowire.EncodeBool(snapshot.GetAnywhere()))
	w.values(snapshotOIDs, snapshot.GetOids())
	w.number(snapshotTimestamp, snapshot.GetTimestamp())
}

func (w *writer) prepare(prepare *pb.PrepareTxnRequest) {
	w.unknown(prepare)
	w.number(prepareDeletes, protowire.EncodeBool(prepare.GetDeletes()))
	w.number(prepareTransitMillis, uint64(prepare.GetTransitMillis()))
	w.number(prepareNoDependencies, protowire.EncodeBool(prepare.GetNoDependencies()))
	w.number(preparePrefetched, protowire.EncodeBool(prepare.GetPrefetched()))
	w.number(prepareClaim, prepare.GetClaim())
	w.number(preparePatienceMillis, uint64(prepare.GetPatienceMillis()))
	w.number(prepareWholeBytes, prepare.GetWholeBytes())
	w.transaction(prepareTransaction, prepare.GetTransaction())
}

func (w *writer) onePhase(commit *pb.CommitOnePhaseRequest) {
	w.unknown(commit)
	w.number(onePhaseUnlogged, protowire.EncodeBool(commit.GetUnlogged()))
	w.number(onePhasePrefetched, protowire.EncodeBool(commit.GetPrefetched()))
	w.number(onePhaseClaim, commit.GetClaim())
	w.transaction(onePhaseTransaction, commit.GetTransaction())
}

func (w *writer) response(response *pb.Response) {
	if hasUnknown(response) || response.GetLag() != nil {
		w.generated(response)
		return
	}
	switch body := response.GetBody().(type) {
	case *pb.Response_Read:
		w.read(responseRead, body.Read)
	case *pb.Response_Snapshot:
		end := w.size()
		w.unknown(body.Snapshot)
		w.number(snapshotReadAt, body.Snapshot.GetTimestamp())
		w.readValues(resultValues, body.Snapshot.GetValues())
		w.header(responseSnapshot, end)
	case *pb.Response_Scan:
		w.page(body.Scan)
	case *pb.Response_Verdict:
		w.verdict(responseVerdict, body.Verdict)
	case *pb.Response_EndTxn:
		end := w.size()
		w.unknown(body.EndTxn)
		w.header(responseEndTxn, end)
	case *pb.Response_Timestamps:
		end := w.size()
		w.unknown(body.Timestamps)
		w.number(issuedCount, uint64(body.Timestamps.GetCount()))
		w.number(issuedFirst, body.Timestamps.GetFirst())
		w.header(responseTimestamps, end)
	default:
		w.generated(response)
		return
	}
	w.number(responseAwaited, protowire.EncodeBool(response.GetAwaitedDecision()))
	w.bytes(responseHotKey, response.GetHotKey())
	w.number(responseQueued, uint64(response.GetQueuedMicros()))
	w.number(responseBlocked, protowire.EncodeBool(response.GetBlocked()))
	w.number(responseReserved, protowire.EncodeBool(response.GetReserved()))
	if response.GetNewest() != nil {
		w.read(responseNewest, response.GetNewest())
	}
	w.number(responseID, response.GetId())
}

func (w *writer) read(field protowire.Number, read *pb.ReadResponse) {
	end := w.size()
	w.unknown(read)
	if read.GetSpanLine() != 0 {
		w.fixed64(resultSpanLine, read.GetSpanLine())
	}
	w.number(resultSpanEnd, read.GetSpanEnd())
	w.number(resultSpanUntil, read.GetSpanUntil())
	w.number(resultSpanFrom, read.GetSpanFrom())
	w.readValues(resultCompared, read.GetCompared())
	w.number(resultSnapshot, read.GetSnapshot())
	w.number(resultTimestamp, read.GetTimestamp())
	w.number(resultAt, read.GetAt())
	w.readValues(resultValues, read.GetValues())
	w.header(field, end)
}

// readValues writes the values of a ReadResponse, SnapshotResponse or ScanResponse.
func (w *writer) readValues(field protowire.Number, values []*pb.Value) {
	for i := len(values) - 1; i >= 0; i-- {
		value, end := values[i], w.size()
		w.unknown(value)
		w.number(valueExpires, value.GetExpires())
		if value != nil && value.Print != nil {
			w.fixed64(valuePrint, value.GetPrint())
		}
		w.number(valueVersion, value.GetVersion())
		w.bytes(valueValue, value.GetValue())
		w.number(valuePresent, protowire.EncodeBool(value.GetPresent()))
		w.header(field, end)
	}
}

func (w *writer) verdict(field protowire.Number, verdict *pb.Verdict) {
	end := w.size()
	w.unknown(verdict)
	w.number(verdictAttempt, uint64(verdict.GetAttempt()))
	if shards := verdict.GetParticipants(); len(shards) > 0 {
		end := w.size()
		for i := len(shards) - 1; i >= 0; i-- {
			w.varint(uint64(shards[i]))
		}
		w.header(verdictParticipants, end)
	}
	w.number(verdictTimestamp, verdict.GetTimestamp())
	w.number(verdictOp, verdict.GetOp())
	w.number(verdictView, verdict.GetView())
	w.number(verdictShard, uint64(verdict.GetShard()))
	w.attempt(verdictOther, verdict.GetOther())
	w.values(verdictOIDs, verdict.GetOids())
	w.number(verdictReason, uint64(verdict.GetReason()))
	w.number(verdictStatus, uint64(verdict.GetStatus()))
	w.header(field, end)
}

func (w *writer) attempt(field protowire.Number, attempt *pb.Attempt) {
	if attempt == nil {
		return
	}
	end := w.size()
	w.unknown(attempt)
	w.number(attemptTimestamp, attempt.GetTimestamp())
	w.number(attemptNumber, uint64(attempt.GetNumber()))
	if id := attempt.GetId(); id != nil {
		w.id(attemptID, id)
	}
	w.header(field, end)
}

func (w *writer) id(field protowire.Number, id *pb.TxnID) {
	end := w.size()
	w.unknown(id)
	w.number(idHome, uint64(id.GetHome()))
	w.number(idSequence, id.GetSequence())
	w.bytes(idClerk, id.GetClerk())
	w.header(field, end)
}

// transaction copies a transaction that is already encoded.
func (w *writer) transaction(field protowire.Number, transaction *pb.Transaction) {
	if transaction == nil {
		return
	}
	end := w.size()
	if encoded := unwrapEncoded(transaction); encoded != nil {
		w.raw(encoded)
	} else {
		w.generated(transaction)
	}
	w.header(field, end)
}

// generated writes a message with the generated code.
func (w *writer) generated(message proto.Message) {
	data, err := proto.Marshal(message)
	if err != nil && w.err == nil {
		w.err = err
	}
	w.raw(data)
}

func hasUnknown(message proto.Message) bool { return len(message.ProtoReflect().GetUnknown()) > 0 }

// unknown writes the fields that this version does not know. They come last in each message.
func (w *writer) unknown(message proto.Message) { w.raw(message.ProtoReflect().GetUnknown()) }

func (w *writer) raw(data []byte) {
	for len(data) > len(w.free) {
		rest := len(data) - len(w.free)
		copy(w.free, data[rest:])
		w.free, data = nil, data[:rest]
		w.close()
		w.open(nextBytes)
	}
	start := len(w.free) - len(data)
	copy(w.free[start:], data)
	w.free = w.free[:start]
}

func (w *writer) varint(value uint64) {
	if len(w.free) < binary.MaxVarintLen64 {
		w.close()
		w.open(nextBytes)
	}
	start := len(w.free) - 1
	if value < 0x80 { // fast path for one byte
		w.free[start] = byte(value)
	} else {
		start = len(w.free) - protowire.SizeVarint(value)
		binary.PutUvarint(w.free[start:], value)
	}
	w.free = w.free[:start]
}

// header writes the tag and length of a field. end is the value of size before its content was written.
func (w *writer) header(field protowire.Number, end int) {
	w.varint(uint64(w.size() - end))
	w.varint(protowire.EncodeTag(field, protowire.BytesType))
}

// number writes a varint field. Like bytes, it omits a zero value, as proto3 does.
func (w *writer) number(field protowire.Number, value uint64) {
	if value != 0 {
		w.varint(value)
		w.varint(protowire.EncodeTag(field, protowire.VarintType))
	}
}

// fixed64 writes a fixed64 field, even if it is zero.
func (w *writer) fixed64(field protowire.Number, value uint64) {
	w.raw(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), value))
	w.varint(protowire.EncodeTag(field, protowire.Fixed64Type))
}

func (w *writer) bytes(field protowire.Number, value []byte) {
	if len(value) > 0 {
		end := w.size()
		w.raw(value)
		w.header(field, end)
	}
}

// values writes a repeated bytes field, including empty elements.
func (w *writer) values(field protowire.Number, values [][]byte) {
	for i := len(values) - 1; i >= 0; i-- {
		end := w.size()
		w.raw(values[i])
		w.header(field, end)
	}
}
