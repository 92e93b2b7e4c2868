package backends

import (
	"encoding/json"

	"github.com/viewline/viewline/replication"
)

// The requests to a replica's process, which handles one at a time. The comments name the bodies.
const (
	verbListen   = "listen" // listenRequest; returns the address
	verbOpen     = "open"   // openRequest
	verbMeter    = "meter"  // Meter
	verbLoad     = "load"   // loadRequest; stops the previous load
	verbLap      = "lap"    // Lap
	verbStopLoad = "rest"   // stops the load; returns the Outcomes of all loads
	verbTrace    = "trail"  // trace
	verbEnd      = "end"    // closes the replica and exits

	verbFilter        = "filter"         // filterRequest
	verbElectionStart = "election-start" // returns the time, or null
)

// request is sent to a replica's process.
type request struct {
	Number uint64          `json:"number"`
	Verb   string          `json:"verb"`
	Body   json.RawMessage `json:"body,omitempty"`
}

// response answers the request with the same number. Number 0 is a notification of the first committed operation in a
// view.
type response struct {
	Number    uint64                 `json:"number"`
	Error     string                 `json:"error,omitempty"`
	Body      json.RawMessage        `json:"body,omitempty"`
	Committed replication.ViewNumber `json:"committed,omitempty"`
}

type listenRequest struct {
	// Audit asks the kernel to trace fsyncs, if it can.
	Audit bool `json:"audit"`
}

type openRequest struct {
	Backend   string                           `json:"backend"`
	Self      replication.ReplicaID            `json:"self"`
	Members   map[replication.ReplicaID]string `json:"members"`
	Directory string                           `json:"directory"`
	Terms     Terms                            `json:"terms"`
	// Detours are those of transport.Local.
	Detours map[uint32]string `json:"detours"`
}

// trace is the data from one process for a Policy.
type trace struct {
	// Audited is set if the kernel traced the fsyncs. Fsyncs are their start times, and Spans the times of the
	// operations.
	Audited bool     `json:"audited"`
	Fsyncs  []uint64 `json:"fsyncs"`
	Spans   []span   `json:"spans"`
}

// Meter is a process's resource usage so far, and the state of its replica.
type Meter struct {
	CPUSeconds float64 `json:"cpu_seconds"`
	// Fsyncs is the backend's own count. Frames counts the protocol messages sent, Bytes their payloads, and Flushes
	// the writes that sent them in batches. BytesReceived counts received payloads, and BytesFetched received
	// checkpoints.
	Fsyncs        uint64 `json:"fsyncs"`
	Frames        uint64 `json:"frames"`
	Flushes       uint64 `json:"flushes"`
	Bytes         uint64 `json:"bytes"`
	BytesReceived uint64 `json:"bytes_received"`
	BytesFetched  uint64 `json:"bytes_fetched"`

	Leading  bool                   `json:"leading"`
	Protocol string                 `json:"protocol"`
	View     replication.ViewNumber `json:"view"`
	Commit   replication.OpNumber   `json:"commit"`
	Applied  replication.OpNumber   `json:"applied"`
	State    State                  `json:"state"`
	Outcomes Outcomes               `json:"outcomes"`
	Failure  string                 `json:"failure,omitempty"`
}
