package vr

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/wire/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr/core"
)

// Messages are encoded as viewline.v1.VRMessage. The code here reads and writes them field by field, without the
// generated types, so that an entry's payload is copied once when sending and not at all when receiving. Tests
// compare both directions with the generated code.

// The numbers of VRMessage's fields.
const (
	fieldKind protowire.Number = iota + 1
	fieldEpoch
	fieldView
	fieldOp
	fieldCommit
	fieldLastNormalView
	fieldNonce
	fieldRound
	fieldPreviousHash
	fieldEntries
	fieldCheckpointOp
	fieldCheckpointHash
	fieldCheckpointView
	fieldFirst
	fieldAgree
	fieldHash
	fieldLease
	fieldMembership
	fieldCheckpointMembership
	fieldIncarnation
	fieldStamp
	fieldClock
	fieldKept
	fieldPastView
	fieldPastNormal
	fieldPastOp
	fieldFull
)

// The numbers of VREntry's fields.
const (
	entryFieldOp protowire.Number = iota + 1
	entryFieldView
	entryFieldPayload
	entryFieldHash
	entryFieldKind
)

const (
	varintBytesMax = 10
	// messageBytesMin is the space for all fields of a message except its entries and memberships, and entryBytesMin
	// the space for all fields of an entry except its payload.
	messageBytesMin = 27 * (2 + varintBytesMax)
	entryBytesMin   = 6 * (1 + varintBytesMax)
	// checkpointVersion is the version of a checkpoint's header.
	checkpointVersion = 1
	// fileCheckpointVersion is the version of the header of a checkpoint of files, which earlier releases refuse.
	fileCheckpointVersion = 2
)

// encodeMessage encodes a message, without sender and receiver, which the transport knows.
func encodeMessage(m *core.Message) []byte {
	// Most messages are much shorter than messageBytesMin, so encode the fields on the stack first.
	var buffer [messageBytesMin]byte
	fields := appendFieldsBefore(buffer[:0], m)
	before := len(fields)
	fields = appendFieldsAfter(fields, m)
	size := len(fields)
	for i := range m.Entries {
		size += entryBytesMin + len(m.Entries[i].Payload)
	}
	data := append(make([]byte, 0, size), fields[:before]...)
	for i := range m.Entries {
		data = appendWireEntry(data, &m.Entries[i])
	}
	return append(data, fields[before:]...)
}

// appendFieldsBefore appends the fields that come before the entries.
func appendFieldsBefore(data []byte, m *core.Message) []byte {
	data = protofield.AppendVarint(data, fieldKind, uint64(m.Kind))
	data = protofield.AppendVarint(data, fieldEpoch, uint64(m.Epoch))
	data = protofield.AppendVarint(data, fieldView, uint64(m.View))
	data = protofield.AppendVarint(data, fieldOp, uint64(m.Op))
	data = protofield.AppendVarint(data, fieldCommit, uint64(m.Commit))
	data = protofield.AppendVarint(data, fieldLastNormalView, uint64(m.LastNormalView))
	data = protofield.AppendVarint(data, fieldNonce, m.Nonce)
	data = protofield.AppendVarint(data, fieldRound, m.Round)
	return protofield.AppendFixed64(data, fieldPreviousHash, uint64(m.PreviousHash))
}

// appendFieldsAfter appends the fields that come after the entries.
func appendFieldsAfter(data []byte, m *core.Message) []byte {
	data = protofield.AppendVarint(data, fieldCheckpointOp, uint64(m.Checkpoint.Op))
	data = protofield.AppendFixed64(data, fieldCheckpointHash, uint64(m.Checkpoint.Hash))
	data = protofield.AppendVarint(data, fieldCheckpointView, uint64(m.Checkpoint.View))
	data = protofield.AppendVarint(data, fieldFirst, uint64(m.First))
	if m.Agree {
		data = protofield.AppendVarint(data, fieldAgree, 1)
	}
	data = protofield.AppendFixed64(data, fieldHash, uint64(m.Hash))
	data = protofield.AppendVarint(data, fieldLease, m.Lease)
	data = protofield.AppendBytes(data, fieldMembership, m.Membership)
	data = protofield.AppendBytes(data, fieldCheckpointMembership, m.Checkpoint.Membership)
	data = protofield.AppendVarint(data, fieldIncarnation, m.Incarnation)
	data = protofield.AppendVarint(data, fieldStamp, m.Stamp)
	data = protofield.AppendVarint(data, fieldClock, m.Clock)
	data = protofield.AppendVarint(data, fieldKept, uint64(m.Kept))
	data = protofield.AppendVarint(data, fieldPastView, uint64(m.Past.View))
	data = protofield.AppendVarint(data, fieldPastNormal, uint64(m.Past.Normal))
	data = protofield.AppendVarint(data, fieldPastOp, uint64(m.Past.Op))
	if m.Full {
		data = protofield.AppendVarint(data, fieldFull, 1)
	}
	return data
}

func appendWireEntry(data []byte, e *core.Entry) []byte {
	size := protofield.SizeVarint(entryFieldOp, uint64(e.Op)) + protofield.SizeVarint(entryFieldView, uint64(e.View)) +
		protofield.SizeBytes(entryFieldPayload, len(e.Payload)) + protofield.SizeFixed64(entryFieldHash, uint64(e.Hash)) +
		protofield.SizeVarint(entryFieldKind, uint64(e.Kind))
	data = protofield.AppendHeader(data, fieldEntries, size)
	data = protofield.AppendVarint(data, entryFieldOp, uint64(e.Op))
	data = protofield.AppendVarint(data, entryFieldView, uint64(e.View))
	data = protofield.AppendBytes(data, entryFieldPayload, e.Payload)
	data = protofield.AppendFixed64(data, entryFieldHash, uint64(e.Hash))
	return protofield.AppendVarint(data, entryFieldKind, uint64(e.Kind))
}

// sameContent reports whether two messages differ in their receiver only, so that they can share one encoding.
func sameContent(a, b *core.Message) bool {
	if len(a.Entries) != len(b.Entries) || len(a.Entries) > 0 && &a.Entries[0] != &b.Entries[0] {
		return false
	}
	return a.Kind == b.Kind && a.Incarnation == b.Incarnation && a.Kept == b.Kept && a.Past == b.Past && a.Full == b.Full &&
		a.Epoch == b.Epoch && a.Membership == b.Membership && a.View == b.View && a.Op == b.Op && a.Commit == b.Commit &&
		a.LastNormalView == b.LastNormalView && a.Nonce == b.Nonce && a.Round == b.Round && a.Lease == b.Lease &&
		a.First == b.First && a.PreviousHash == b.PreviousHash &&
		a.Hash == b.Hash && a.Checkpoint == b.Checkpoint && a.Agree == b.Agree && a.Stamp == b.Stamp && a.Clock == b.Clock
}

// epochOf returns the epoch of a membership; 0 if the membership is not known.
func epochOf(membership core.EncodedMembership) core.EpochNumber {
	m, err := membership.Decode()
	if err != nil {
		return 0
	}
	return m.Epoch
}

// encodeCheckpointHeader encodes the identity of a checkpoint and the size of its state, for a replica that fetches
// it.
func encodeCheckpointHeader(identity CheckpointIdentity, bytes uint64) []byte {
	version := uint64(checkpointVersion)
	if identity.Files {
		version = fileCheckpointVersion
	}
	data := protofield.AppendVarint(nil, 1, version)
	data = protofield.AppendVarint(data, 2, uint64(epochOf(identity.Meta.Membership)))
	data = protofield.AppendVarint(data, 3, uint64(identity.Meta.Op))
	data = protofield.AppendVarint(data, 4, uint64(identity.Meta.View))
	data = protofield.AppendFixed64(data, 5, uint64(identity.Meta.Hash))
	data = protofield.AppendVarint(data, 6, bytes)
	data = protofield.AppendBytes(data, 7, identity.Digest[:])
	return protofield.AppendBytes(data, 8, identity.Meta.Membership)
}

// decodeCheckpointHeader decodes a VRCheckpoint.
func decodeCheckpointHeader(data []byte) (identity CheckpointIdentity, bytes uint64, err error) {
	var header pb.VRCheckpoint
	if err := proto.Unmarshal(data, &header); err != nil {
		return CheckpointIdentity{}, 0, fmt.Errorf("%w: checkpoint: %w", errMalformed, err)
	}
	identity.Files = header.GetVersion() == fileCheckpointVersion
	switch {
	case header.GetVersion() != checkpointVersion && !identity.Files:
		return CheckpointIdentity{}, 0, fmt.Errorf("%w: checkpoint of version %d", errMalformed, header.GetVersion())
	case header.GetOp() == 0:
		return CheckpointIdentity{}, 0, fmt.Errorf("%w: checkpoint at op-number 0", errMalformed)
	case len(header.GetDigest()) != len(identity.Digest):
		return CheckpointIdentity{}, 0, fmt.Errorf("%w: checkpoint with a digest of %d bytes", errMalformed, len(header.GetDigest()))
	}
	membership := core.EncodedMembership(header.GetMembership())
	if of, err := membership.Decode(); membership != "" && (err != nil || of.Op > core.OpNumber(header.GetOp())) ||
		of.Epoch != core.EpochNumber(header.GetEpoch()) || membership != "" && of.Epoch == 0 {
		return CheckpointIdentity{}, 0, fmt.Errorf("%w: checkpoint of epoch %d, with the membership of %d", errMalformed, header.GetEpoch(), of.Epoch)
	}
	identity.Meta = core.CheckpointMeta{
		Op: core.OpNumber(header.GetOp()), View: core.ViewNumber(header.GetView()), Hash: core.Hash(header.GetHash()),
		Membership: membership,
	}
	copy(identity.Digest[:], header.GetDigest())
	return identity, header.GetBytes(), nil
}
