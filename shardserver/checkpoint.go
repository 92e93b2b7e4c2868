package shardserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/parts/wire/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// A checkpoint is a stream of length-prefixed CheckpointRecords. The first is the header, and the last is an end record
// with the number of records before it. From log format 2 on, the header has decidedCheckpointVersion, so that older
// releases refuse the checkpoint.
const (
	checkpointVersion        = 1
	decidedCheckpointVersion = 2
)

// checkpointBufferBytes is the size of the read and write buffers.
const checkpointBufferBytes = 256 << 10

// errCheckpoint means that the data is not a checkpoint of this shard.
var errCheckpoint = errors.New("shardserver: malformed checkpoint")

func malformedCheckpoint(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", errCheckpoint, fmt.Sprintf(format, arguments...))
}

// snapshot is an immutable view of the state, which can be written as a checkpoint.
type snapshot struct {
	state   *history.Snapshot
	records int
}

// WriteTo writes the whole checkpoint as one stream.
func (s *snapshot) WriteTo(to io.Writer) (int64, error) { return writeRecords(to, s.state.Each) }

// Release frees the view of the data on disk. WriteTo and WriteFiles have returned any error of reading it.
func (s *snapshot) Release() { _ = s.state.Release() }

// Records returns the number of versions and decisions, by which package statehash limits its cost. For data on disk
// it is an estimate, so replicas may hash at different intervals. Each hash of the longer interval is still comparable.
func (s *snapshot) Records() int { return s.records }

// fileSnapshot is a snapshot of a log with history.FormatFiles. It implements replication.FileSnapshot.
type fileSnapshot struct {
	snapshot
	server *Server
	store  rowfiles.Store // nil unless the state spills
	// logPosition is logMeter.end at the time of the snapshot.
	logPosition int64
}

// WriteFiles writes the head, which is a stream of records like that of WriteTo, and the files that have changed.
func (s *fileSnapshot) WriteFiles(head io.Writer, files replication.FileWriter) error {
	disk, writing := &s.server.disk, make(chan struct{})
	defer close(writing)
	writer := fileWriter{files: files, store: s.store, written: &disk.space.written, shortage: s.server.loop.Shortage()}
	s.server.loop.Step(func() { disk.writing, writer.room = writing, disk.space.room })
	_, err := writeRecords(head, func(fn func(history.Record) error) error {
		return s.state.WriteFiles(writer, fn)
	})
	s.server.loop.Step(func() {
		disk.writing = nil
		disk.space.written.Store(0)
		if err == nil {
			disk.checkpointed(s.state)
			disk.log.checkpointed(s.logPosition, s.server.loop.Now())
			disk.log.stateBytes = s.server.state.Bytes()
			disk.space.checkpoints++
			writer.shortage.Ease()
		}
	})
	return err
}

// fileWriter adapts a replication.FileWriter to history.FileWriter.
type fileWriter struct {
	files replication.FileWriter
	store rowfiles.Store
	room  rows.Room
	// written counts the bytes of the new files.
	written  *atomic.Int64
	shortage *diskwatch.Shortage
}

func (w fileWriter) Room() rows.Room { return w.room }

func (w fileWriter) SaveRows() ([32]byte, error) { return w.store.Save(w.files) }

func (w fileWriter) Create(write func(io.Writer) error) ([32]byte, error) {
	return w.files.Create(func(to io.Writer) error { return write(countingWriter{to, w.written, w.shortage}) })
}

type countingWriter struct {
	to       io.Writer
	bytes    *atomic.Int64
	shortage *diskwatch.Shortage
}

func (w countingWriter) Write(data []byte) (int, error) {
	defer w.shortage.Ease()
	w.bytes.Add(int64(len(data)))
	return w.to.Write(data)
}

func (w fileWriter) Keep(ids ...[32]byte) bool {
	converted := make([]replication.FileID, len(ids))
	for i, id := range ids {
		converted[i] = id
	}
	return w.files.Keep(converted...)
}

// writeRecords writes the records that each produces, and the end record.
func writeRecords(to io.Writer, each func(func(history.Record) error) error) (int64, error) {
	w := recordWriter{to: to}
	err := each(func(record history.Record) error {
		if w.writeFast(record) {
			return w.flushIfFull()
		}
		message, err := checkpointRecord(record)
		if err != nil {
			return err
		}
		return w.write(message)
	})
	if err == nil {
		err = w.write(&pb.CheckpointRecord{Body: &pb.CheckpointRecord_End{End: &pb.CheckpointEnd{Records: w.records}}})
	}
	if err == nil {
		err = w.flush()
	}
	if err != nil {
		return w.bytes, fmt.Errorf("shardserver: write a checkpoint: %w", err)
	}
	return w.bytes, nil
}

// recordWriter buffers records. Its buffer grows on demand, so a small checkpoint needs little memory.
type recordWriter struct {
	to      io.Writer
	buffer  []byte
	records uint64
	bytes   int64 // written
}

func (w *recordWriter) write(record *pb.CheckpointRecord) (err error) {
	w.records++
	w.buffer = protowire.AppendVarint(w.buffer, uint64(proto.Size(record)))
	w.buffer, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(w.buffer, record)
	if err != nil {
		return err
	}
	return w.flushIfFull()
}

// writeFast writes a record with appendRecord, and reports whether that supports its type.
func (w *recordWriter) writeFast(record history.Record) (ok bool) {
	if w.buffer, ok = appendRecord(w.buffer, record); ok {
		w.records++
	}
	return ok
}

func (w *recordWriter) flushIfFull() error {
	if len(w.buffer) < checkpointBufferBytes {
		return nil
	}
	return w.flush()
}

func (w *recordWriter) flush() error {
	if len(w.buffer) == 0 {
		return nil
	}
	n, err := w.to.Write(w.buffer)
	w.bytes += int64(n)
	w.buffer = w.buffer[:0]
	return err
}

// readCheckpoint builds a state from the output of WriteTo or, if files is not nil, of WriteFiles. Every error that is
// not a reader's matches errCheckpoint.
func readCheckpoint(options history.Options, r io.Reader, files replication.FileReader) (state *history.State, err error) {
	source := &checkpointSource{reader: bufio.NewReaderSize(r, checkpointBufferBytes)}
	if files == nil {
		state, err = history.Restore(options, source.next)
	} else {
		state, err = history.RestoreFiles(options, source.next, func(id [32]byte) (io.ReadCloser, error) { return files.Open(id) })
	}
	switch {
	case errors.Is(err, history.ErrCheckpoint):
		return nil, fmt.Errorf("%w: %w", errCheckpoint, err)
	case err != nil:
		return nil, fmt.Errorf("shardserver: restore: %w", err)
	}
	if !source.ended {
		return nil, malformedCheckpoint("the end record was not reached")
	}
	return state, nil
}

// checkpointSource returns the records of a checkpoint one by one.
type checkpointSource struct {
	reader  *bufio.Reader
	records uint64
	ended   bool
}

// next returns io.EOF only after a valid end record.
func (c *checkpointSource) next() (history.Record, error) {
	if c.ended {
		return nil, io.EOF
	}
	var message pb.CheckpointRecord
	options := protodelim.UnmarshalOptions{MaxSize: txn.MessageBytesMax}
	switch err := options.UnmarshalFrom(c.reader, &message); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, malformedCheckpoint("truncated after %d records", c.records)
	case err != nil:
		return nil, fmt.Errorf("%w: record %d: %w", errCheckpoint, c.records, err)
	}
	if end, ok := message.GetBody().(*pb.CheckpointRecord_End); ok {
		return nil, c.end(end.End.GetRecords())
	}
	record, err := parseCheckpointRecord(&message)
	if err != nil {
		return nil, fmt.Errorf("%w: record %d: %w", errCheckpoint, c.records, err)
	}
	if _, header := record.(history.Header); header != (c.records == 0) {
		return nil, malformedCheckpoint("record %d: the header must be the first record and appear once", c.records)
	}
	c.records++
	return record, nil
}

// end returns io.EOF if the end record has the right count and nothing follows it.
func (c *checkpointSource) end(records uint64) error {
	if records != c.records {
		return malformedCheckpoint("the end record counts %d records, but there are %d", records, c.records)
	}
	switch _, err := c.reader.ReadByte(); {
	case err == nil:
		return malformedCheckpoint("data after the end record")
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("shardserver: read a checkpoint: %w", err)
	}
	c.ended = true
	return io.EOF
}

// checkpointRecord converts a record to its message.
func checkpointRecord(record history.Record) (*pb.CheckpointRecord, error) {
	switch record := record.(type) {
	case history.Header:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Header{Header: headerMessage(record)}}, nil
	case history.Object:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Object{Object: objectMessage(record)}}, nil
	case history.VersionFile:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_VersionFile{VersionFile: &pb.CheckpointFile{Id: record.ID[:]}}}, nil
	case history.DecisionRun:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_DecisionRun{DecisionRun: &pb.CheckpointFile{Id: record.ID[:], Replaced: record.Replaced}}}, nil
	case history.Prepared:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Prepared{Prepared: &pb.CheckpointPrepared{
			Transaction: wire.Transaction(record.Txn), Op: uint64(record.Op),
		}}}, nil
	case history.Decision:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_Decision{Decision: &pb.CheckpointDecision{
			Attempt: wire.Attempt(record.Attempt), Status: pb.Status(record.Status), Reason: pb.Reason(record.Reason),
			Participants: wire.Shards(record.Participants), Ended: record.Ended, Closed: record.Closed, Op: uint64(record.Op),
		}}}, nil
	case history.ReadStamp:
		return &pb.CheckpointRecord{Body: &pb.CheckpointRecord_ReadStamp{ReadStamp: &pb.CheckpointReadStamp{
			Oid: []byte(record.OID), Timestamp: uint64(record.TS),
		}}}, nil
	default:
		return nil, fmt.Errorf("shardserver: unknown checkpoint record type %T", record)
	}
}

func headerMessage(header history.Header) *pb.CheckpointHeader {
	message := &pb.CheckpointHeader{
		Version: checkpointVersion, Shard: uint32(header.Shard), LeadNumber: header.LeadNumber, LeadView: header.LeadView,
		Floor: uint64(header.Floor), Threshold: uint64(header.Threshold), VersionHorizon: uint64(header.VersionHorizon),
		RecordHorizon: uint64(header.RecordHorizon), ReadStampLow: uint64(header.ReadStampLow), Applied: uint64(header.Applied),
		Owns: header.Owned, MapVersion: header.MapVersion, Slots: wire.Slots(header.Slots), InvariantBreaks: header.InvariantBreaks,
	}
	if header.Format > 1 {
		message.Version, message.Format, message.Commits = decidedCheckpointVersion, header.Format, header.Commits
		message.Placement = wire.Placement(&header.Plan)
	}
	if m := &header.Move; header.Format >= history.FormatMoves {
		message.Move = &pb.CheckpointMove{
			Number: m.Number, Phase: uint32(m.Phase), Position: positionMessage(m.Position), Horizon: uint64(m.Horizon), Cut: uint64(m.Cut),
			ImportHorizon: uint64(header.ImportHorizon), Enabled: header.MovesEnabled,
		}
	}
	message.Lineage, message.CopyLineage = lineageMessage(header.Lineage), lineageMessage(header.CopyLineage)
	return message
}

func objectMessage(object history.Object) *pb.CheckpointObject {
	message := &pb.CheckpointObject{Oid: []byte(object.OID), Versions: make([]*pb.CheckpointVersion, len(object.Versions))}
	for i, version := range object.Versions {
		message.Versions[i] = &pb.CheckpointVersion{
			Timestamp: uint64(version.TS), Installed: uint64(version.Installed), Kind: pb.WriteKind(version.Kind), Value: version.Value,
			Expires: uint64(version.Expires), Print: version.Print,
		}
	}
	return message
}

// parseCheckpointRecord parses one record of a checkpoint, except the end record. Package history checks whether
// the records are consistent with each other.
func parseCheckpointRecord(message *pb.CheckpointRecord) (history.Record, error) {
	switch body := message.GetBody().(type) {
	case *pb.CheckpointRecord_Header:
		return parseHeader(body.Header)
	case *pb.CheckpointRecord_Object:
		return parseObject(body.Object)
	case *pb.CheckpointRecord_VersionFile:
		id, err := parseFileID(body.VersionFile)
		return history.VersionFile{ID: id}, err
	case *pb.CheckpointRecord_DecisionRun:
		id, err := parseFileID(body.DecisionRun)
		return history.DecisionRun{ID: id, Replaced: body.DecisionRun.GetReplaced()}, err
	case *pb.CheckpointRecord_Prepared:
		transaction, err := wire.ParseDecided(body.Prepared.GetTransaction())
		return history.Prepared{Txn: transaction, Op: txn.OpNumber(body.Prepared.GetOp())}, err
	case *pb.CheckpointRecord_Decision:
		return parseDecision(body.Decision)
	case *pb.CheckpointRecord_ReadStamp:
		oid := string(body.ReadStamp.GetOid())
		return history.ReadStamp{OID: oid, TS: txn.Timestamp(body.ReadStamp.GetTimestamp())}, txn.CheckOID(oid)
	default:
		return nil, malformedCheckpoint("unknown record type")
	}
}

func parseFileID(message *pb.CheckpointFile) (id replication.FileID, err error) {
	if len(message.GetId()) != len(id) {
		return id, malformedCheckpoint("a file ID has %d bytes", len(message.GetId()))
	}
	return replication.FileID(message.GetId()), nil
}

func parseHeader(message *pb.CheckpointHeader) (history.Record, error) {
	format, commits := uint32(1), uint64(0)
	switch message.GetVersion() {
	case checkpointVersion:
	case decidedCheckpointVersion:
		if format, commits = message.GetFormat(), message.GetCommits(); format <= 1 {
			return nil, malformedCheckpoint("version %d is invalid for log format %d", decidedCheckpointVersion, format)
		}
	default:
		return nil, malformedCheckpoint("unsupported version %d (supported: %d and %d)", message.GetVersion(), checkpointVersion, decidedCheckpointVersion)
	}
	slots, err := parseSlots(message.GetSlots())
	if err != nil {
		return nil, err
	}
	plan, err := wire.ParsePlacement(message.GetPlacement())
	move := message.GetMove()
	return history.Header{
		Move: history.Move{
			Number: move.GetNumber(), Phase: parsePhase(move.GetPhase()), Position: parsePosition(move.GetPosition()),
			Horizon: txn.Timestamp(move.GetHorizon()), Cut: txn.Timestamp(move.GetCut()),
		},
		ImportHorizon: txn.Timestamp(move.GetImportHorizon()), MovesEnabled: move.GetEnabled(),
		Format: format, Commits: commits,
		Shard: txn.ShardID(message.GetShard()), Applied: txn.OpNumber(message.GetApplied()), LeadNumber: message.GetLeadNumber(),
		LeadView: message.GetLeadView(), Floor: txn.Timestamp(message.GetFloor()), Threshold: txn.Timestamp(message.GetThreshold()),
		VersionHorizon: txn.Timestamp(message.GetVersionHorizon()), RecordHorizon: txn.Timestamp(message.GetRecordHorizon()),
		ReadStampLow: txn.Timestamp(message.GetReadStampLow()), Owned: message.GetOwns(), MapVersion: message.GetMapVersion(),
		Slots: slots, Plan: plan, InvariantBreaks: message.GetInvariantBreaks(),
		Lineage: parseLineage(message.GetLineage()), CopyLineage: parseLineage(message.GetCopyLineage()),
	}, err
}

func parseObject(message *pb.CheckpointObject) (history.Object, error) {
	object := history.Object{OID: string(message.GetOid()), Versions: make([]history.Version, len(message.GetVersions()))}
	if err := txn.CheckOID(object.OID); err != nil {
		return object, err
	}
	for i, version := range message.GetVersions() {
		if version.GetKind() <= 0 || version.GetKind() > pb.WriteKind_WRITE_KIND_SET_IF_ABSENT {
			return object, malformedCheckpoint("a version has kind %d", version.GetKind())
		}
		if err := txn.CheckValue(version.GetValue()); err != nil {
			return object, err
		}
		object.Versions[i] = history.Version{
			TS: txn.Timestamp(version.GetTimestamp()), Installed: txn.OpNumber(version.GetInstalled()),
			Kind: txn.WriteKind(version.GetKind()), Value: version.GetValue(),
			Expires: txn.Timestamp(version.GetExpires()), Print: version.GetPrint(),
		}
	}
	return object, nil
}

func parseDecision(message *pb.CheckpointDecision) (history.Record, error) {
	attempt, err := wire.ParseAttempt(message.GetAttempt())
	if err != nil {
		return nil, err
	}
	if message.GetStatus() < 0 || message.GetStatus() > pb.Status_STATUS_FORGOTTEN ||
		message.GetReason() < 0 || message.GetReason() > pb.Reason(txn.ReasonMax) {
		return nil, malformedCheckpoint("a decision has status %d and reason %d", message.GetStatus(), message.GetReason())
	}
	return history.Decision{
		Attempt: attempt, Status: txn.Status(message.GetStatus()), Reason: txn.Reason(message.GetReason()),
		Op: txn.OpNumber(message.GetOp()), Participants: wire.ParseShards(message.GetParticipants()),
		Ended: message.GetEnded(), Closed: message.GetClosed(),
	}, nil
}

// A checkpoint has one record per key and one per decided transaction. There can be millions, and all replicas on a
// machine write them at the same time while they serve. So these two types bypass the generated code; a test compares
// the output.

// The field numbers of CheckpointRecord and of the messages in it.
const (
	recordObject   protowire.Number = 2
	recordDecision protowire.Number = 4

	objectOID      protowire.Number = 1
	objectVersions protowire.Number = 2

	versionTimestamp protowire.Number = 1
	versionInstalled protowire.Number = 2
	versionKind      protowire.Number = 3
	versionValue     protowire.Number = 4
	versionExpires   protowire.Number = 5
	versionPrint     protowire.Number = 6

	decisionAttempt      protowire.Number = 1
	decisionStatus       protowire.Number = 2
	decisionReason       protowire.Number = 3
	decisionParticipants protowire.Number = 4
	decisionEnded        protowire.Number = 5
	decisionClosed       protowire.Number = 6
	decisionOp           protowire.Number = 7
)

// appendRecord appends a history.Object or a history.Decision as a length-prefixed CheckpointRecord. It returns false
// for any other type.
func appendRecord(data []byte, record history.Record) ([]byte, bool) {
	data, whole := protofield.BeginLength(data)
	switch record := record.(type) {
	case history.Object:
		data = appendObject(data, &record)
	case history.Decision:
		data = appendDecision(data, &record)
	default:
		return data[:whole-1], false
	}
	return protofield.EndLength(data, whole), true
}

func appendObject(data []byte, object *history.Object) []byte {
	data, body := protofield.BeginMessage(data, recordObject)
	data = protofield.AppendBytes(data, objectOID, object.OID)
	for i := range object.Versions {
		version, start := &object.Versions[i], 0
		data, start = protofield.BeginMessage(data, objectVersions)
		data = protofield.AppendVarint(data, versionTimestamp, uint64(version.TS))
		data = protofield.AppendVarint(data, versionInstalled, uint64(version.Installed))
		data = protofield.AppendVarint(data, versionKind, uint64(version.Kind))
		data = protofield.AppendBytes(data, versionValue, version.Value)
		data = protofield.AppendVarint(data, versionExpires, uint64(version.Expires))
		data = protofield.AppendFixed64(data, versionPrint, version.Print)
		data = protofield.EndLength(data, start)
	}
	return protofield.EndLength(data, body)
}

func appendDecision(data []byte, decision *history.Decision) []byte {
	data, body := protofield.BeginMessage(data, recordDecision)
	data = wire.AppendAttempt(data, decisionAttempt, &decision.Attempt)
	data = protofield.AppendVarint(data, decisionStatus, uint64(decision.Status))
	data = protofield.AppendVarint(data, decisionReason, uint64(decision.Reason))
	if len(decision.Participants) > 0 {
		shards := 0
		data, shards = protofield.BeginMessage(data, decisionParticipants)
		for _, shard := range decision.Participants {
			data = protowire.AppendVarint(data, uint64(shard))
		}
		data = protofield.EndLength(data, shards)
	}
	data = protofield.AppendVarint(data, decisionEnded, protowire.EncodeBool(decision.Ended))
	data = protofield.AppendVarint(data, decisionClosed, protowire.EncodeBool(decision.Closed))
	data = protofield.AppendVarint(data, decisionOp, uint64(decision.Op))
	return protofield.EndLength(data, body)
}
