// Package protocol defines the JSON messages on a driver's standard input and output. Each alternate.Request gets one
// Response, and the zero request asks for the driver's status. A driver that fails exits instead.
package protocol

import (
	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
)

// Response is the result of a turn, or the status.
type Response struct {
	alternate.Response

	// Callers and Cost are the status. Cost has the fields that the driver's build knows.
	Callers int
	Cost    bench.Cost
}
