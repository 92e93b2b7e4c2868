package wire

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/wire/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// This file decodes the frames of streams, and the common requests and responses in them, without the generated code.

// The field numbers of SessionRequest and SessionResponse.
const (
	frameVersion     protowire.Number = 1
	frameCluster     protowire.Number = 2
	frameItems       protowire.Number = 3
	frameWatchesMax  protowire.Number = 4
	frameReceived    protowire.Number = 5
	frameShardFormat protowire.Number = 6
	frameRequestsMax protowire.Number = 7

	frameAcceptsParked protowire.Number = 4 // of SessionRequest
)

// The field numbers of Request and of its common bodies.
const (
	requestID              protowire.Number = 1
	requestGroup           protowire.Number = 2
	requestRemainingMillis protowire.Number = 3
	requestPriority        protowire.Number = 4
	requestLeaseMillis     protowire.Number = 5
	requestReserveAll      protowire.Number = 6
	requestQueueMillis     protowire.Number = 7
	requestRefusedCalls    protowire.Number = 8
	requestRunFlags        protowire.Number = 9
	requestHoldUntil       protowire.Number = 24
	requestRead            protowire.Number = 10
	requestSnapshot        protowire.Number = 11
	requestPrepareTxn      protowire.Number = 12
	requestCommitOnePhase  protowire.Number = 13
	requestCommitNow       protowire.Number = 20
	requestPrepareNow      protowire.Number = 21
	requestCommitTxn       protowire.Number = 14
	requestEndTxn          protowire.Number = 17
	requestScan            protowire.Number = 18
	requestTimestamps      protowire.Number = 30

	readMode              protowire.Number = 1
	readOIDs              protowire.Number = 2
	readClaim             protowire.Number = 3
	readWriteIntent       protowire.Number = 4
	readExpectedWrites    protowire.Number = 5
	readReadOnly          protowire.Number = 6
	readAsSnapshot        protowire.Number = 7
	readCompared          protowire.Number = 8
	snapshotTimestamp     protowire.Number = 1
	snapshotOIDs          protowire.Number = 2
	snapshotAnywhere      protowire.Number = 3
	snapshotEstimated     protowire.Number = 4
	snapshotCurrent       protowire.Number = 5
	prepareTransaction    protowire.Number = 1
	prepareWholeBytes     protowire.Number = 2
	preparePatienceMillis protowire.Number = 3
	prepareClaim          protowire.Number = 4
	preparePrefetched     protowire.Number = 5
	prepareNoDependencies protowire.Number = 6
	prepareTransitMillis  protowire.Number = 7
	prepareDeletes        protowire.Number = 15
	onePhaseTransaction   protowire.Number = 1
	onePhaseClaim         protowire.Number = 2
	onePhasePrefetched    protowire.Number = 3
	onePhaseUnlogged      protowire.Number = 4
	commitAttempt         protowire.Number = 1
	commitDeferrable      protowire.Number = 2
	endIDs                protowire.Number = 1
	endDeferrable         protowire.Number = 2
	timestampsCount       protowire.Number = 1
)

// The field numbers of Response and of its common bodies.
const (
	responseID         protowire.Number = 1
	responseNewest     protowire.Number = 3
	responseReserved   protowire.Number = 4
	responseBlocked    protowire.Number = 5
	responseQueued     protowire.Number = 6
	responseHotKey     protowire.Number = 7
	responseAwaited    protowire.Number = 8
	responseRead       protowire.Number = 10
	responseSnapshot   protowire.Number = 11
	responseVerdict    protowire.Number = 12
	responseEndTxn     protowire.Number = 17
	responseScan       protowire.Number = 18
	responseTimestamps protowire.Number = 30

	resultValues    protowire.Number = 1
	resultAt        protowire.Number = 2
	resultTimestamp protowire.Number = 3
	resultSnapshot  protowire.Number = 4
	resultCompared  protowire.Number = 5
	resultSpanFrom  protowire.Number = 6
	resultSpanUntil protowire.Number = 7
	resultSpanEnd   protowire.Number = 8
	resultSpanLine  protowire.Number = 9
	snapshotReadAt  protowire.Number = 2
	valuePresent    protowire.Number = 1
	valueValue      protowire.Number = 2
	valueVersion    protowire.Number = 3
	valuePrint      protowire.Number = 4
	valueExpires    protowire.Number = 5

	verdictStatus       protowire.Number = 1
	verdictReason       protowire.Number = 2
	verdictOIDs         protowire.Number = 3
	verdictOther        protowire.Number = 4
	verdictShard        protowire.Number = 5
	verdictView         protowire.Number = 6
	verdictOp           protowire.Number = 7
	verdictTimestamp    protowire.Number = 8
	verdictParticipants protowire.Number = 9
	verdictAttempt      protowire.Number = 10

	issuedFirst protowire.Number = 1
	issuedCount protowire.Number = 2
)

// Unmarshal is proto.Unmarshal for an empty *pb.SessionRequest or *pb.SessionResponse. Transactions in it stay encoded
// until ParseTransaction parses them. The frame does not alias data.
func Unmarshal(data []byte, frame any) error {
	fields := ReadFields(data)
	version, cluster := fields.Number32(frameVersion), bytes.Clone(fields.Bytes(frameCluster))
	var err error
	switch frame := frame.(type) {
	case *pb.SessionRequest:
		frame.Version, frame.Cluster = version, cluster
		frame.Requests, err = readItems(&fields, readRequest)
		frame.AcceptsParked = fields.boolean(frameAcceptsParked)
	case *pb.SessionResponse:
		frame.Version, frame.Cluster = version, cluster
		frame.Responses, err = readItems(&fields, readResponse)
		frame.WatchesMax = fields.Number32(frameWatchesMax)
		frame.FramesReceived = fields.Number(frameReceived)
		frame.ShardFormat = fields.Number32(frameShardFormat)
		frame.RequestsMax = fields.Number32(frameRequestsMax)
	}
	if err != nil || fields.Complete() {
		return err
	}
	return proto.Unmarshal(data, frame.(proto.Message))
}

// readItems reads the requests or responses of a frame.
func readItems[T any, Item interface {
	*T
	proto.Message
}](fields *Fields, read func([]byte, Item) bool,
) ([]Item, error) {
	all := make([]T, fields.count(frameItems)) // one allocation for all
	items := make([]Item, len(all))
	for i := range items {
		items[i] = &all[i]
		if data := fields.Bytes(frameItems); !read(data, items[i]) {
			if err := proto.Unmarshal(data, items[i]); err != nil {
				return nil, err
			}
		}
	}
	return items, nil
}

// allocPair allocates two values with one allocation, such as a oneof wrapper and its message.
func allocPair[Field, Message any]() (*Field, *Message) {
	both := &struct {
		field   Field
		message Message
	}{}
	return &both.field, &both.message
}

// readRequest decodes a canonical request of a common type into an empty message. It returns false for any other input.
func readRequest(data []byte, request *pb.Request) bool {
	fields := ReadFields(data)
	request.Id, request.Group = fields.Number(requestID), fields.Number32(requestGroup)
	request.RemainingMillis = fields.Number32(requestRemainingMillis)
	request.Priority, request.LeaseMillis, request.ReserveAll = fields.Number(requestPriority), fields.Number32(requestLeaseMillis), fields.boolean(requestReserveAll)
	request.QueueMillis, request.RefusedCalls = fields.Number32(requestQueueMillis), fields.Number32(requestRefusedCalls)
	request.RunFlags = fields.Number32(requestRunFlags)
	request.HoldUntil = fields.Number(requestHoldUntil)
	kind := fields.peek()
	body := ReadFields(bytes.Clone(fields.Bytes(kind)))
	switch kind {
	case requestRead:
		field, read := allocPair[pb.Request_Read, pb.ReadRequest]()
		read.Mode, read.Oids = pb.ReadMode(body.Number32(readMode)), body.each(readOIDs)
		read.Claim, read.WriteIntent = body.Number(readClaim), body.boolean(readWriteIntent)
		read.ExpectedWrites, read.ReadOnly = body.Bytes(readExpectedWrites), body.Bytes(readReadOnly)
		read.Snapshot = body.boolean(readAsSnapshot)
		read.Compared = body.each(readCompared)
		field.Read, request.Body = read, field
	case requestSnapshot:
		request.Body = readSnapshot(&body)
	case requestScan:
		request.Body = readScan(&body)
	case requestPrepareTxn:
		field, prepare := allocPair[pb.Request_PrepareTxn, pb.PrepareTxnRequest]()
		readPrepare(&body, prepare)
		field.PrepareTxn, request.Body = prepare, field
	case requestPrepareNow:
		field, prepare := allocPair[pb.Request_PrepareNow, pb.PrepareTxnRequest]()
		readPrepare(&body, prepare)
		field.PrepareNow, request.Body = prepare, field
	case requestCommitOnePhase:
		field, commit := allocPair[pb.Request_CommitOnePhase, pb.CommitOnePhaseRequest]()
		readOnePhase(&body, commit)
		field.CommitOnePhase, request.Body = commit, field
	case requestCommitNow:
		field, commit := allocPair[pb.Request_CommitNow, pb.CommitOnePhaseRequest]()
		readOnePhase(&body, commit)
		field.CommitNow, request.Body = commit, field
	case requestCommitTxn:
		field, commit := allocPair[pb.Request_CommitTxn, pb.CommitTxnRequest]()
		commit.Attempt = readAttemptMessage(&body, commitAttempt)
		commit.Deferrable = body.Number(commitDeferrable) != 0
		field.CommitTxn, request.Body = commit, field
	case requestEndTxn:
		field, end := allocPair[pb.Request_EndTxn, pb.EndTxnRequest]()
		end.Ids = readIDMessages(&body)
		end.Deferrable = body.Number(endDeferrable) != 0
		field.EndTxn, request.Body = end, field
	case requestTimestamps:
		field, timestamps := allocPair[pb.Request_Timestamps, pb.TimestampsRequest]()
		timestamps.Count = body.Number32(timestampsCount)
		field.Timestamps, request.Body = timestamps, field
	default:
		return false
	}
	return fields.Complete() && body.Complete()
}

func readSnapshot(body *Fields) *pb.Request_Snapshot {
	field, snapshot := allocPair[pb.Request_Snapshot, pb.SnapshotRequest]()
	*snapshot = pb.SnapshotRequest{
		Timestamp: body.Number(snapshotTimestamp), Oids: body.each(snapshotOIDs),
		Anywhere: body.boolean(snapshotAnywhere), Estimated: body.boolean(snapshotEstimated),
		Current: body.boolean(snapshotCurrent),
	}
	field.Snapshot = snapshot
	return field
}

func readPrepare(body *Fields, prepare *pb.PrepareTxnRequest) {
	*prepare = pb.PrepareTxnRequest{
		Transaction: wrapEncoded(body.Bytes(prepareTransaction)), WholeBytes: body.Number(prepareWholeBytes),
		PatienceMillis: body.Number32(preparePatienceMillis), Claim: body.Number(prepareClaim), Prefetched: body.boolean(preparePrefetched),
		NoDependencies: body.boolean(prepareNoDependencies), TransitMillis: body.Number32(prepareTransitMillis),
		Deletes: body.boolean(prepareDeletes),
	}
}

func readOnePhase(body *Fields, commit *pb.CommitOnePhaseRequest) {
	*commit = pb.CommitOnePhaseRequest{
		Transaction: wrapEncoded(body.Bytes(onePhaseTransaction)), Claim: body.Number(onePhaseClaim), Prefetched: body.boolean(onePhasePrefetched),
		Unlogged: body.boolean(onePhaseUnlogged),
	}
}

// readIDMessages decodes the ids of an EndTxnRequest. They alias the input.
func readIDMessages(fields *Fields) []*pb.TxnID {
	all := make([]pb.TxnID, fields.count(endIDs)) // one allocation for all
	ids := make([]*pb.TxnID, len(all))
	for i := range all {
		id := ReadFields(fields.Bytes(endIDs))
		all[i].Clerk, all[i].Sequence, all[i].Home = id.Bytes(idClerk), id.Number(idSequence), id.Number32(idHome)
		ids[i] = &all[i]
		if !id.Complete() {
			fields.nonCanonical = true
		}
	}
	return ids
}

// readAttemptMessage decodes an Attempt field, or returns nil if it is absent. The result aliases the input.
func readAttemptMessage(fields *Fields, field protowire.Number) *pb.Attempt {
	data := fields.Bytes(field)
	if data == nil {
		return nil
	}
	attempt := ReadFields(data)
	id := ReadFields(attempt.Bytes(attemptID))
	message, transaction := allocPair[pb.Attempt, pb.TxnID]()
	*transaction = pb.TxnID{Clerk: id.Bytes(idClerk), Sequence: id.Number(idSequence), Home: id.Number32(idHome)}
	*message = pb.Attempt{Id: transaction, Number: attempt.Number32(attemptNumber), Timestamp: attempt.Number(attemptTimestamp)}
	if !id.Complete() || !attempt.Complete() || len(transaction.GetClerk()) == 0 { // the id may be absent
		fields.nonCanonical = true
	}
	return message
}

// endTxnResponse is the encoding of the field responseEndTxn, whose message is always empty.
const endTxnResponse = "\x8a\x01\x00"

// readResponse decodes a canonical response of a common type into an empty message. It returns false for any other
// input.
func readResponse(data []byte, response *pb.Response) bool {
	fields := ReadFields(data)
	response.Id = fields.Number(responseID)
	if fields.peek() == responseNewest {
		response.Newest = &pb.ReadResponse{}
		if !readReadResponse(fields.Bytes(responseNewest), response.GetNewest()) {
			return false
		}
	}
	response.Reserved, response.Blocked = fields.boolean(responseReserved), fields.boolean(responseBlocked)
	response.QueuedMicros = fields.Number32(responseQueued)
	response.HotKey, response.AwaitedDecision = bytes.Clone(fields.Bytes(responseHotKey)), fields.boolean(responseAwaited)
	if string(fields.rest) == endTxnResponse {
		field, end := allocPair[pb.Response_EndTxn, pb.EndTxnResponse]()
		field.EndTxn, response.Body = end, field
		return true
	}
	kind := fields.peek()
	data = fields.Bytes(kind)
	switch kind {
	case responseRead:
		m := &struct { // one allocation
			field  pb.Response_Read
			read   pb.ReadResponse
			values [2]*pb.Value
		}{}
		response.Body, m.field.Read, m.read.Values = &m.field, &m.read, m.values[:0]
		return readReadResponse(data, &m.read) && fields.Complete()
	case responseSnapshot:
		field, snapshot := allocPair[pb.Response_Snapshot, pb.SnapshotResponse]()
		body := ReadFields(data)
		snapshot.Values = readValues(&body, resultValues, nil)
		snapshot.Timestamp = body.Number(snapshotReadAt)
		field.Snapshot = snapshot
		response.Body = field
		return body.Complete() && fields.Complete()
	case responseScan:
		body := ReadFields(data)
		response.Body = readPage(&body)
		return body.Complete() && fields.Complete()
	case responseVerdict:
		field, verdict := allocPair[pb.Response_Verdict, pb.Verdict]()
		field.Verdict, response.Body = verdict, field
		return readVerdict(data, verdict) && fields.Complete()
	case responseTimestamps:
		field, issued := allocPair[pb.Response_Timestamps, pb.TimestampsResponse]()
		field.Timestamps, response.Body = issued, field
		body := ReadFields(data)
		issued.First, issued.Count = body.Number(issuedFirst), body.Number32(issuedCount)
		return body.Complete() && fields.Complete()
	default:
		return false
	}
}

func readReadResponse(data []byte, result *pb.ReadResponse) bool {
	body := ReadFields(data)
	result.Values = readValues(&body, resultValues, result.GetValues())
	result.At, result.Timestamp = body.Number(resultAt), body.Number(resultTimestamp)
	result.Snapshot = body.Number(resultSnapshot)
	result.Compared = readValues(&body, resultCompared, nil)
	result.SpanFrom = body.Number(resultSpanFrom)
	result.SpanUntil = body.Number(resultSpanUntil)
	result.SpanEnd = body.Number(resultSpanEnd)
	result.SpanLine, _ = body.fixed64(resultSpanLine)
	return body.Complete()
}

// readValues decodes a repeated Value into an empty slice. Each value is copied, because the application may retain it.
func readValues(body *Fields, field protowire.Number, values []*pb.Value) []*pb.Value {
	type valueWithFingerprint struct { // one allocation for all
		pb.Value
		print uint64
	}
	all := make([]valueWithFingerprint, body.count(field))
	values = slices.Grow(values, len(all))
	for i := range all {
		value := ReadFields(body.Bytes(field))
		into := &all[i].Value
		into.Present = value.boolean(valuePresent)
		into.Value = bytes.Clone(value.Bytes(valueValue))
		into.Version = value.Number(valueVersion)
		var present bool
		if all[i].print, present = value.fixed64(valuePrint); present {
			into.Print = &all[i].print
		}
		into.Expires = value.Number(valueExpires)
		body.nonCanonical = body.nonCanonical || !value.Complete()
		values = append(values, into)
	}
	return values
}

func readVerdict(data []byte, verdict *pb.Verdict) bool {
	body := ReadFields(data)
	verdict.Status, verdict.Reason = pb.Status(body.Number32(verdictStatus)), pb.Reason(body.Number32(verdictReason))
	if kind := body.peek(); kind == verdictOIDs || kind == verdictOther { // in a refusal
		body.rest = bytes.Clone(body.rest)
		verdict.Oids, verdict.Other = body.each(verdictOIDs), readAttemptMessage(&body, verdictOther)
	}
	verdict.Shard, verdict.View, verdict.Op = body.Number32(verdictShard), body.Number(verdictView), body.Number(verdictOp)
	verdict.Timestamp, verdict.Attempt = body.Number(verdictTimestamp), body.Number32(verdictAttempt)
	return body.Complete()
}

// RequestBytes returns a close upper bound on the encoded size of a request. It avoids reflection for the common
// requests.
func RequestBytes(request *pb.Request) int {
	const fields = 128 // the request, its body, and all numbers in them
	var encoded []byte
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		bitmaps := len(body.Read.GetExpectedWrites()) + len(body.Read.GetReadOnly())
		compared := keyBytes(readCompared, body.Read.GetCompared())
		return fields + bitmaps + compared + keyBytes(readOIDs, body.Read.GetOids())
	case *pb.Request_Snapshot:
		return fields + keyBytes(snapshotOIDs, body.Snapshot.GetOids())
	case *pb.Request_Scan:
		return fields + len(body.Scan.GetFrom()) + len(body.Scan.GetTo())
	case *pb.Request_PrepareTxn:
		encoded = unwrapEncoded(body.PrepareTxn.GetTransaction())
	case *pb.Request_PrepareNow:
		encoded = unwrapEncoded(body.PrepareNow.GetTransaction())
	case *pb.Request_CommitOnePhase:
		encoded = unwrapEncoded(body.CommitOnePhase.GetTransaction())
	case *pb.Request_CommitNow:
		encoded = unwrapEncoded(body.CommitNow.GetTransaction())
	case *pb.Request_CommitTxn, *pb.Request_Timestamps, *pb.Request_Bound:
		return fields
	}
	if encoded == nil {
		return fields + proto.Size(request)
	}
	return fields + len(encoded)
}

func keyBytes(field protowire.Number, oids [][]byte) (size int) {
	for _, oid := range oids {
		size += protofield.SizeMessage(field, len(oid))
	}
	return size
}
