package cluster

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator"
	"github.com/viewline/viewline/internal/parts/placement"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// testdata/recorded has logs that simulated clusters wrote in each earlier format. A stored directory can have such a
// log, and its replicas may have applied different parts of it with different releases. So its results never change.

// lastRecordedFormat is the newest format of the recorded shard logs.
const lastRecordedFormat = 9

// recordedLog is the log of one group, or its beginning, with the results of applying it.
type recordedLog struct {
	Origin string
	Group  uint32
	// Limits are the options of package history that influence verdicts.
	Limits  struct{ ReadStamps, Prepared, Decisions int }
	Entries []recordedEntry
	Final   recordedState
}

type recordedEntry struct {
	Op        uint64
	Operation []byte
	Verdict   string
	// Hash is the beginning of the state's hash afterwards. It shows a difference that later operations would erase.
	Hash []byte
}

type recordedState struct {
	Format uint32
	Hash   []byte
	// Move is a shard's history.MovePhase. For the coordinator, it is the number of slots that have yet to move.
	Move     uint64
	Prepared int
	// Keys has the value and the version of each present key.
	Keys map[string]string `json:",omitempty"`
}

func recordingPath(format uint32) string {
	return filepath.Join("testdata", "recorded", fmt.Sprintf("format-%d.json.gz", format))
}

func readRecording(t *testing.T, format uint32) (logs []recordedLog) {
	file, err := os.Open(recordingPath(format))
	require.NoError(t, err)
	defer file.Close()
	text, err := gzip.NewReader(file)
	require.NoError(t, err)
	require.NoError(t, json.NewDecoder(text).Decode(&logs))
	return logs
}

// replayer applies the operations of a recordedLog.
type replayer interface {
	// apply returns the operation's verdict.
	apply(recordedEntry) string
	state() recordedState
}

func newReplayer(t *testing.T, log *recordedLog) replayer {
	if log.Group == 0 {
		server, err := coordinator.New(coordinator.Options{Cluster: clusterID()})
		require.NoError(t, err)
		return coordinatorReplayer{server}
	}
	shard, err := history.New(history.Options{
		Shard: txn.ShardID(log.Group), SlotOf: placement.Slot,
		ReadStampsMax: log.Limits.ReadStamps, PreparedMax: log.Limits.Prepared, DecisionsMax: log.Limits.Decisions,
	})
	require.NoError(t, err)
	return shardReplayer{t, shard}
}

// replayed returns a log with the verdicts and the final state that this tree computes.
func replayed(t *testing.T, log recordedLog) recordedLog {
	r := newReplayer(t, &log)
	log.Entries = slices.Clone(log.Entries)
	for i, entry := range log.Entries {
		log.Entries[i].Verdict = r.apply(entry)
		log.Entries[i].Hash = r.state().Hash[:6]
	}
	log.Final = r.state()
	return log
}

type coordinatorReplayer struct{ server *coordinator.Server }

func (r coordinatorReplayer) apply(entry recordedEntry) string {
	results := r.server.StateMachine().Apply(replication.OpNumber(entry.Op), [][]byte{entry.Operation})
	return fmt.Sprintf("%x", results[0])
}

func (r coordinatorReplayer) state() recordedState {
	var status pb.ReplicaStatus
	r.server.Describe(&status, true)
	moving := status.GetCounters()["slots_to_move"]
	return recordedState{Format: status.GetFormat(), Hash: status.GetStateHash(), Move: moving}
}

type shardReplayer struct {
	t     *testing.T
	shard *history.State
}

func (r shardReplayer) apply(entry recordedEntry) string {
	operation, err := shardserver.DecodeOperation(entry.Operation)
	require.NoError(r.t, err)
	return formatResult(r.shard.Apply(txn.OpNumber(entry.Op), operation))
}

func (r shardReplayer) state() recordedState {
	hash := r.shard.Hash()
	found := recordedState{Format: r.shard.Format(), Hash: hash[:], Move: uint64(r.shard.Move().Phase)}
	snapshot := r.shard.Snapshot()
	defer snapshot.Release()
	require.NoError(r.t, snapshot.Each(func(record history.Record) error {
		switch record := record.(type) {
		case history.Prepared:
			found.Prepared++
		case history.Object:
			if value := r.shard.Read(record.OID); value.Present {
				found.addKey(record.OID, value)
			}
		}
		return nil
	}))
	return found
}

func (s *recordedState) addKey(key string, value history.Value) {
	if s.Keys == nil {
		s.Keys = map[string]string{}
	}
	s.Keys[fmt.Sprintf("%q", key)] = fmt.Sprintf("%q at %d", value.Value, uint64(value.Version))
}

// formatResult uses no String method of the product, so that the recordings do not depend on its wording.
func formatResult(result history.Result) string {
	v := result.Verdict
	parts := []string{fmt.Sprintf("status %d reason %d effect %t op %d view %d attempt %s other %s keys %q shards %d",
		v.Status, v.Reason, result.TookEffect, v.Op, v.View, formatAttempt(v.Attempt), formatAttempt(v.Other), v.OIDs,
		v.Participants)}
	for _, attempt := range result.Cascaded {
		parts = append(parts, "cascaded "+formatAttempt(attempt))
	}
	for _, each := range result.Each {
		parts = append(parts, formatResult(each))
	}
	return strings.Join(parts, "; ")
}

func formatAttempt(a txn.Attempt) string {
	if a == (txn.Attempt{}) {
		return "none"
	}
	return fmt.Sprintf("%x/%d/%d/%d/%d", a.ID.Clerk[:], a.ID.Sequence, a.ID.Home, a.Number, uint64(a.TS))
}

func TestRecordedLogsReplayToTheirStates(t *testing.T) {
	for format := uint32(1); format <= lastRecordedFormat; format++ {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			for _, want := range readRecording(t, format) {
				got := replayed(t, want)
				for i, entry := range want.Entries {
					require.Equal(t, entry, got.Entries[i], "%s, op %d", want.Origin, entry.Op)
				}
				require.Equal(t, want.Final, got.Final, want.Origin)
			}
		})
	}
}

// The next primary begins its term in the newest format, whatever the log has been left with.
func TestRecordedLogsContinueInTheNewestFormat(t *testing.T) {
	for format := uint32(1); format <= lastRecordedFormat; format++ {
		for _, log := range readRecording(t, format) {
			if log.Group != 0 {
				t.Run(fmt.Sprint("format", format), func(t *testing.T) { testContinuation(t, &log) })
			}
		}
	}
}

func testContinuation(t *testing.T, log *recordedLog) {
	r := newReplayer(t, log).(shardReplayer)
	for _, entry := range log.Entries {
		r.apply(entry)
	}
	shard, movesEnabled := r.shard, r.shard.MovesEnabled()
	apply := func(o history.Operation) history.Result { return shard.Apply(shard.Applied()+1, o) }
	term := history.BeginTerm{Number: shard.Term() + 1, View: shard.TermView() + 1, Format: history.FormatNewest, ID: 1}
	require.True(t, apply(term).TookEffect) // with the old floor, so that no key expires
	want, got := log.Final, r.state()
	want.Format, want.Hash = history.FormatNewest, got.Hash
	require.Equal(t, want, got, log.Origin)
	require.Equal(t, movesEnabled, shard.MovesEnabled())

	breaks, prepared := shard.Counters().InvariantBreaks, []txn.Attempt{}
	snapshot := shard.Snapshot()
	defer snapshot.Release()
	require.NoError(t, snapshot.Each(func(record history.Record) error {
		if p, ok := record.(history.Prepared); ok {
			prepared = append(prepared, p.Txn.Attempt)
		}
		return nil
	}))
	slices.SortFunc(prepared, func(a, b txn.Attempt) int { return cmp.Compare(a.TS, b.TS) })
	for _, attempt := range prepared { // each after those on which it depends
		require.Equal(t, txn.StatusCommitted, apply(history.CommitTxn{Attempt: attempt}).Verdict.Status, log.Origin)
	}
	require.Zero(t, shard.Counters().Prepared)
	require.Equal(t, breaks, shard.Counters().InvariantBreaks)
	for _, quoted := range slices.Sorted(maps.Keys(log.Final.Keys)) {
		key, err := strconv.Unquote(quoted)
		require.NoError(t, err)
		if shard.Owns(key) { // during a move, it may not
			requireAcceptsWrite(t, shard, txn.ShardID(log.Group), key)
			break
		}
	}
}

// requireAcceptsWrite commits a put with a TTL, which the first formats lack.
func requireAcceptsWrite(t *testing.T, shard *history.State, id txn.ShardID, key string) {
	late := shard.Closed() + txn.TimestampAt(uint64(time.Hour.Milliseconds()))
	shard.Apply(shard.Applied()+1, history.Advance{Lead: shard.Term(), Threshold: late, RecordHorizon: late})
	primary, err := history.NewPrimary(shard, history.PrimaryOptions{})
	require.NoError(t, err)
	require.True(t, primary.StartServing(shard.Term()))
	put := &txn.Transaction{
		Attempt:      txn.Attempt{ID: txn.TxnID{Sequence: 1, Home: id}, Number: 1, TS: late + 1},
		Participants: []txn.ShardID{id}, Writes: []txn.WriteEntry{{OID: key, Kind: txn.Put, Value: []byte("7"), Lasts: 9}},
	}
	verdict, admitted := primary.Admit(put, true)
	require.True(t, admitted, "%+v", verdict)
	require.Equal(t, txn.StatusCommitted, shard.Apply(shard.Applied()+1, primary.Operation()).Verdict.Status)
	require.Equal(t, "7", string(shard.Read(key).Value))
}

// The recordings cannot be made again without the writers of their formats, so none may be lost unnoticed.
func TestRecordedLogsEndInEveryKindOfState(t *testing.T) {
	for format := uint32(1); format <= lastRecordedFormat; format++ {
		var found []string
		for _, log := range readRecording(t, format) {
			found = append(found, endingsOf(format, log.Group, log.Final)...)
		}
		want := []string{"coordinator", "keys", "undecided", "upgraded"}
		if format >= history.FormatMoves {
			want = append(want, "move 1", "move 2", "move 3", "coordinator in a move")
		}
		require.Subset(t, found, want, "format %d", format)
	}
}

// endingsOf names the properties of the state in which a log of a format ends.
func endingsOf(format, group uint32, final recordedState) (endings []string) {
	switch {
	case group == 0 && final.Move != 0:
		return []string{"coordinator in a move"}
	case group == 0:
		return []string{"coordinator"}
	case final.Format != format:
		return []string{"upgraded"}
	case len(final.Keys) == 0:
		return nil
	}
	if final.Prepared > 0 {
		endings = append(endings, "undecided")
	}
	return append(endings, "keys", fmt.Sprint("move ", final.Move))
}
