// Package mixed is a workload that runs all kinds of transactions on a few keys: scans concurrent with inserts and
// deletes, atomic operations, conditions, bounded additions, writes with a TTL, DeleteRange, CompareAndSet, ViewAgo and
// ViewAt. Goroutines share some transactions and snapshots, and some transactions append stamped entries to a log.
// Watchers follow the keys throughout, and a follower polls the log.
//
// Check verifies that the history is strictly serializable, and that the watchers and the follower received every
// change once and in order.
package mixed
