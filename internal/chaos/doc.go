// Package chaos tests a cluster of separate processes on one machine by injecting faults under load:
//   - It kills primaries and whole shards, and stops primaries until they are replaced and then continues them.
//   - It cuts replicas, groups and clerks off from each other, and makes links slow, stalled, broken or corrupting.
//   - It changes the members of groups with the program's own commands, and disturbs another replica meanwhile.
//   - It deletes the data of replicas.
//   - It makes a whole shard unavailable for minutes, and measures the effect on transactions of the other shards.
//
// In the end, every answer that a clerk received is compared with the stored data, the states of the replicas are
// compared with each other, and the history of single objects is checked for linearizability. Most of these checks
// also run after each membership change. Some clients use all kinds of transactions, whose history must be strictly serializable, and
// watchers must have been told every change once and in order, whatever happened to their connections and to the primaries.
//
// If too little happened to prove anything, the run is void, which is an error too. The command line imports this
// package.
package chaos
