// Package bank is a workload that transfers money between accounts. Every transfer also writes a marker key with its ID
// on two shards, so every result can be checked against the stored data: the markers of committed transfers exist,
// those of aborted transfers do not, and the sum of all balances is unchanged.
//
// A Ledger is safe for concurrent use. Only one Ledger may run on a cluster, because transfer IDs are unique only
// within it.
package bank
