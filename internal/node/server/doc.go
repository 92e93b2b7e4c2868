// Package server assembles and runs one node of a cluster: a process with one listener and at most one replica of each group.
//
// [StartReplicas] (node.go) is the place to start reading. For each replica it locks the data directory, opens the backend's
// storage, creates the coordinator or shard server, opens the replica with that server's state machine (replica.go), and adds both
// to the gRPC server. [RunReplicas] adds graceful shutdown and recovery from a full disk.
//
// [OpenStore] (store.go) runs the node of `viewline start`. It creates a single-node store (standalone.go), or founds
// or joins a cluster (join.go), whose coordinator then assigns the replicas (agent.go). The Store and its agent use
// the node. The node and its replicas know only the interface in owner.go.
//
// The subpackages, from the bottom up:
//
//	datadir    identity, format and lock of a data directory
//	openfiles  shares of the limit of open files
//	rpc        listener, client streams, authorization, admin service
//	backend    one adapter for each replication backend
//	config     cluster.toml and node.toml
//	provision  init, join and force
//	budget     shares of memory and disk space
//	formats    upgrades of a log's format
//	audit      the audit file
//	metrics    the admin port: metrics and health checks
//	reconcile  carries out the planner's assignments and orders
//
// Programs outside this module use these packages through package cluster, so most error messages start with "cluster:".
//
// # Goroutines
//
// Besides those of gRPC, the backends and the servers, a node has these long-lived goroutines. Each is the only one
// that changes what it owns. Others read that through an atomic field, or not at all.
//
//	Of            Goroutine             Owns
//	the node      serve                 serveErr
//	              keepMemoryShared      the shards' memory limits; the end of a restore sets them too
//	              watchSickness         conditions, wellPeers, and the reports of peers
//	the router    opener                the connection to the coordinator, until it is made
//	              userPoller            the guard's table of users
//	a replica     keepOpen              storage, closers, hosted, and why the replica is closed
//	              keepSettingsRecorded  the coordinator's record of the group's settings, at a primary
//	              unpinTables           pinsTables, of a shard
//	              keepBackupTimes       the file of backup times, of the coordinator
//	              peerClocks            the other members' clocks, of the coordinator
//	a Store       followSingle          single
//	              keepCertified         the files of its certificate
//	an agent      run                   heartbeats, locations and redirects; it never waits for the disk
//	              doChores              the disk's share of a heartbeat
//	              watchWhileAlone       lonely
//	              watchOwnAddress       nothing; like watchFormerAddress, it can end the node
//	              reconciler jobs       a replica that is being added or removed
//
// The node's log and its audit file each have a queue with a goroutine, so that a blocked writer stops nothing else.
//
// # Locks
//
// Three locks are held across disk I/O. Take them in this order:
//
//  1. Store.mu, while the first joiner makes a store managed
//  2. agent.writeMu, while the node's record is written
//  3. storeDirectory.mu, while the directory is locked again after a remount
//
// All others, such as RunningNode.replicasMu, come last, and guard only a few fields.
//
// # Start and shutdown
//
// A start has these steps. Only a Store has the first and the last.
//
//  1. Lock the directory, listen, and create or join the cluster.
//  2. Set up the budgets and certificates, and open the storage of all replicas in parallel.
//  3. Open the audit file, the gRPC server and the router.
//  4. Open the replicas in parallel. The node serves as soon as one is open.
//  5. Start the tasks of the replicas and of the node, and open the admin port.
//  6. Start the agent, or move a standalone store to its address. An embedded store finishes due checkpoints.
//
// A shutdown has these. Close omits the second.
//
//  1. Stop the tasks of the node and its owner, which fixes the set of replicas, and then those of the replicas.
//  2. Call owner.beforeDrain, hand over the primaries, and finish the requests in flight.
//  3. Stop watchSickness, which lets a drain get past a hung disk. Close the admin port and the gRPC server.
//  4. Close the replicas in parallel: each one's server, backend, storage and directory, in this order.
//  5. Close the router and the audit file, and wait for the log. A Store then unlocks its directory.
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
