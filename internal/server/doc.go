// Package server assembles and runs one node of a cluster: a process with one listener and at most one replica of each group.
//
// [StartReplicas] (node.go) is the place to start reading. For each replica it locks the data directory, opens the backend's
// storage, creates the coordinator or shard server, opens the replica with that server's state machine (replica.go), and adds both
// to the gRPC server. [RunReplicas] adds graceful shutdown and recovery from a full disk.
//
// [OpenStore] (store.go) runs the node of `viewline start`. It creates a single-node store (standalone.go), or founds
// or joins a cluster (join.go), whose coordinator then assigns the replicas (agent.go).
//
// The subpackages, from the bottom up:
//
//	datadir    identity, format and lock of a data directory
//	rpc        listener, client streams, authorization, admin service
//	backend    one adapter for each replication backend
//	config     cluster.toml and node.toml
//	provision  init, join and force
//	metrics    the admin port: metrics and health checks
//	reconcile  carries out the planner's assignments and orders
//
// Programs outside this module use these packages through package cluster, so most error messages start with "cluster:".
//
// # Adding a replication backend
//
//  1. Implement [replication.Replicator] in a new package replication/NAME, on top of replication/transport. Optional interfaces
//     enable further features: [replication.Reconfigurer] (`viewline member`, `init --join` and `upgrade`),
//     [replication.PrimaryTransferer] (`viewline transfer` and handover at shutdown), [replication.StaleReader] (reads at backups)
//     and [replication.Measurer] (histograms). replication/raft is the model; its subpackage streams adapts the transport.
//  2. Pass the conformance suite, replication/replicationtest. Copy replication/raft/conformance_test.go and
//     conformance_e2e_test.go.
//  3. Implement [backend.Backend] in backend/NAME.go, and add it to [backend.All]. Validate rejects the settings that the backend
//     lacks, and CanForce returns false, because provision.PlanForce reads only the storage of VR.
//  4. Export the name next to BackendRaft in packages config and cluster, and add it to the help of --backend, to
//     docs/reference/CONFIGURATION.md and, with its files, to docs/internals/FORMATS.md.
//
// After step 3, `backend = "NAME"` works in cluster.toml and in cluster.Options. The shard server, the coordinator and the clerk
// need no change. The test and benchmark tools list the backends themselves: packages chaos, demo and bench.
package server
