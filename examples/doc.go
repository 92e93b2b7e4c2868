// Package examples contains small programs and sample files. transfer and visits embed the store, shop uses a typed
// table, and http uses the HTTP gateway from other languages. kvhttp and metadata replicate their own state machines
// with replication/vr. workload benchmarks its own transactions.
package examples
