// Package bench measures and verifies transactions under contention. Every run is recorded and replayed in timestamp
// order, and its figures count only with the verdict SERIALIZABLE.
//
// This is an implementation package. Use it through `viewline bench`.
//
// By default the load is closed-loop: each caller starts its next operation when the previous one returns. Keys follow
// a Zipf distribution of any skew.
//
// Start reading at Run, which measures a Target with the given Options. StartCluster starts a Target of local
// processes. `viewline bench` is the command for this package; package sweep runs many settings, and package report
// plots them.
package bench
