// Package sessions executes every request of a client exactly once, with any replication backend.
//
// It implements the client-table of Viewstamped Replication (Liskov and Cowling, sections 4.1 and 4.5) as a wrapper:
// New wraps any replication.StateMachine, and the wrapper is replicated in its place. The table is part of the
// replicated state and of its checkpoints, so the guarantee holds across view changes, restarts, recovery and state
// transfer. Client registers a session, numbers requests, and retries them until it knows their outcome.
//
// Start reading at client.go and machine.go. Package table has the deduplication logic.
//
// # Guarantees
//
// A request is executed at most once, however often it is sent. While its number is in its session's window, every
// duplicate gets the reply of the first execution. The window starts at the lowest number that the client still waits
// for. When the table is full, the least recently used session is evicted: from then on its requests are rejected, and
// no new session executes them. When cached replies take too much space, old ones are evicted; the response to a
// duplicate then says that the request was executed, and at which op-number, but has no reply.
//
// # Trust
//
// A random nonce protects a session from bugs in other clients, but not from attackers: any client that can propose
// operations to the group can register sessions until all others are evicted.
//
// # The wrapped state machine
//
// It sees the increasing op-numbers of the log, with gaps for registrations, duplicates and rejected requests. It does
// not see sessions. Use a Machine like any replication.StateMachine; a Client is safe for concurrent use.
package sessions
