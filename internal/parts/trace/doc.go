// Package trace describes what replicas do as a stream of events, for `viewline trace` and the console. Real and simulated nodes
// share it.
//
// A process has one [Tap], and each of its replicas a [Probe], which the backend, the server and the stream layer call. While
// nobody is subscribed, a Probe only records changes of view, status and membership; every other call costs one atomic load. Each
// [Subscription] samples on its own, before an event is built (sample.go). A recording is the events in JSON Lines.
package trace
