package shardserver

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/internal/protofield"
	"github.com/viewline/viewline/internal/wire"
	"github.com/viewline/viewline/txn/history"
)

// A checkpoint has a record for each object and each remembered transaction: millions, which all replicas of a machine write at the same
// time while they serve. The code here writes these two without the generated types. A test compares it with the generated code.

// The numbers of the fields of a CheckpointRecord, and of the messages in it.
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

// appendRecord appends an object or a decision as a CheckpointRecord with its length. It returns false for any other record.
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
