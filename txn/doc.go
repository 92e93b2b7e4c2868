// Package txn defines the types that clerks, shards and the coordinator share: timestamps, transaction and attempt
// ids, read and write sets (types.go), the shards' verdicts (verdict.go) and the limits (limits.go). An OID is a key.
//
// The protocol is in the subpackages: commit is the clerk's side of two-phase commit, history validates and stores
// transactions on a shard, and terminate finishes the transactions of a failed clerk.
//
// This package imports no other package of viewline. Its types are plain values, which are safe for concurrent use as
// long as they are not modified.
package txn
