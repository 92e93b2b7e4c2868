package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	"github.com/viewline/viewline/internal/parts/service"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// run is a call of Update that appends a letter to a key of shard 1. Without a priority it is that of an older clerk.
type run struct {
	c        *cluster
	s        *sequence
	caller   service.Caller
	oid      string
	claim    uint64
	priority txn.Timestamp
	timeout  time.Duration
	value    *pb.Value
	at       uint64
	ts       txn.Timestamp // from the shard, or 0
}

func (r *run) send(request *pb.Request) *pending {
	request.Priority, request.LeaseMillis = uint64(r.priority), uint32(r.timeout.Milliseconds())
	p := &pending{}
	server := r.c.shards[1].primary()
	server.HandleFrom(r.caller, withShares(server, request), time.Time{}, p.respond)
	return p
}

func (r *run) read() *pending {
	request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
	request.GetRead().Claim = r.claim
	return r.send(request)
}

// mustOnlyRead is mustRead for a transaction that says that it will not write the key.
func (r *run) mustOnlyRead(t *testing.T) *pb.Response {
	t.Helper()
	request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
	request.GetRead().Claim, request.GetRead().ReadOnly = r.claim, []byte{1}
	response := r.send(request).await(t)
	r.got(response.GetRead())
	return response
}

func (r *run) got(response *pb.ReadResponse) {
	r.value, r.at, r.ts = response.GetValues()[0], response.GetAt(), txn.Timestamp(response.GetTimestamp())
}

// mustRead reads the key, and requires that the read does not wait.
func (r *run) mustRead(t *testing.T) *pb.Response {
	t.Helper()
	read := r.read()
	require.True(t, read.done(), "the read waits")
	r.got(read.await(t).GetRead())
	return read.await(t)
}

func (r *run) transaction(letter string, shards ...txn.ShardID) *txn.Transaction {
	ts := r.ts
	if r.ts = 0; ts == 0 {
		ts = r.c.newTimestamp()
	}
	t := r.s.transaction(ts, shards, string(r.value.GetValue())+letter, r.oid)
	t.Reads = []txn.ReadEntry{{
		OID: r.oid, Version: txn.Timestamp(r.value.GetVersion()), At: txn.OpNumber(r.at), Shard: 1, Print: r.value.GetPrint(), Printed: r.priority != 0,
	}}
	return t
}

func (r *run) request(letter string) *pb.Request {
	request := onePhaseRequest(r.transaction(letter, 1))
	request.GetCommitOnePhase().Claim = r.claim
	return request
}

func (r *run) commit(letter string) *pending { return r.send(r.request(letter)) }

func (r *run) mustCommit(t *testing.T, letter string) {
	t.Helper()
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, r.commit(letter).await(t))
}

func (r *run) prepare(letter string) (*pending, txn.Attempt) {
	transaction := r.transaction(letter, 1, 2)
	request := prepareRequest(transaction)
	request.GetPrepareTxn().Claim = r.claim
	return r.send(request), transaction.Attempt
}

func (r *run) reserve(action pb.ReserveAction) *pending {
	return r.send(&pb.Request{Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: r.claim, Action: action}}})
}

// newRuns writes the value "0", and returns runs for that key, the oldest first.
func newRuns(t *testing.T, c *cluster, count int) []*run {
	t.Helper()
	s := &sequence{}
	s.put(t, c, 1, c.key(1, 0), "0")
	runs := make([]*run, count)
	for i := range runs {
		runs[i] = &run{c: c, s: s, oid: c.key(1, 0), claim: uint64(i + 1), priority: c.newTimestamp()}
	}
	return runs
}

// contenders returns runs of an older clerk that have all read the value "0".
func contenders(t *testing.T, c *cluster, count int) []*run {
	t.Helper()
	runs := newRuns(t, c, count)
	for _, r := range runs {
		r.priority = 0
		r.mustRead(t)
	}
	return runs
}

// withCluster runs a scenario, and checks that it leaves nothing in the queues.
func withCluster(t *testing.T, play func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, func(o *Options) { o.InDoubtAge, o.terminateEarlyAfter = time.Hour, -1 })
		defer c.close()
		play(t, c)
		pass(timeouts.PriorityWindow + time.Second)
		server := c.shards[1].primary()
		left := inStep(server, server.queues.Stats)
		require.Equal(t, waitqueue.Stats{Expired: left.Expired, Refused: left.Refused}, left)
		require.Zero(t, inStep(server, func() int64 { return server.requestBytes }))
	})
}
