package backends

import (
	"encoding/json"

	"github.com/viewline/viewline/replication"
)

// The requests to a replica's process, which handles one at a time.
const (
	verbListen    = "listen"    // listenRequest: an address in return
	verbOpen      = "open"      // openRequest
	verbMeter     = "meter"     // Meter
	verbLoad      = "load"      // loadRequest; ends the previous load
	verbLap       = "lap"       // Lap
	verbRest      = "rest"      // Outcomes of all loads so far, after every proposer has had its last answer
	verbTrail     = "trail"     // trail
	verbProfile   = "profile"   // profileRequest
	verbUnprofile = "unprofile" // ends the profile
	verbEnd       = "end"       // closes the replica and ends the process
)

// request is sent to a replica's process.
type request struct {
	Number uint64          `json:"number"`
	Verb   string          `json:"verb"`
	Body   json.RawMessage `json:"body,omitempty"`
}

// reply is sent back. A reply with number 0 is not an answer, but reports the first committed operation of a view.
type reply struct {
	Number    uint64                 `json:"number"`
	Error     string                 `json:"error,omitempty"`
	Body      json.RawMessage        `json:"body,omitempty"`
	Committed replication.ViewNumber `json:"committed,omitempty"`
}

type listenRequest struct {
	// Address is where the replica listened before its restart; empty: any port on loopback.
	Address string `json:"address"`
	// Audit: the kernel is asked to report fsyncs, if it can.
	Audit bool `json:"audit"`
}

type openRequest struct {
	Backend    string                           `json:"backend"`
	Durability string                           `json:"durability"`
	Self       replication.ReplicaID            `json:"self"`
	Members    map[replication.ReplicaID]string `json:"members"`
	Directory  string                           `json:"directory"`
	// Create: this is the replica's first start.
	Create bool  `json:"create"`
	Terms  Terms `json:"terms"`
}

type profileRequest struct {
	File string `json:"file"`
}

// trail is one process's data about a backend's policy.
type trail struct {
	// Audited: the kernel reported the fsyncs. Fsyncs are the times when they began, and Spans the times of the
	// operations.
	Audited bool     `json:"audited"`
	Fsyncs  []uint64 `json:"fsyncs"`
	Spans   []span   `json:"spans"`
}

// Meter is what a process has used so far, and the state of its replica.
type Meter struct {
	CPUSeconds float64 `json:"cpu_seconds"`
	// Fsyncs are those that the backend itself counts. Frames are the messages of the protocol, Bytes their payloads;
	// Flushes count the writes that sent them, several at a time. BytesFetched are received bytes of checkpoints.
	// Both numbers of bytes count what was received.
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
	// Log is the backend's name for its kind of log.
	Log      string   `json:"log"`
	State    State    `json:"state"`
	Outcomes Outcomes `json:"outcomes"`
	Failure  string   `json:"failure,omitempty"`
}
