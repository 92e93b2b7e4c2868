// Package cluster runs viewline inside a Go program. Open creates or reopens a persistent single-node store and gives the
// program a clerk. Start runs a whole new cluster in one process, for tests. The other functions set up a cluster's directories
// from a layout, and start one node from its configuration.
//
// Tests of programs that use viewline usually need only package cluster/clustertest, but may import this package too. Within viewline,
// only the benchmark and tests import it.
//
// What runs in production is in package internal/server, and has its names here too. The fields of those types are described there:
//
//	go doc github.com/viewline/viewline/internal/server.Layout
//
// A Cluster and a RunningNode are safe for concurrent use. The functions that set up directories must not run concurrently on the same
// directory.
package cluster
