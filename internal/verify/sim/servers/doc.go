// Package servers holds tests that run a whole cluster in one process and in virtual time (testing/synctest). The
// coordinator, shard servers, backends, gRPC sessions and clerks are real; the network, disks and clocks are simulated.
// Start with world_test.go, which builds the cluster, and scenario_test.go.
//
// TestHistories injects random faults from a seed, and checks the history that the clerks observed. It runs on both
// backends, unless -run selects one:
//
//	go test ./internal/verify/sim/servers -run 'TestHistories$/./raft' -seed 1 -seeds 20 -lasts 40s
package servers
