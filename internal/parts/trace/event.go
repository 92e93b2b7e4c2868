package trace

// Kind says which body of an Event is set.
type Kind string

// The kinds of events. Nodes emit the first four.
const (
	KindReplica Kind = "replica"
	KindMessage Kind = "message"
	KindEntry   Kind = "entry"
	KindRequest Kind = "request"
	KindFault   Kind = "fault"
)

// Event is one thing that happened at a replica, or a fault. Its JSON encoding is used on the wire, in
// recordings and by the console's page. It never contains a value or a credential.
//
// Timestamps of transactions are decimal strings in JSON, because JavaScript numbers have only 53 bits.
type Event struct {
	Kind Kind `json:"kind"`
	// Time is in microseconds since the Unix epoch on the node's clock, or since the start of a simulation.
	Time int64  `json:"time"`
	Node string `json:"node,omitempty"`
	// Seq orders the events of one process. Dropped counts the events that the subscriber lost just before this one.
	Seq     uint64 `json:"seq,omitempty"`
	Dropped uint64 `json:"dropped,omitempty"`
	// Sample is N if the node keeps only one transaction in N, and this event was chosen that way.
	Sample  uint32 `json:"sample,omitempty"`
	Group   uint32 `json:"group"` // 0: the coordinator
	Replica uint32 `json:"replica,omitempty"`

	State   *ReplicaState `json:"state,omitempty"`
	Message *Message      `json:"message,omitempty"`
	Entry   *Entry        `json:"entry,omitempty"`
	Request *Request      `json:"request,omitempty"`
	Fault   *Fault        `json:"fault,omitempty"`
}

// The values of ReplicaState.Changed.
const (
	ChangedView    = "view" // or its primary
	ChangedStatus  = "status"
	ChangedMembers = "members"
	// ChangedProgress means that only Op, Commit or Checkpoint has changed.
	ChangedProgress = "progress"
	// ChangedNothing marks the state that a new subscriber gets for each replica.
	ChangedNothing = "current"
)

// ReplicaState is the whole state of a replica after a change.
type ReplicaState struct {
	Changed    string   `json:"changed"`
	Status     string   `json:"status"` // as in `viewline status`
	Epoch      uint64   `json:"epoch"`
	View       uint64   `json:"view"`
	Primary    uint32   `json:"primary"` // 0: unknown
	Members    []uint32 `json:"members,omitempty"`
	Op         uint64   `json:"op"`
	Commit     uint64   `json:"commit"`
	Checkpoint uint64   `json:"checkpoint"`
	Reason     string   `json:"reason,omitempty"` // why the view last changed, as a sentence
}

// Message is a replication message that the replica has sent or received.
type Message struct {
	Type      string `json:"type"` // PREPARE, AppendEntries ...
	Sent      bool   `json:"sent"`
	From      uint32 `json:"from"`
	To        uint32 `json:"to"`
	View      uint64 `json:"view"`
	FirstOp   uint64 `json:"first_op,omitempty"` // of the entries that it carries
	Op        uint64 `json:"op,omitempty"`       // its last entry, or the one that it acknowledges
	Commit    uint64 `json:"commit,omitempty"`
	Bytes     int    `json:"bytes,omitempty"` // of the entries
	Heartbeat bool   `json:"heartbeat,omitempty"`
	// Skipped counts the message events that the node left out between the previous burst and this message.
	Skipped uint64 `json:"skipped,omitempty"`
}

// Entry is a log entry that the replica has proposed or applied.
type Entry struct {
	Applied bool     `json:"applied"`
	Op      uint64   `json:"op,omitempty"` // of a proposal: the expected one, or 0 if it is not known
	View    uint64   `json:"view,omitempty"`
	Type    string   `json:"type"` // prepare_txn, commit_txn, begin_term ...
	Attempt *Attempt `json:"attempt,omitempty"`
	// Attempts are the sampled ones of a commit_many or end_txn, and Count is the number of all.
	Attempts []Attempt `json:"attempts,omitempty"`
	Count    int       `json:"count,omitempty"`
	// Result is a Verdict.Status, "waiting" for an attempt that is prepared but waits for a dependency, or "no effect".
	Result string `json:"result,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Threshold is the shard's threshold after an applied advance.
	Threshold uint64 `json:"threshold,omitempty,string"`
}

// Attempt identifies one attempt of a transaction. Client errors print it as Txn.Number@Timestamp. Number and Timestamp are 0
// where only the transaction is known. Timestamp is also 0 if the request failed before the shard assigned one.
type Attempt struct {
	Txn       string `json:"txn"`
	Number    uint32 `json:"number"`
	Timestamp uint64 `json:"timestamp,string"`
}

// Request is a request that the replica has answered. Event.Time is the time of the response.
type Request struct {
	Type         string    `json:"type"` // read, prepare_txn, commit_one_phase ...
	Caller       string    `json:"caller,omitempty"`
	Micros       int64     `json:"micros"` // from arrival to response
	Attempt      *Attempt  `json:"attempt,omitempty"`
	Attempts     []Attempt `json:"attempts,omitempty"` // the sampled transactions of an end_txn
	Participants []uint32  `json:"participants,omitempty"`
	// Claim links the reads of a transaction, which has no id yet, to its commit requests.
	Claim uint64 `json:"claim,omitempty,string"`
	// Timestamp is that of a snapshot read, or the first one that the coordinator has issued.
	Timestamp uint64  `json:"timestamp,omitempty,string"`
	Ranges    []Range `json:"ranges,omitempty"`    // the first ones that were scanned or watched
	Heartbeat bool    `json:"heartbeat,omitempty"` // a periodic request that does not depend on load
	// Reads and Writes are the first keys, as printable text. ReadCount and WriteCount include the others.
	Reads      []string `json:"reads,omitempty"`
	Writes     []string `json:"writes,omitempty"`
	ReadCount  int      `json:"read_count,omitempty"`
	WriteCount int      `json:"write_count,omitempty"`
	Error      string   `json:"error,omitempty"` // only the code, such as not_primary; a message could quote a value
	Verdict    *Verdict `json:"verdict,omitempty"`
	Wait       *Wait    `json:"wait,omitempty"`
}

// Wait is the time that a request's transaction has spent in a wait queue.
type Wait struct {
	Key string `json:"key,omitempty"`
	// Micros includes the directly preceding requests that returned with Blocked set, and were therefore repeated.
	Micros  int64 `json:"micros"`
	Blocked bool  `json:"blocked,omitempty"`
}

// Range is a range of keys, as printable text. An empty bound is open.
type Range struct {
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// Verdict is a shard's response about an attempt.
type Verdict struct {
	Status string   `json:"status"` // prepared, committed, aborted, refused, forgotten
	Reason string   `json:"reason,omitempty"`
	Keys   []string `json:"keys,omitempty"`
	Other  *Attempt `json:"other,omitempty"` // the conflicting attempt, if the shard knows it
	Op     uint64   `json:"op,omitempty"`
}

// Fault is a fault that the simulator, the playground or the demo has injected or healed, or the loss or return of a node
// that a subscriber has observed. Event.Node is its target, if it has one.
type Fault struct {
	Type string `json:"type"` // crash, restart, pause, resume, partition, heal, hold, drop, duplicate ...
	Text string `json:"text"` // a sentence
}
