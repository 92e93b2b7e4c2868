package shardserver

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

func someTransaction() *txn.Transaction {
	s := &sequence{}
	t := s.transaction(1<<40, []txn.ShardID{1, 2, 7}, "value", "a", "b")
	t.Writes = append(t.Writes, txn.WriteEntry{OID: "c", Kind: txn.Delete})
	t.Reads = []txn.ReadEntry{{OID: "a", Version: 9, At: 3, Shard: 1}, {OID: "z", At: 4, Shard: 1}}
	t.MapVersion = 5
	return t
}

// someOperations has one operation of each kind, as a message and as its meaning.
func someOperations() map[string]struct {
	message *pb.ShardOperation
	want    history.Operation
} {
	t := someTransaction()
	single := someTransaction()
	single.Participants = []txn.ShardID{1}
	fence := &pb.FenceRequest{Attempt: wire.Attempt(t.Attempt), EveryLater: true}
	term := history.BeginTerm{Number: 3, View: 8, Floor: 1 << 30}
	advance := history.Advance{Lead: 3, Threshold: 30, VersionHorizon: 20, RecordHorizon: 10}
	own := history.AssignSlots{MapVersion: 2, Shard: 1, Slots: []uint16{0, 5, 1023}}
	planned := own
	planned.Plan = placement.Plan{Splits: []string{"g", "n"}, Pins: []placement.Pin{{OID: "b", Slot: 5}}}
	newest := history.BeginTerm{Number: 4, View: 9, Floor: 1 << 31, Format: history.FormatNewest}
	installed, nothing := *single, *t
	installed.Reads, nothing.Reads, nothing.Writes = []txn.ReadEntry{}, []txn.ReadEntry{}, []txn.WriteEntry{}
	dependent, abort := nothing, history.AbortDependent{Lead: 4, Attempt: t.Attempt}
	dependent.Dependencies = []txn.Attempt{{ID: txn.TxnID{Sequence: 8, Home: 2}, Number: 2, TS: 1 << 39}}
	decided := func(message *pb.ShardOperation, after uint64) *pb.ShardOperation {
		message.Version, message.After = decidedVersion, after
		return message
	}
	return map[string]struct {
		message *pb.ShardOperation
		want    history.Operation
	}{
		"prepare":   {prepareOperation(4, wire.Transaction(t)), history.PrepareTxn{Lead: 4, Txn: t}},
		"one phase": {onePhaseOperation(4, wire.Transaction(single)), history.CommitOnePhase{Lead: 4, Txn: single}},
		"commit":    {commitOperation(wire.Attempt(t.Attempt)), history.CommitTxn{Attempt: t.Attempt}},
		"abort":     {abortOperation(wire.Attempt(t.Attempt)), history.AbortTxn{Attempt: t.Attempt}},
		"fence":     {fenceOperation(fence), history.Fence{Attempt: t.Attempt, EveryLater: true}},
		"end":       {endOperation(&pb.EndTxnRequest{Ids: []*pb.TxnID{wire.ID(t.ID)}}), history.EndTxn{IDs: []txn.TxnID{t.ID}}},
		"term":      {beginTermOperation(term), term},
		"upgrade":   {beginTermOperation(newest), newest},
		"advance":   {advanceOperation(advance), advance},
		"decided": {
			decided(onePhaseOperation(4, wire.Transaction(&installed)), 7),
			history.CommitOnePhase{Lead: 4, Txn: &installed, Decided: true, After: 7},
		},
		"decided, and only read": {
			decided(prepareOperation(4, wire.Transaction(&nothing)), 0), history.PrepareTxn{Lead: 4, Txn: &nothing, Decided: true},
		},
		"dependent": {
			&pb.ShardOperation{Version: dependentVersion, Lead: 4, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: wire.Transaction(&dependent)}},
			history.PrepareTxn{Lead: 4, Txn: &dependent, Decided: true},
		},
		"abort a dependent": {abortDependentOperation(abort), abort},
		"own":               {assignSlotsOperation(own), own},
		"own a plan":        {assignSlotsOperation(planned), planned},
		"many": {
			&pb.ShardOperation{Version: manyVersion, Body: &pb.ShardOperation_CommitMany{CommitMany: &pb.CommitManyRequest{
				Attempts: []*pb.Attempt{wire.Attempt(t.Attempt), wire.Attempt(t.Attempt)},
			}}},
			history.CommitMany{Attempts: []txn.Attempt{t.Attempt, t.Attempt}},
		},
	}
}

func TestOperationsRoundTrip(t *testing.T) {
	for name, operation := range someOperations() {
		encoded, err := encodeOperation(operation.message)
		require.NoError(t, err, name)
		switch o := operation.want.(type) { // the primary's hand-written encoding
		case history.PrepareTxn:
			if o.Decided {
				require.Equal(t, encoded, prependTerm(encodeDecided(o.Txn, false), o))
			}
		case history.CommitOnePhase:
			if o.Decided {
				require.Equal(t, encoded, prependTerm(encodeDecided(o.Txn, true), history.PrepareTxn(o)))
			}
		case history.CommitMany:
			require.Equal(t, encoded, encodeMany(o))
			require.Equal(t, o, decodeFast(encoded))
		default:
		}
		got, err := DecodeOperation(encoded)
		require.NoError(t, err, name)
		require.Equal(t, operation.want, got, name)
	}
}

func TestCommitHasAFastPath(t *testing.T) {
	single := someTransaction()
	commit, err := encodeOperation(commitOperation(wire.Attempt(single.Attempt)))
	require.NoError(t, err)
	require.Equal(t, history.CommitTxn{Attempt: single.Attempt}, decodeFast(commit))
}

// Every log entry has a result, and an invalid one has no effect except that it is counted.
func TestInvalidLogEntryHasAResult(t *testing.T) {
	encode := func(message *pb.ShardOperation) []byte {
		encoded, err := proto.Marshal(message)
		require.NoError(t, err)
		return encoded
	}
	many := func(count int) *pb.ShardOperation {
		attempts := slices.Repeat([]*pb.Attempt{wire.Attempt(someTransaction().Attempt)}, count)
		return &pb.ShardOperation{Version: 3, Body: &pb.ShardOperation_CommitMany{CommitMany: &pb.CommitManyRequest{Attempts: attempts}}}
	}
	invalid := map[string][]byte{
		"nothing":         {},
		"not a message":   {0xff, 0xff, 0xff},
		"no body":         encode(&pb.ShardOperation{Version: operationVersion}),
		"another version": encode(&pb.ShardOperation{Version: 2, Body: beginTermOperation(history.BeginTerm{Number: 1}).GetBody()}),
		"a plan in version 1": encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{
			Shard: 1, Slots: []uint32{5}, Placement: &pb.Placement{Splits: [][]byte{[]byte("g")}},
		}}}),
		"a plan in version 3": encode(&pb.ShardOperation{Version: 3, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{
			Shard: 1, Slots: []uint32{5}, Placement: &pb.Placement{Splits: [][]byte{[]byte("g")}},
		}}}),
		"many, version 4":      encode(&pb.ShardOperation{Version: 4, Body: many(2).GetBody()}),
		"no plan in version 4": encode(&pb.ShardOperation{Version: 4, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{Shard: 1, Slots: []uint32{5}}}}),
		"a bad plan": encode(&pb.ShardOperation{Version: 4, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{
			Shard: 1, Slots: []uint32{5}, Placement: &pb.Placement{Splits: [][]byte{[]byte("n"), []byte("g")}},
		}}}),
		"an empty plan": encode(&pb.ShardOperation{Version: 4, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{
			Shard: 1, Slots: []uint32{5}, Placement: &pb.Placement{},
		}}}),
		"slots descend":   encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{Shard: 1, Slots: []uint32{5, 4}}}}),
		"slot 1024":       encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_Own{Own: &pb.OwnOperation{Shard: 1, Slots: []uint32{1024}}}}),
		"no transactions": encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_EndTxn{EndTxn: &pb.EndTxnRequest{}}}),
		"no attempt":      encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_CommitTxn{}}),
		"no commits":      encode(&pb.ShardOperation{Version: 3, Body: &pb.ShardOperation_CommitMany{CommitMany: &pb.CommitManyRequest{}}}),
		"many, version 1": encode(&pb.ShardOperation{Version: 1, Body: many(2).GetBody()}),
		"too many":        encode(many(history.CommitManyMax + 1)),
		"commits without": encode(&pb.ShardOperation{Version: 3, Body: commitOperation(wire.Attempt(someTransaction().Attempt)).GetBody()}),
		"no participants": encode(&pb.ShardOperation{Version: 1, Body: &pb.ShardOperation_PrepareTxn{PrepareTxn: &pb.Transaction{}}}),
	}
	server, err := New(Options{Shard: 1, Replica: 1, Router: &cluster{}})
	require.NoError(t, err)
	awaitResults(server)
	op := uint64(0)
	for name, operation := range invalid {
		_, err := DecodeOperation(operation)
		require.ErrorIs(t, err, errOperation, name)
		op++
		results := server.Machine().Apply(replication.OpNumber(op), [][]byte{operation})
		require.Len(t, results, 1)
		result, err := decodeResult(results[0])
		require.NoError(t, err, name)
		require.False(t, result.GetTookEffect(), name)
		require.Equal(t, op, sizesOf(server).InvariantBreaks, name)
		require.Equal(t, txn.OpNumber(op), inStep(server, server.state.Applied), name)
	}
	require.Zero(t, inStep(server, server.state.Term))
	require.NoError(t, server.Close())
}

func FuzzDecodeOperation(f *testing.F) {
	for _, operation := range someOperations() {
		encoded, err := encodeOperation(operation.message)
		require.NoError(f, err)
		f.Add(encoded)
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		generated, wrong := decodeMessage(encoded)
		operation, err := DecodeOperation(encoded)
		require.Equal(t, wrong, err)
		require.Equal(t, generated, operation)
		if err != nil {
			require.ErrorIs(t, err, errOperation)
			require.Nil(t, operation)
			return
		}
		var message pb.ShardOperation
		require.NoError(t, proto.Unmarshal(encoded, &message))
		again, err := encodeOperation(&message)
		require.NoError(t, err)
		same, err := DecodeOperation(again)
		require.NoError(t, err)
		require.Equal(t, operation, same)
	})
}

// FuzzApply gives two replicas the same arbitrary log. They must not panic, and must get the same state and the
// same results.
func FuzzApply(f *testing.F) {
	for _, operation := range someOperations() {
		encoded, err := encodeOperation(operation.message)
		require.NoError(f, err)
		f.Add(encoded, encoded)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		own, err := encodeOperation(assignSlotsOperation(history.AssignSlots{MapVersion: 1, Shard: 1, Slots: []uint16{1, 2, 3}}))
		require.NoError(t, err)
		term, err := encodeOperation(beginTermOperation(history.BeginTerm{Number: 1, View: 1, Floor: 5}))
		require.NoError(t, err)
		newest, err := encodeOperation(beginTermOperation(history.BeginTerm{Number: 2, View: 1, Floor: 5, Format: history.FormatNewest}))
		require.NoError(t, err)
		log := [][]byte{own, term, first, second, first, newest, second, first, second}
		var results [2][][]byte
		var hashes [2][32]byte
		for i := range results {
			server, err := New(Options{Shard: 1, Replica: replication.ReplicaID(i + 1), Router: &cluster{}})
			require.NoError(t, err)
			awaitResults(server)
			results[i] = server.Machine().Apply(1, log)
			hashes[i] = inStep(server, server.state.Hash)
			require.NoError(t, server.Close())
		}
		require.Equal(t, results[0], results[1])
		require.Equal(t, hashes[0], hashes[1])
	})
}

// someEnds has EndTxn messages with small and large numbers, and with one id and with many.
func someEnds() (messages []*pb.ShardOperation) {
	clerk := [16]byte{1, 2, 3}
	for _, ids := range [][]txn.TxnID{
		{{Clerk: clerk, Home: 1}}, {{Clerk: clerk, Sequence: math.MaxUint64, Home: math.MaxUint32}, {Sequence: 128, Home: 2}}, make([]txn.TxnID, 500),
	} {
		end := &pb.EndTxnRequest{}
		for _, id := range ids {
			id.Home = max(id.Home, 1)
			end.Ids = append(end.Ids, wire.ID(id))
		}
		messages = append(messages, endOperation(end))
	}
	return messages
}

// The fast path and the generated code write the same bytes, and decode them to the same operation.
func TestDecisionsAreLoggedAsByTheGeneratedCode(t *testing.T) {
	messages := someEnds()
	for _, operation := range someOperations() {
		if operation.message.GetVersion() < decidedVersion {
			messages = append(messages, operation.message)
		}
	}
	largest := txn.Attempt{ID: txn.TxnID{Sequence: math.MaxUint64, Home: math.MaxUint32}, Number: math.MaxUint32, TS: math.MaxUint64}
	for _, message := range append(messages, commitOperation(wire.Attempt(largest))) {
		parsed, err := parseOperation(message)
		require.NoError(t, err)
		want, err := encodeOperation(message)
		require.NoError(t, err)
		got, err := encodeDecision(message, parsed)
		if commit, ok := parsed.(history.CommitTxn); ok {
			got = encodeCommit(commit)
		}
		require.NoError(t, err)
		require.Equal(t, want, got, "%v", message)
		if _, end := parsed.(history.EndTxn); end {
			require.Equal(t, parsed, decodeEnd(got))
		} else {
			require.Nil(t, decodeEnd(got))
		}
	}
}

// decodeEnd accepts only input that the generated code decodes to the same EndTxn.
func FuzzDecodeEnd(f *testing.F) {
	for _, message := range someEnds() {
		encoded, err := encodeOperation(message)
		require.NoError(f, err)
		f.Add(encoded)
		f.Add(encoded[:len(encoded)-1])
		f.Add(append(encoded, 0))
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		if end := decodeEnd(encoded); end != nil {
			want, err := decodeMessage(encoded)
			require.NoError(t, err)
			require.Equal(t, want, end)
		}
	})
}

func commitOperation(attempt *pb.Attempt) *pb.ShardOperation {
	return &pb.ShardOperation{Body: &pb.ShardOperation_CommitTxn{CommitTxn: attempt}}
}
