// Package trace describes what replicas do as a stream of events, for `viewline trace` and the console. Real and simulated nodes
// share it.
package trace
