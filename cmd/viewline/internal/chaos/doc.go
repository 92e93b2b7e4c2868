// Package chaos injects faults into a cluster of processes on one machine, under load, and checks the results. The
// faults are:
//   - Processes: primaries and whole shards are killed, and primaries are stopped until another replica has taken over.
//   - Links: replicas, groups and clerks are partitioned, and links are slowed, stalled, reset or corrupted.
//   - Membership: members are changed with the viewline commands while another replica fails.
//   - Disks: the data of a replica is deleted.
//   - Outages: a whole shard is unavailable for minutes, and the throughput of the other shards is measured.
//
// With Options.Moves, slots move between the shards throughout. With Options.Joined, the nodes run `viewline start
// --join`, and the steps of joinedsteps.go replace these faults; joinedchecks.go has what is checked on the way. The
// steps of sick.go add disks that hang, are slow or fail for a while, single failed links, and slow name lookups.
//
// The workloads are in load.go. At the end, every result that a clerk returned is compared with the stored data, the
// replicas of each group must have equal states, the history of single keys must be linearizable, and the history of
// the mixed workload must be strictly serializable. Watchers must have received every change once and in order, despite
// broken connections and failovers. The balances and the replica states are also checked after each membership change.
//
// A run with too little activity to prove anything is void, which is also an error. Start reading at Run, and then at
// run.injectAndHeal.
package chaos
