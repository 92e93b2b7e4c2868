// Package process runs a cluster as child processes on one machine, one per node, for the demo, chaos tests and
// benchmarks. The processes can be killed, suspended, resumed and restarted. The binary must have the commands
// `coordinator --config FILE` and `shardserver --config FILE`, and `node --config FILE --config FILE ...` if replicas
// of several groups share an address.
//
// Start reading at Start. A Cluster is safe for concurrent use. Close kills all processes; on Linux they also die with
// this process.
package process
