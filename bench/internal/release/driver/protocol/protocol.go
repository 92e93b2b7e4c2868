// Package protocol defines the JSON messages on a driver's standard input and output. Each Request gets one Response.
// A driver that fails exits instead.
package protocol

import "time"

// Request asks for a turn of load. The zero value asks for the driver's status.
type Request struct {
	// LeadIn operations, at least one, complete before the timed ones.
	LeadIn, Timed int
}

// Response is the result of a turn, or the status.
type Response struct {
	// Elapsed is the time from the completion of the lead-in to that of the last timed operation.
	Elapsed time.Duration
	// Completed counts all operations of the turn, including those that were in flight at its end.
	Completed int
	// Latencies are those of all operations after the lead-in.
	Latencies []time.Duration

	// Callers and Fsyncs are the status. Fsyncs counts from the start of the cluster.
	Callers int
	Fsyncs  uint64
}
