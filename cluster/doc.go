// Package cluster runs viewline inside a Go program. [Open] creates or reopens a persistent single-node store, and returns it
// with a clerk. [Start] runs a whole new cluster in one process, for tests. The other functions create a cluster's directories
// from a [Layout], and start one node from its [NodeConfig].
//
// Tests usually need only package cluster/clustertest, which wraps Start. The methods of [Cluster] inject faults.
//
// Many types here are aliases for types of internal packages, where their fields are documented:
//
//	go doc github.com/viewline/viewline/internal/node/config.Layout
//
// A Cluster and a RunningNode are safe for concurrent use. The functions that set up directories must not run concurrently on the same
// directory.
//
// Give your HTTP server its own mux. On http.DefaultServeMux, a dependency registers /debug/vars, which shows the
// program's arguments. gRPC registers /debug/requests there, unless you build with -tags grpcnotrace, and registering
// "GET /" then panics.
package cluster
