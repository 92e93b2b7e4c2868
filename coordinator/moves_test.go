package coordinator

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// The test compares checksums, because two of the operations have 1,024 slots.
func TestTheFormatOfMovesIsFrozen(t *testing.T) {
	members := []state.Member{{Replica: 1, Address: "a:1"}}
	ranges := func(splits ...string) placement.Plan { return placement.Plan{Splits: splits} }
	owners := func(first ...uint32) (slots [placement.SlotCount]uint32) {
		for slot := range slots {
			slots[slot] = first[min(slot, len(first)-1)]
		}
		return slots
	}
	s, goal := state.New(), owners(1)
	require.NoError(t, s.Apply(state.Bootstrap{Format: state.FormatRoster, Map: &state.Map{
		Version: 1, Technique: state.Names, Plan: ranges("m"), Slots: owners(1, 2),
		Coordinator: state.Group{Members: members}, Shards: []state.Group{{ID: 1, Members: members}, {ID: 2, Members: members}},
	}}))
	require.NoError(t, s.Apply(state.ChangeRoster{Change: roster.Change{Policy: &roster.Policy{Mode: roster.On, Replicas: 3, DeadAfterMillis: 1000}}}))
	var checksums []string
	for _, operation := range []state.Operation{
		state.RaiseFormat{Format: state.FormatMoves},
		state.SetRanges{Plan: ranges("f", "m"), Slots: owners(1, 1, 2)},
		state.SetGoal{Seen: 1, Goal: &goal, Adding: []uint32{3}, Removing: []uint32{2}},
		state.BeginMove{Number: 3, Source: 2, Target: 1, Slots: []uint16{2, 1023}},
		state.DecideMove{Number: 3, Failure: "timeout"},
		state.EndMove{Number: 3},
		state.BeginMove{Number: 5, Source: 2, Target: 1},
		state.DecideMove{Number: 5, Done: true},
		state.EndMove{Number: 5},
		state.RemoveUnusedShard{Seen: 6, ID: 2},
	} {
		encoded := operationBytes(t, operation)
		decoded, err := decodeOperation(encoded)
		require.NoError(t, err)
		require.Equal(t, operation, decoded)
		require.NoError(t, s.Apply(decoded))

		checkpoint, err := encodeCheckpoint(s, 1)
		require.NoError(t, err)
		restored, _, err := decodeCheckpoint(checkpoint)
		require.NoError(t, err)
		require.Equal(t, s.Hash(), restored.Hash())
		require.Equal(t, s.Moves().HasWork(), restored.Moves().HasWork())
		checksums = append(checksums, fmt.Sprintf("%08x %08x", crc32.ChecksumIEEE(encoded), crc32.ChecksumIEEE(checkpoint)))
	}
	require.Equal(t, []string{
		"f7eabd3f baf8eb22", "df00b392 978647a8", "a767517e 05cbf8b2", "b2e27b9e 7d1fddc7", "78452587 22029983",
		"225b6288 3155c521", "8949ebc1 0733f756", "ca57004b aa9518e4", "cb38c7bd 224ba479", "bd703f83 8c80bc36",
	}, checksums)
}

// The source's newest timestamp starts at 10,000, and advances by 100 while the target copies a page.
func TestACopyUnderHeavyWritesFinishesOrIsCancelled(t *testing.T) {
	for name, test := range map[string]struct {
		pageSpan uint64 // the timestamps that a page covers
		want     string
	}{
		"it gains, unless it pauses": {pageSpan: 150},
		"it falls behind":            {pageSpan: 50, want: "faster than they are copied"},
		"it does not advance":        {want: "undecided"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, upTo := time.Now(), uint64(1)
			s, err := New(Options{Cluster: [16]byte{1}, CallShard: func(ctx context.Context, _ uint32, _ *pb.Request) (*pb.Response, error) {
				time.Sleep(100 * time.Millisecond)
				newest := 10_000 + uint64(time.Since(began).Milliseconds())
				upTo = min(upTo+test.pageSpan, newest)
				page := &pb.MoveResponse{Done: upTo == newest || test.pageSpan == 0, Newest: newest, Position: &pb.CopyPosition{UpTo: upTo, AllKeys: true}}
				return &pb.Response{Body: &pb.Response_Move{Move: page}}, ctx.Err()
			}})
			require.NoError(t, err)
			beginMove(t, s)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err = (&mover{server: s, env: s.options.Env}).catchUp(ctx, s.state.Moves().Current, &pb.MoveRequest{})
			if test.want == "" {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, test.want, name)
			}
		})
	}
}

// beginMove begins a move from shard 1 to shard 2.
func beginMove(t *testing.T, s *Server) {
	t.Helper()
	members := []state.Member{{Replica: 1, Address: "a:1"}}
	require.NoError(t, errors.Join(
		s.state.Apply(state.Bootstrap{Format: state.FormatMoves, Map: &state.Map{
			Version: 1, Technique: state.Hash, Slots: placement.Even([]uint32{1}),
			Coordinator: state.Group{Members: members},
			Shards:      []state.Group{{ID: 1, Members: members}, {ID: 2, Members: members}},
		}}),
		s.state.Apply(state.SetGoal{Goal: new(placement.Even([]uint32{2}))}),
		s.state.Apply(state.BeginMove{Number: 2, Source: 1, Target: 2})))
}

// syncReplicator reports the durability that a move needs.
type syncReplicator struct{ replication.Replicator }

func (syncReplicator) Status() replication.Status { return replication.Status{Durability: "sync"} }

// The source commits three more pages of writes between the end of the copy and the release.
func TestAMoveCopiesUpToTheCut(t *testing.T) {
	const pageSpan, cut = 10, 40
	copiedUpTo := func(omitted omit.Set) (upTo uint64) {
		shards := func(_ context.Context, _ uint32, request *pb.Request) (*pb.Response, error) {
			response := &pb.MoveResponse{Cut: cut}
			if request.GetMove().GetStep() == pb.MoveStep_MOVE_STEP_COPY {
				upTo += pageSpan
				position := &pb.CopyPosition{UpTo: upTo, AllKeys: true}
				response = &pb.MoveResponse{Done: true, Newest: upTo, Position: position}
			}
			return &pb.Response{Body: &pb.Response_Move{Move: response}}, nil
		}
		synctest.Test(t, func(t *testing.T) {
			s, err := New(omit.In(omitted, Options{Cluster: [16]byte{1}, CallShard: shards}))
			require.NoError(t, err)
			beginMove(t, s)
			m := &mover{server: s, env: s.options.Env, replicator: syncReplicator{}}
			require.True(t, m.refresh())
			require.NoError(t, m.transfer(t.Context(), m.moves.Current))
		})
		return upTo
	}
	require.EqualValues(t, cut, copiedUpTo(""))
	if omit.Enabled {
		require.Less(t, copiedUpTo(omit.Of("coordinator.RuleCopyReachesCut")), uint64(cut))
	}
}
