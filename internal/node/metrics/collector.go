package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/local"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// coordinatorGroup is the id of the coordinator's group.
const coordinatorGroup = 0

// Replica is a replica whose metrics are exported.
type Replica struct {
	Group, Replica uint32
	// Replicator provides the Status, and the Measures if it is a replication.Measurer.
	Replicator replication.Replicator
	// Describe adds the status of the replica's server, as in rpc.Handler.
	Describe func(status *pb.ReplicaStatus, stateHash bool)
	// Data is the replica's directory, whose free space is exported; "" for none.
	Data string
	// Disk is as in rpc.Replica.
	Disk *diskspace.Gauge
	// Condition is how a sickness of the node affects the replica.
	Condition health.Condition
}

// collector produces the metrics of a node for each scrape.
type collector struct {
	node                                              func() map[string]uint64
	replicas                                          func() []Replica
	nodeRows, replicaRows, shardRows, coordinatorRows []describedMetric
}

// describedMetric is a metric with its Prometheus description.
type describedMetric struct {
	metric
	description *prometheus.Desc
}

func newCollector(node func() map[string]uint64, replicas func() []Replica) *collector {
	return &collector{
		node: node, replicas: replicas, nodeRows: describe(nodeMetrics()), replicaRows: describe(replicaMetrics(), "group", "replica"),
		shardRows: describe(shardMetrics(), "group", "replica"), coordinatorRows: describe(coordinatorMetrics(), "group", "replica"),
	}
}

func describe(rows []metric, labels ...string) []describedMetric {
	result := make([]describedMetric, len(rows))
	for i, row := range rows {
		all := labels
		if row.label != "" {
			all = append(slices.Clone(labels), row.label)
		}
		result[i] = describedMetric{row, prometheus.NewDesc(row.name, row.help, all, nil)}
	}
	return result
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, rows := range [][]describedMetric{c.nodeRows, c.replicaRows, c.shardRows, c.coordinatorRows} {
		for _, row := range rows {
			to <- row.description
		}
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	values := map[string]uint64{"clock_microseconds": uint64(time.Now().UnixMicro())}
	values["log_writes.io_uring"], values["log_writes.portable"] = fastio.SyncedWrites()
	maps.Copy(values, c.node())
	for _, row := range c.nodeRows {
		row.collect(to, replication.Measures{Values: values}, nil)
	}
	if c.replicas == nil {
		return
	}
	for _, r := range c.replicas() {
		labels := []string{strconv.FormatUint(uint64(r.Group), 10), strconv.FormatUint(uint64(r.Replica), 10)}
		replicated, served := r.measure()
		for _, row := range c.replicaRows {
			row.collect(to, replicated, labels)
		}
		rows := c.shardRows
		if r.Group == coordinatorGroup {
			rows = c.coordinatorRows
		}
		for _, row := range rows {
			row.collect(to, served, labels)
		}
	}
}

// report takes a snapshot of the replica's status.
func (r *Replica) report() *replicaReport {
	asked := &replicaReport{status: r.Replicator.Status(), server: &pb.ReplicaStatus{Counters: map[string]uint64{}}}
	if measurer, ok := r.Replicator.(replication.Measurer); ok {
		asked.measures = measurer.Measure()
	} else {
		asked.measures.Values = maps.Clone(asked.status.Counters)
	}
	if asked.measures.Values == nil {
		asked.measures.Values = map[string]uint64{}
	}
	r.Describe(asked.server, false)
	asked.server.Serving = asked.server.GetServing() && !r.Condition.Refuses
	_, asked.problem = local.Problem(&asked.status, asked.measures.Values, asked.server.GetServing(), r.Disk, r.Condition)
	return asked
}

// measure returns the measurements of the replicator and of its server.
func (r *Replica) measure() (replicated, served replication.Measures) {
	asked := r.report()
	status := &asked.status
	for name, value := range map[string]uint64{
		"view": uint64(status.View), "op": uint64(status.Op), "commit": uint64(status.Commit), "applied": uint64(status.Applied),
		"checkpoint": uint64(status.Checkpoint), "leading": boolValue(status.Leading), "failed": boolValue(status.Failure != nil),
		"serving": boolValue(asked.server.GetServing()), "ready": boolValue(asked.unreadyReason() == ""), "members": uint64(len(status.Members)),
	} {
		asked.measures.Values[name] = value
	}
	for _, cause := range []health.Cause{health.DiskStalled, health.DiskSlow, health.CutOff} {
		asked.measures.Values["sick."+string(cause)] = boolValue(r.Condition.Cause == cause)
	}
	if free, total, known := diskspace.Measure(r.Data); known {
		asked.measures.Values["disk_free"], asked.measures.Values["disk_size"] = free, total
	}
	return asked.measures, replication.Measures{Values: asked.server.GetCounters()}
}

func boolValue(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}

// collect creates the metrics of a row. Missing values are skipped, because not every backend has all of them.
func (d *describedMetric) collect(to chan<- prometheus.Metric, from replication.Measures, labels []string) {
	switch {
	case d.histogram:
		if h, ok := from.Histograms[d.source]; ok {
			to <- histogram(d.description, h, labels)
		}
	case d.label == "":
		if value, ok := from.Values[d.source]; ok {
			to <- d.value(value, labels)
		}
	default:
		for name, value := range from.Values {
			if rest, ok := strings.CutPrefix(name, d.source); ok {
				to <- d.value(value, append(slices.Clone(labels), rest))
			}
		}
	}
}

func (d *describedMetric) value(value uint64, labels []string) prometheus.Metric {
	unit := d.unit
	unit = cmp.Or(unit, 1)
	return prometheus.MustNewConstMetric(d.description, d.kind, float64(value)*unit, labels...)
}

// histogram converts a histogram to the form of Prometheus, in which each bucket includes the ones before it.
func histogram(description *prometheus.Desc, h replication.Histogram, labels []string) prometheus.Metric {
	buckets, total := make(map[float64]uint64, len(h.Bounds)), uint64(0)
	for i, count := range h.Counts {
		total += count
		if i < len(h.Bounds) {
			buckets[h.Bounds[i]] = total
		}
	}
	return prometheus.MustNewConstHistogram(description, total, h.Sum, buckets, labels...)
}
