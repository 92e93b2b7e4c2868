// Package protocol defines the JSON messages on a driver's standard input and output. Each alternate.Request gets one
// Response, and the zero request asks for the driver's status. A driver that fails exits instead.
package protocol

import "github.com/viewline/viewline/bench/internal/alternate"

// Response is the result of a turn, or the status.
type Response struct {
	alternate.Response

	// Callers and Fsyncs are the status. Fsyncs counts from the start of the cluster.
	Callers int
	Fsyncs  uint64
}
