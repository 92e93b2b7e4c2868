package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// writing returns a transaction of shard 1 with one write of the given kind.
func (s *sequence) writing(c *cluster, write txn.WriteEntry) *txn.Transaction {
	t := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", write.OID)
	t.Writes = []txn.WriteEntry{write}
	return t
}

func TestShardEvaluatesConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		provided := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", x)
		provided.Conditions = []txn.Condition{{OID: x}}
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(provided)))
		provided = s.transaction(c.newTimestamp(), []txn.ShardID{1}, "new", x)
		provided.Conditions = []txn.Condition{{OID: x}}
		verdict := requireStatus(t, txn.StatusRefused, txn.ConditionFailed, ask(t, server, onePhaseRequest(provided)))
		require.Equal(t, [][]byte{[]byte(x)}, verdict.GetOids())
	})
}

// Clerks without fingerprints can use keys on which other clerks use atomic operations or TTLs.
func TestOldClerksReadResultsOfAtomicOps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s, x, lease := c.shards[1].primary(), &sequence{}, c.key(1, 0), c.key(1, 1)
		commit := func(t2 *txn.Transaction) *pb.Verdict { return ask(t, server, onePhaseRequest(t2)).GetVerdict() }
		slow := s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Append, Value: []byte("a")})
		commit(s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Append, Value: []byte("b")}))
		held := s.writing(c, txn.WriteEntry{OID: lease, Kind: txn.Put, Value: []byte("held"), Lasts: 1000})
		commit(held)
		read := func(oid string) *txn.Transaction {
			response := ask(t, server, readRequest(updateMode, oid))
			value := response.GetRead().GetValues()[0]
			reader := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "saw "+string(value.GetValue()), c.key(1, 2))
			reader.Reads = []txn.ReadEntry{{OID: oid, Version: txn.Timestamp(value.GetVersion()), At: txn.OpNumber(response.GetRead().GetAt()), Shard: 1}}
			return reader
		}
		reader, holder, late := read(x), read(lease), read(lease)
		require.Equal(t, pb.Reason_REASON_READ_BY_LATER, commit(slow).GetReason(), "no write commits below their read")
		require.Equal(t, pb.Status_STATUS_COMMITTED, commit(reader).GetStatus())
		require.Equal(t, pb.Status_STATUS_COMMITTED, commit(holder).GetStatus())

		time.Sleep(2 * time.Second)
		late.TS = c.newTimestamp()
		require.Equal(t, pb.Reason_REASON_STALE_READ, commit(late).GetReason())
		reader = read(lease)
		require.Equal(t, uint64(held.TS+txn.TimestampAt(1000)), uint64(reader.Reads[0].Version), "when it expired")
		require.Equal(t, pb.Status_STATUS_COMMITTED, commit(reader).GetStatus())
	})
}

func TestCheckpointKeepsAtomicOps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, keepInDoubt)
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for i, kind := range []txn.WriteKind{txn.Put, txn.Add, txn.Max, txn.Min, txn.Append, txn.SetIfAbsent, txn.Delete, txn.SetIfAbsent} {
			write := txn.WriteEntry{OID: c.key(1, 0), Kind: kind, Value: []byte{'0' + byte(i)}}
			if kind == txn.Delete {
				write.Value = nil
			}
			if kind == txn.Put || kind == txn.SetIfAbsent {
				write.Lasts = 100_000
			}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(s.writing(c, write))))
		}
		several := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "prepared", c.key(1, 3))
		several.Writes[0].Lasts = 5
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(several)))
		other := otherReplica(t)
		require.NoError(t, other.Machine().Restore(checkpointOf(t, server)))
		require.Equal(t, inStep(server, server.state.Hash), inStep(other, other.state.Hash))
	})

	compacted := history.Object{OID: "x", Versions: []history.Version{{TS: 9, Installed: 3, Kind: txn.Put, Value: []byte("ab"), Expires: 20, Print: 1 << 63}}}
	message, err := checkpointRecord(compacted)
	require.NoError(t, err)
	record, err := parseCheckpointRecord(message)
	require.NoError(t, err)
	require.Equal(t, compacted, record)
}

// A replica of any release that has Add can apply the log entry of a bounded one.
func TestABoundedAddIsLoggedAsAPlainOne(t *testing.T) {
	plain := &txn.Transaction{
		Attempt: txn.Attempt{ID: txn.TxnID{Home: 1}, Number: 1, TS: 1}, Participants: []txn.ShardID{1},
		Writes: []txn.WriteEntry{{OID: "x", Kind: txn.Add, Value: []byte("1")}},
	}
	bounded := *plain
	bounded.Writes = []txn.WriteEntry{{OID: "x", Kind: txn.Add, Value: []byte("1"), Bounds: &txn.Bounds{Upper: 9}}}
	require.Equal(t, encodeDecided(plain, true), encodeDecided(&bounded, true))
}
