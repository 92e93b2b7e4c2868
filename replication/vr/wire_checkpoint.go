package vr

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/vr/core"
)

// encodeCheckpointHeader encodes the identity of a checkpoint and the size of its state, for a replica that fetches
// it.
func encodeCheckpointHeader(identity CheckpointIdentity, bytes uint64) []byte {
	data := protofield.AppendVarint(nil, 1, checkpointVersion)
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
	switch {
	case header.GetVersion() != checkpointVersion:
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
