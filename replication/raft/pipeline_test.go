package raft

import (
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// rejectingPeers is a Transport whose peers reject all entries.
type rejectingPeers struct{ agreeingPeers }

func (p *rejectingPeers) Send(to replication.ReplicaID, payload []byte) {
	if m, err := decode(payload); err == nil && len(m.GetEntries()) > 0 {
		payload, _ = proto.Marshal(&pb.RaftMessage{Kind: m.GetKind(), Answer: true, Call: m.GetCall()})
		(*p.deliver.Load())(to, payload)
	}
}

// The library reads no response after a rejection, but may go on sending.
func TestPipelineDoesNotBlockAfterRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, _ := lone(t, NewMemoryStorage(), &recordingMachine{}, func(o *Options) {
			o.Transport = &rejectingPeers{}
		})
		p, err := replica.rpc.AppendEntriesPipeline("2", "")
		require.NoError(t, err)
		watchdog := time.AfterFunc(time.Minute, func() { _ = p.Close() })
		for err == nil {
			request := &hraft.AppendEntriesRequest{Term: 2, Entries: entries(1, 1, 1)}
			_, err = p.AppendEntries(request, new(hraft.AppendEntriesResponse))
		}
		require.True(t, watchdog.Stop(), "the sender was blocked")
		require.False(t, (<-p.Consumer()).Response().Success)
		require.NoError(t, p.Close())
	})
}

func TestLargeBatchDoesNotWaitForCommitInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newStallableLeader(t, 3, "")
		start, operation := time.Now(), make([]byte, batchBytesMaxDefault/2)
		for range 8 {
			l.Submit(l.view, operation, func(result replication.Result) { l.results <- result })
		}
		for range 8 {
			require.NoError(t, (<-l.results).Err)
		}
		require.Less(t, time.Since(start), commitIntervalDefault)
	})
}
