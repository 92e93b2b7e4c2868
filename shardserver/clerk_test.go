package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// clerk runs one transaction with the real state machine, and stops at the point that the test chooses.
type clerk struct {
	cluster *cluster
	machine *commit.Machine
	events  chan commit.Event
	// dieAt is the number of messages that it sends and receives before it stops; negative means that it does not
	// stop.
	dieAt    int
	messages int
	outcome  *commit.Outcome
}

// newClerk returns a clerk that reads a key of every shard and writes a value to it.
func newClerk(c *cluster, id uint64, value string, dieAt int) *clerk {
	var parts []commit.Part
	for shard := txn.ShardID(1); int(shard) <= len(c.shards); shard++ {
		oid := c.key(shard, 0)
		value := ask(c.t, c.shards[shard].primary(), readRequest(updateMode, oid))
		read := requireOne(c.t, value)
		parts = append(parts, commit.Part{
			Shard: shard,
			Reads: []txn.ReadEntry{{
				OID: oid, Version: txn.Timestamp(read.GetVersion()), At: txn.OpNumber(value.GetRead().GetAt()), Shard: shard,
				Print: read.GetPrint(), Printed: true,
			}},
		})
	}
	for i := range parts {
		parts[i].Writes = []txn.WriteEntry{{OID: parts[i].Reads[0].OID, Kind: txn.Put, Value: []byte(value)}}
	}
	machine, err := commit.New(commit.Options{}, txn.TxnID{Clerk: txn.ClerkID{9}, Sequence: id, Home: 1}, parts, 1)
	require.NoError(c.t, err)
	return &clerk{cluster: c, machine: machine, events: make(chan commit.Event, 1024), dieAt: dieAt}
}

// run drives the transaction to its end, and reports whether the clerk survived.
func (c *clerk) run() (lived bool) {
	actions := c.machine.Start()
	for {
		for _, action := range actions {
			switch action := action.(type) {
			case commit.Send:
				if !c.message() {
					return false
				}
				c.send(action)
			case commit.WantTimestamp:
				c.events <- commit.Timestamp{TS: c.cluster.newTimestamp()}
			case commit.WantTimer:
				time.AfterFunc(time.Duration(action.Millis)*time.Millisecond, func() { c.events <- commit.Timer{Token: action.Token} })
			case commit.Answer:
				c.outcome = &action.Outcome
			case commit.Done:
				require.False(c.cluster.t, action.Contradiction)
				return true
			}
		}
		event := <-c.events
		if _, timer := event.(commit.Timer); !timer && !c.message() {
			return false
		}
		actions = c.machine.Step(event)
	}
}

func (c *clerk) message() bool {
	c.messages++
	return c.dieAt < 0 || c.messages <= c.dieAt
}

func (c *clerk) send(send commit.Send) {
	c.cluster.shards[send.Shard].primary().Handle(clerkRequest(send), time.Time{}, func(response *pb.Response) {
		if send.Kind == commit.EndTxn {
			return
		}
		if refusal := response.GetError(); refusal != nil {
			c.events <- commit.Failed{
				Send: send, Certain: refusal.GetCode() != pb.Code_CODE_OUTCOME_UNKNOWN && refusal.GetCode() != pb.Code_CODE_INTERNAL,
				WrongShard: refusal.GetCode() == pb.Code_CODE_WRONG_SHARD,
			}
			return
		}
		verdict, err := wire.ParseVerdict(response.GetVerdict(), send.Attempt.ID)
		require.NoError(c.cluster.t, err)
		c.events <- commit.Reply{Send: send, Verdict: verdict}
	})
}

func clerkRequest(send commit.Send) *pb.Request {
	switch send.Kind {
	case commit.PrepareTxn:
		return prepareRequest(send.Txn)
	case commit.CommitOnePhase:
		return onePhaseRequest(send.Txn)
	case commit.CommitTxn:
		return commitRequest(send.Attempt)
	case commit.AbortTxn:
		return abortRequest(send.Attempt)
	case commit.Fence:
		return fenceRequest(send.Attempt)
	default:
		return &pb.Request{Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{wire.ID(send.Attempt.ID)}}}}
	}
}

// requireAllDecided checks that nothing is prepared, that no commit lacks its EndTxn, and that there are no
// contradictions. All shards must have the same value, which it returns.
func requireAllDecided(t testing.TB, c *cluster) string {
	t.Helper()
	snapshot, values := c.newTimestamp(), map[string]bool{}
	value := ""
	for shard := range c.shards {
		for _, server := range c.shards[shard].servers {
			sizes := sizesOf(server)
			require.Zero(t, sizes.Prepared, "shard %d", shard)
			require.Zero(t, sizes.Unended, "shard %d", shard)
			require.Zero(t, sizes.InvariantBreaks, "shard %d", shard)
			require.Zero(t, countersOf(server).contradictions, "shard %d", shard)
		}
		read := requireOne(t, ask(t, c.shards[shard].primary(), snapshotRequest(snapshot, c.key(shard, 0))))
		value = string(read.GetValue())
		values[value] = true
	}
	require.Len(t, values, 1, "the shards disagree: %v", values)
	return value
}
