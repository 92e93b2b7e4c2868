// Package servers holds tests that run a whole cluster in one process and in virtual time (testing/synctest). The
// coordinator, shard servers, backends, gRPC sessions and clerks are real; the network, disks and clocks are simulated.
// Start with world_test.go, which builds the cluster, and scenario_test.go.
//
// TestHistories injects random faults from a seed, and checks the history that the clerks observed. To run many
// seeds:
//
//	make search ONLY=histories
package servers
