// Package bank transfers money between accounts and keeps a record of the results. It is the workload of the demo
// and of the chaos tests. Every transfer also writes a record with its own id on two shards. So in the end every
// answer can be checked against the stored data: transfers reported as committed are there, transfers reported as
// aborted are not, and the total amount of money is unchanged.
//
// It uses only the clerk. A Ledger is safe for concurrent use.
package bank
