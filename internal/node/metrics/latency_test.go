package metrics_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/metrics"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestRequestLatencies(t *testing.T) {
	failure := func(code pb.Code) *pb.Response {
		return &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: code}}}
	}
	latencies := metrics.NewLatencies()
	for _, request := range []*pb.Request{
		{Body: &pb.Request_Watch{}}, {Body: &pb.Request_Reserve{}}, {Body: &pb.Request_EndTxn{}},
	} {
		require.Nil(t, latencies.RequestObserver(request), "%T", request.GetBody())
	}
	admin := open(t, metrics.Options{Latencies: latencies})
	for kind, requests := range map[string][]*pb.Request{
		"read":      {{Body: &pb.Request_Read{}}},
		"snapshot":  {{Body: &pb.Request_Snapshot{}}},
		"scan":      {{Body: &pb.Request_Scan{}}},
		"commit":    {{Body: &pb.Request_CommitOnePhase{}}, {Body: &pb.Request_CommitNow{}}},
		"prepare":   {{Body: &pb.Request_PrepareTxn{}}, {Body: &pb.Request_PrepareNow{}}},
		"timestamp": {{Body: &pb.Request_Timestamps{}}, {Body: &pb.Request_CommonTimestamp{}}},
	} {
		for _, request := range requests {
			observe := latencies.RequestObserver(request)
			observe(&pb.Response{QueuedMicros: 2e6}, 3*time.Second)
			observe(failure(pb.Code_CODE_DEADLINE), 4*time.Second)
			observe(&pb.Response{Blocked: true}, time.Minute)
			observe(failure(pb.Code_CODE_NOT_PRIMARY), time.Minute)
		}
		_, text := get(t, "http://"+admin.Addr()+"/metrics")
		require.Contains(t, text, fmt.Sprintf("request_duration_seconds_count{kind=%q} %d\n", kind, 2*len(requests)))
		require.Contains(t, text, fmt.Sprintf("request_duration_seconds_sum{kind=%q} %d\n", kind, 5*len(requests)))
	}
}

func TestLatencySeriesDoNotGrowWithShards(t *testing.T) {
	for _, shards := range []int{0, 256} {
		latencies, replicas := metrics.NewLatencies(), make([]metrics.Replica, shards)
		for i := range replicas {
			group, took := uint32(i+1), time.Duration(i*i)*time.Millisecond
			replicas[i] = metrics.Replica{
				Group: group, Replica: 1, Replicator: fakeReplicator{}, Describe: func(*pb.ReplicaStatus, bool) {},
			}
			latencies.RequestObserver(&pb.Request{Group: group, Body: &pb.Request_Read{}})(&pb.Response{}, took)
			latencies.ObserveQueueWait(took)
		}
		admin := open(t, metrics.Options{Latencies: latencies, Replicas: func() []metrics.Replica { return replicas }})
		_, text := get(t, "http://"+admin.Addr()+"/metrics")
		require.Equal(t, shards, strings.Count(text, "\nviewline_serving{"))
		require.Contains(t, text, fmt.Sprintf("queue_wait_seconds_count %d\n", shards))
		require.Equal(t, 126, strings.Count(text, "\nviewline_node_request_duration_seconds_"))
		require.Equal(t, 21, strings.Count(text, "\nviewline_node_queue_wait_seconds_"))
	}
}
