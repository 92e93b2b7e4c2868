package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Latencies holds the latency histograms of a node. All its replicas share them, so the number of series does not
// depend on the number of shards, and no count is lost when a replica moves away. It is safe for concurrent use.
type Latencies struct {
	requests   *prometheus.HistogramVec
	queueWaits prometheus.Histogram

	read, snapshot, scan, commit, prepare, timestamp func(*pb.Response, time.Duration)
}

// NewLatencies returns empty histograms. Every series exists from the start, so that rates include the first request.
func NewLatencies() *Latencies {
	requests, queueWaits := latencyMetrics()
	l := &Latencies{
		requests:   prometheus.NewHistogramVec(latencyOptions(requests), []string{requests.label}),
		queueWaits: prometheus.NewHistogram(latencyOptions(queueWaits)),
	}
	l.read, l.snapshot, l.scan = l.newObserver("read"), l.newObserver("snapshot"), l.newObserver("scan")
	l.commit, l.prepare, l.timestamp = l.newObserver("commit"), l.newObserver("prepare"), l.newObserver("timestamp")
	return l
}

func latencyOptions(m metric) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Name: m.name, Help: m.help, Buckets: []float64{ // the alerts select 0.5 and 1
		0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 60,
	}}
}

// newObserver returns the function that records the requests of one kind. It leaves out the time in the wait queues,
// which has its own histogram, and the responses that only make the client ask again.
func (l *Latencies) newObserver(kind string) func(*pb.Response, time.Duration) {
	histogram := l.requests.WithLabelValues(kind)
	return func(response *pb.Response, elapsed time.Duration) {
		if response.GetBlocked() || response.GetError().GetCode() == pb.Code_CODE_NOT_PRIMARY {
			return
		}
		queued := time.Duration(response.GetQueuedMicros()) * time.Microsecond
		histogram.Observe(max(elapsed-queued, 0).Seconds())
	}
}

// RequestObserver implements rpc.Options.RequestObserver. It selects the requests on a transaction's critical path.
// Long polls, deferred decisions and administrative requests can be slow by design.
func (l *Latencies) RequestObserver(request *pb.Request) func(*pb.Response, time.Duration) {
	switch request.GetBody().(type) {
	case *pb.Request_Read:
		return l.read
	case *pb.Request_Snapshot:
		return l.snapshot
	case *pb.Request_Scan:
		return l.scan
	case *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		return l.commit
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow:
		return l.prepare
	case *pb.Request_Timestamps, *pb.Request_CommonTimestamp:
		return l.timestamp
	default:
		return nil
	}
}

// ObserveQueueWait implements shardserver.Options.ObserveQueueWait. It does nothing if l is nil.
func (l *Latencies) ObserveQueueWait(waited time.Duration) {
	if l != nil {
		l.queueWaits.Observe(waited.Seconds())
	}
}
