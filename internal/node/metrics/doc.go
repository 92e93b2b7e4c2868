// Package metrics exports a node's counters and measurements to Prometheus. It serves them, together with the
// profiles of the Go runtime, on a separate port for the operator, the admin port. For each scrape it
// reads the status, measurements and counters of the replicators, handlers and the node. Only the histograms of
// Latencies are stored here.
//
// table.go lists the metrics. docs/reference/METRICS.md is generated from it, and a test compares that page with a running cluster.
//
// This is the only package that imports Prometheus. An Admin is safe for concurrent use.
package metrics
