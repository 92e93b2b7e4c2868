// Package mixed is a workload that runs all kinds of transactions on a few keys: scans concurrent with inserts and
// deletes, atomic operations, conditions, bounded additions, writes with a TTL, DeleteRange, CompareAndSet, ViewAgo and
// ViewAt. Watchers follow the keys throughout.
//
// Check verifies that the history is strictly serializable, and that every watcher received every change once and in
// order.
package mixed
