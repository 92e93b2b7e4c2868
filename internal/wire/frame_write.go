package wire

import (
	"encoding/binary"
	"slices"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The code in this file writes the frames of sessions, and the frequent requests and responses in them, field by field.
// Everything else is left to the generated code. The bytes are those of proto.Marshal, with which tests compare them.

const (
	// firstBytes and nextBytes are the sizes of a writer's buffers. Most frames fit into the first one.
	firstBytes = 4 << 10
	nextBytes  = 16 << 10
)

// writer writes fields from the last one to the first, so that the size of a message is known when its head is written.
type writer struct {
	pool   mem.BufferPool
	buffer *[]byte
	// free is the part of the buffer that is not filled yet, from its beginning.
	free []byte
	// full are the buffers that were filled before, and fullBytes is the size of their content.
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
		// A client that does not read its answers must not keep a whole buffer for each small one.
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

// open begins a buffer with room for so many bytes.
func (w *writer) open(size int) {
	w.buffer = w.pool.Get(size)
	w.free = *w.buffer
}

// close adds the buffer to the full ones.
func (w *writer) close() {
	size, whole := w.size(), mem.NewBuffer(w.buffer, w.pool)
	w.full, w.fullBytes = append(w.full, whole.Slice(len(w.free), whole.Len())), size
	whole.Free()
}

// size returns how much is written.
func (w *writer) size() int { return w.fullBytes + len(*w.buffer) - len(w.free) }

func (w *writer) frame(frame any) {
	switch frame := frame.(type) {
	case *pb.SessionRequest:
		w.unknown(frame)
		requests := frame.GetRequests()
		for i := len(requests) - 1; i >= 0; i-- {
			end := w.size()
			w.request(requests[i])
			w.head(frameItems, end)
		}
		w.bytes(frameCluster, frame.GetCluster())
		w.number(frameVersion, uint64(frame.GetVersion()))
	case *pb.SessionResponse:
		w.unknown(frame)
		w.number(frameWatchesMax, uint64(frame.GetWatchesMax()))
		responses := frame.GetResponses()
		for i := len(responses) - 1; i >= 0; i-- {
			end := w.size()
			w.response(responses[i])
			w.head(frameItems, end)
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
		w.number(readClaim, read.GetClaim())
		w.values(readOIDs, read.GetOids())
		w.number(readMode, uint64(read.GetMode()))
		w.head(requestRead, end)
	case *pb.Request_Snapshot:
		w.unknown(body.Snapshot)
		w.number(snapshotEstimated, protowire.EncodeBool(body.Snapshot.GetEstimated()))
		w.number(snapshotAnywhere, protowire.EncodeBool(body.Snapshot.GetAnywhere()))
		w.values(snapshotOIDs, body.Snapshot.GetOids())
		w.number(snapshotTimestamp, body.Snapshot.GetTimestamp())
		w.head(requestSnapshot, end)
	case *pb.Request_PrepareTxn:
		w.prepare(body.PrepareTxn)
		w.head(requestPrepareTxn, end)
	case *pb.Request_PrepareNow:
		w.prepare(body.PrepareNow)
		w.head(requestPrepareNow, end)
	case *pb.Request_CommitOnePhase:
		w.onePhase(body.CommitOnePhase)
		w.head(requestCommitOnePhase, end)
	case *pb.Request_CommitNow:
		w.onePhase(body.CommitNow)
		w.head(requestCommitNow, end)
	case *pb.Request_CommitTxn:
		w.unknown(body.CommitTxn)
		w.attempt(commitAttempt, body.CommitTxn.GetAttempt())
		w.head(requestCommitTxn, end)
	case *pb.Request_EndTxn:
		w.unknown(body.EndTxn)
		ids := body.EndTxn.GetIds()
		for i := len(ids) - 1; i >= 0; i-- {
			w.id(endIDs, ids[i])
		}
		w.head(requestEndTxn, end)
	case *pb.Request_Timestamps:
		w.unknown(body.Timestamps)
		w.number(timestampsCount, uint64(body.Timestamps.GetCount()))
		w.head(requestTimestamps, end)
	default:
		w.generated(request)
		return
	}
	w.number(requestRemainingMillis, uint64(request.GetRemainingMillis()))
	w.number(requestGroup, uint64(request.GetGroup()))
	w.number(requestID, request.GetId())
}

func (w *writer) prepare(prepare *pb.PrepareTxnRequest) {
	w.unknown(prepare)
	w.number(preparePrefetched, protowire.EncodeBool(prepare.GetPrefetched()))
	w.number(prepareClaim, prepare.GetClaim())
	w.number(preparePatienceMillis, uint64(prepare.GetPatienceMillis()))
	w.number(prepareWholeBytes, prepare.GetWholeBytes())
	w.transaction(prepareTransaction, prepare.GetTransaction())
}

func (w *writer) onePhase(commit *pb.CommitOnePhaseRequest) {
	w.unknown(commit)
	w.number(onePhasePrefetched, protowire.EncodeBool(commit.GetPrefetched()))
	w.number(onePhaseClaim, commit.GetClaim())
	w.transaction(onePhaseTransaction, commit.GetTransaction())
}

func (w *writer) response(response *pb.Response) {
	if hasUnknown(response) {
		w.generated(response)
		return
	}
	switch body := response.GetBody().(type) {
	case *pb.Response_Read:
		w.read(responseRead, body.Read)
	case *pb.Response_Snapshot:
		end := w.size()
		w.unknown(body.Snapshot)
		w.objects(body.Snapshot.GetValues())
		w.head(responseSnapshot, end)
	case *pb.Response_Verdict:
		w.verdict(responseVerdict, body.Verdict)
	case *pb.Response_EndTxn:
		end := w.size()
		w.unknown(body.EndTxn)
		w.head(responseEndTxn, end)
	case *pb.Response_Timestamps:
		end := w.size()
		w.unknown(body.Timestamps)
		w.number(issuedCount, uint64(body.Timestamps.GetCount()))
		w.number(issuedFirst, body.Timestamps.GetFirst())
		w.head(responseTimestamps, end)
	default:
		w.generated(response)
		return
	}
	if response.GetNewest() != nil {
		w.read(responseNewest, response.GetNewest())
	}
	w.number(responseID, response.GetId())
}

func (w *writer) read(field protowire.Number, read *pb.ReadResponse) {
	end := w.size()
	w.unknown(read)
	w.number(answerTimestamp, read.GetTimestamp())
	w.number(answerAt, read.GetAt())
	w.objects(read.GetValues())
	w.head(field, end)
}

// objects writes the values of a read, or those of a snapshot, which have the same number.
func (w *writer) objects(values []*pb.Value) {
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
		w.head(answerValues, end)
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
		w.head(verdictParticipants, end)
	}
	w.number(verdictTimestamp, verdict.GetTimestamp())
	w.number(verdictOp, verdict.GetOp())
	w.number(verdictView, verdict.GetView())
	w.number(verdictShard, uint64(verdict.GetShard()))
	w.attempt(verdictOther, verdict.GetOther())
	w.values(verdictOIDs, verdict.GetOids())
	w.number(verdictReason, uint64(verdict.GetReason()))
	w.number(verdictStatus, uint64(verdict.GetStatus()))
	w.head(field, end)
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
	w.head(field, end)
}

func (w *writer) id(field protowire.Number, id *pb.TxnID) {
	end := w.size()
	w.unknown(id)
	w.number(idHome, uint64(id.GetHome()))
	w.number(idSequence, id.GetSequence())
	w.bytes(idClerk, id.GetClerk())
	w.head(field, end)
}

// transaction copies a transaction that is already encoded.
func (w *writer) transaction(field protowire.Number, transaction *pb.Transaction) {
	if transaction == nil {
		return
	}
	end := w.size()
	if encoded := encodedIn(transaction); encoded != nil {
		w.raw(encoded)
	} else {
		w.generated(transaction)
	}
	w.head(field, end)
}

// generated leaves a message to the generated code.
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
	if value < 0x80 { // most are
		w.free[start] = byte(value)
	} else {
		start = len(w.free) - protowire.SizeVarint(value)
		binary.PutUvarint(w.free[start:], value)
	}
	w.free = w.free[:start]
}

// head writes the tag and the length of what was written since the size was end.
func (w *writer) head(field protowire.Number, end int) {
	w.varint(uint64(w.size() - end))
	w.varint(protowire.EncodeTag(field, protowire.BytesType))
}

// number and bytes omit what is zero or empty, as in proto3.
func (w *writer) number(field protowire.Number, value uint64) {
	if value != 0 {
		w.varint(value)
		w.varint(protowire.EncodeTag(field, protowire.VarintType))
	}
}

// fixed64 writes a number with 8 bytes, also 0.
func (w *writer) fixed64(field protowire.Number, value uint64) {
	w.raw(binary.LittleEndian.AppendUint64(make([]byte, 0, 8), value))
	w.varint(protowire.EncodeTag(field, protowire.Fixed64Type))
}

func (w *writer) bytes(field protowire.Number, value []byte) {
	if len(value) > 0 {
		end := w.size()
		w.raw(value)
		w.head(field, end)
	}
}

// values writes a repeated field, in which an empty value counts too.
func (w *writer) values(field protowire.Number, values [][]byte) {
	for i := len(values) - 1; i >= 0; i-- {
		end := w.size()
		w.raw(values[i])
		w.head(field, end)
	}
}
