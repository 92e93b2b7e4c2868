// Package bench measures and verifies transactions under contention. Every run is recorded and replayed in timestamp
// order, and its figures count only with the verdict SERIALIZABLE.
//
// To measure your own transactions, implement [Workload]. Package cmd/viewline/benchmain turns it into a program, as
// in examples/workload. To run from several processes, call [Load], [RunClient] in each, [Merge] and [Unload].
//
// By default the load is closed-loop: each caller starts its next operation when the previous one returns. Keys follow
// a Zipf distribution of any skew.
//
// Start reading at Run, which measures a Target with the given Options. StartCluster starts a Target of local
// processes. `viewline bench` is the command for this package; package sweep runs many settings, and package report
// plots them.
package bench
