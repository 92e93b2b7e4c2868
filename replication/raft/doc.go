// Package raft implements the interfaces of package replication with Raft: hashicorp/raft v1.7.3, with its log in
// append-only files or in raft-boltdb v2.3.1. State machines and their clients see the same behaviour as with
// replication/vr; the tests of replication/replicationtest check both. Use this package to compare the two, or if you
// prefer an implementation with a longer history.
//
// A program implements a state machine, and in each of its processes opens a Replica with a Storage and a Transport:
//
//	err := raft.CreateWAL(directory) // only before the replica's first start
//	...
//	disk, err := raft.OpenStorage(directory, raft.DurabilitySync)
//	replica, err := raft.Open(raft.Options{
//		Self: 2, Members: []replication.ReplicaID{1, 2, 3},
//		Transport: streams.Of(group), // replication/raft/streams
//		Storage: disk, StateMachine: machine,
//	})
//	defer replica.Close()
//
// Package rafttest runs a group in one process, for tests. replication/sessions works with this package unchanged.
// The requirements for a state machine are those in the documentation of replication/vr. Apply, Snapshot and Restore
// are called serially, and do not block heartbeats. Measure and Status().Counters use the VR backend's names wherever
// an equivalent exists.
//
// To read the code, start with replica.go, which connects the library to the adapters for its interfaces: fsm.go (the
// state machine), guard.go (the log and stable stores), snapshots.go and rpc.go (the transport). The request paths are
// in propose.go, reads.go and reconfigure.go.
//
// # Terms
//
//	package replication   Raft
//	view                  term
//	primary, backup       leader, follower
//	op-number             log index. No-ops, barriers and configurations use indexes too, so op-numbers have gaps
//	Leading               elected, and a barrier of the term is committed and applied, with everything before it
//	checkpoint            snapshot; the log is kept back to the previous one
//	Applied (Status)      passed to the state machine, which may still be executing it
//	Epoch (Status)        number of membership changes; the library's configuration follows them
//	Members (Status)      members of the epoch, including any that do not vote yet
//	recovering            after a crash with DurabilityMemory (see below)
//	transferring          the leader is handing over, or a follower has yet to fetch and restore its snapshot
//	view-change           the replica is a candidate, or knows no leader
//
// The library's errors map to those of package replication:
//
//	hashicorp/raft                                     replication
//	ErrNotLeader                                       ErrNotPrimary: certainly not executed
//	ErrLeadershipLost, an error of the log store       ErrOutcomeUnknown
//	committed in a later term than it was proposed     ErrNotPrimary: it is in the log, but has no effect
//
// The last case is specific to this package. The library accepts a command whenever it is the leader, even if it lost
// and regained leadership after the command was proposed. So each command carries the term in which it was proposed,
// and every replica ignores a command that was logged in another term. A command is therefore executed in the view in
// which it was proposed, or not at all.
//
// # Reads
//
// ReadBarrier writes nothing: it waits until a majority of the voters has responded, in the same term, to a message
// that was sent after the call. All waiting callers share a round. It asks only as many followers as a majority needs,
// and the others after 10 ms. It does not use the library's VerifyLeader, which counts non-voters and responses to
// earlier messages, which a leader may find after its process was paused. One Barrier at the start of a term suffices
// for all reads: no entry of an earlier term is committed later, and the leader applies each entry of its own term
// before acknowledging it.
//
// On a follower, ReadStale requests the leader's commit index, which the leader returns after such a round, and waits
// until that index is applied. The state is then as of the time of the request. The leader's applied index would not
// suffice: another follower may have applied more than the leader, and a client may have read it there. Ages are
// measured on the follower's clock alone, with a margin of 10 percent. A clock that stops, as a virtual machine's may,
// underestimates them. A bound of 0 does not depend on a clock.
//
// # Leases
//
// With Options.Leases, ReadBarrier needs no round while a majority of the voters has granted a lease. A follower grants
// one in its response to a heartbeat: it does not vote, even for itself, for two thirds of ViewChangeTimeout. The
// leader measures the lease from when it sent the heartbeat, and shortens it by 10 percent. As in replication/vr,
// monotonic clocks must run at the same rate within that margin, and must not stop, as they may while a virtual machine
// is suspended. A paused process is safe.
//
// A lease expires before the election timeout, so it does not delay a failover. A restarted replica assumes that it has
// just granted one. Before a handover the leader gives up its lease, and the successor passes that on to the voters. If
// the successor then fails to start its election, reads take a round until the next view, because the request may
// still arrive. lease_state.go has the rules.
//
// # Membership
//
// Reconfigure starts the next epoch and can replace any number of members at once, including the primary, as in
// replication/vr. Start new replicas first, with Joining, with ids larger than any that a member ever had, and with the
// ids of some members to contact. A replica that has lost its storage rejoins with a new storage and a larger
// Incarnation. Errors, report and dry run are as documented for replication.Reconfigurer. The differences are:
//
//   - One command in the log starts the epoch for all members. hashicorp/raft changes one server at a time, so the
//     current leader reconciles the library's configuration with the membership step by step (reconcile.go).
//     Reconfigure waits briefly for that. Until it is done, Status reports a new member as transitioning and a removed
//     one as leaving. The group has the fault tolerance of its new membership only when all replicas are normal or left.
//   - A primary that remains a member keeps its view, and continues to accept operations. A primary that is removed
//     rejects operations from the start of the epoch, and first transfers leadership to a member.
//   - A removed member that is down leaves the configuration first; a live one leaves when all new members have the
//     log and vote. If a new member is lost meanwhile, another change can replace it.
//   - A joining replica receives the log as a non-voting server. Adding it takes one log entry, and so does removing
//     it after it has sent no join request for 10 ViewChangeTimeouts.
//   - There are no witnesses (Reconfigure returns an ErrMembership).
//
// Each incarnation of a replica is a separate server to hashicorp/raft, so the acknowledgements and votes of one do not
// count for another. Unlike the library, a replica also votes for candidates that are not in its configuration yet
// (election.go). Otherwise a replica that was down while the others were replaced could not help to elect a leader.
//
// # Durability
//
//	sync      An operation is acknowledged when a majority has synced it. Term and vote are in raft.db. With CreateWAL
//	          the log is in segment files like the VR backend's, with one fsync per write (wal_store.go). With Create it
//	          is in raft.db, with two. A storage keeps its kind of log.
//	memory    Only term and vote are in raft.db. Log and snapshots are in memory, and Close writes them to disk. After a
//	          crash, a replica has lost the entries that it acknowledged. It forces an election, and neither votes nor
//	          leads until it has an entry of a later term than it was ever in (type lostLog explains why that is safe).
//	          So each crash costs the group an election. If a majority is in this state the group stays unavailable,
//	          and a group of one cannot be opened (ErrLogLost).
//
// There is no async: the library has no protocol to recover lost entries.
//
// Each entry and each block of a snapshot has a CRC-32C, which the library's own stores lack;
// docs/internals/FORMATS.md describes the files. Corruption is not repaired: a replica with a corrupt log or snapshot
// stops or cannot be opened (ErrDamaged), and must stay out of the group. A failed write of the log stops the replica
// too.
//
// With sync, a replica stops accepting entries before its disk is full, and Status().Reason says so. A full leader
// hands over; if no majority has space, operations fail with replication.ErrOverloaded and reads continue
// (disk_space.go).
//
// If the state machine is a replication.FileRestorer and returns a replication.FileSnapshot, consecutive snapshots
// share their unchanged files, in both durabilities (snapshot_files.go). A follower is sent all files, and writes only
// those that it lacks.
//
// # Failures
//
// hashicorp/raft panics when its stable store cannot store a term, when its log store cannot return a committed entry,
// and when a message contains a configuration or an entry that it cannot decode. A process may host replicas of many
// groups, so that is not acceptable. On a storage error, a guard around the stores first disconnects the replica from
// its peers and its state machine. Only then does it give the library a fake result, which can no longer have any
// effect. Messages are validated before the library sees them. After a failure, Status().Failure has the cause, and
// every call fails with ErrClosed.
//
// # Known behaviour of hashicorp/raft v1.7.3
//
// These problems were found by tests, and by comparing the library's code with the contract of package replication.
// The workaround is in the named file.
//
//   - VerifyLeader counts responses to messages that were sent before the call, and responses of non-voting servers.
//     After a pause, a leader could allow a stale read. This package counts the responses itself (reads.go).
//   - A command that was proposed in one term may be accepted in a later term of the same leader. Each command
//     carries the term in which it was proposed (entry.go).
//   - Shutdown never completes the futures of entries that are committed but not applied. So a stopping replica first
//     makes its log reject writes, which makes the library step down (Replica.shutdown).
//   - A leadership transfer to a server that is down may leave the transfer-in-progress flag set. All writes are then
//     rejected, in later terms too. This package transfers leadership itself (leadership.go).
//   - A follower restores every snapshot that it is sent, even one older than its own state. This package responds to
//     such a snapshot without restoring it (rpc.prepare).
//   - If a follower's log differs from the leader's at a snapshot's last index, the follower rejects the following
//     entries and is sent the same snapshot repeatedly. It also keeps entries there that were never committed.
//     Everything in a snapshot is committed, so this package skips that consistency check, and removes conflicting
//     entries (snapshots.go).
//   - A leader repairs a diverged log with one round trip and one batch for each entry. Here it skips whole terms
//     (divergence.go).
//   - A follower replaces even applied entries if its leader has others, as after a majority has returned to old copies
//     of its storage. Here it stops with ErrReplaced (history.go).
//   - If the writes of a term and a vote take longer than the election timeout, no election succeeds. Here the timeout
//     grows with the duration of the last write, and with each term that gets no leader (election.go).
//   - A leader may lose a new voter's acknowledgement of its own promotion, which then stays uncommitted. Here a barrier
//     follows if that takes too long (Replica.applyStep).
//   - A leader syncs entries before it sends them, and a follower syncs each request separately. Here the log is
//     written in the background, and acknowledgements wait for it (log_writer.go).
//   - The log above a snapshot is not retained for the follower that restores it (type retention).
//   - A follower's commit index becomes the minimum of the leader's commit index and its own last index. Raft requires
//     the last index that the message covers instead. decodeAppend in wire.go corrects the messages.
//   - Heartbeats are handled outside the main loop. A race with a timeout leaves a candidate that believes in a leader
//     and grants no votes; a race with a vote may replace the term with an older one. Here the main loop handles all
//     heartbeats (heartbeats.go).
//   - An idle leader sends each follower about 35 requests per second, at random times. Here heartbeats are less frequent
//     and aligned across groups (rpc.alignHeartbeat), and an unchanged commit index is not repeated (type pipeline).
//   - A server does not vote for a candidate that is not a voter in its own configuration. So a server that was down
//     while others were added cannot help to elect a leader (election.go).
//   - Because of backoff, a server that was unreachable gets no entries for up to 10 seconds after it returns. Here
//     calls to it block until it is heard from (rpc.awaitContact).
//   - A pipelined call that times out counts as contact, which keeps the leader in office. Here a timeout closes the
//     pipeline instead (type pipeline).
//   - Entries and snapshots have no checksums. This package adds them (entry.go, snapshotfile.go).
//   - A state machine method that exits its goroutine, as t.FailNow does, kills one of the library's goroutines and
//     hangs the replica (fsm.call).
//   - At startup the library reads the log above the newest snapshot once to find configurations, and then again to
//     apply committed entries. With operations of many megabytes that takes seconds; a smaller CheckpointBytes helps.
//
// # Transport
//
// Requests and responses travel in frames of replication/transport, not through the library's NetworkTransport over a
// raft.StreamLayer. The frames of all groups of a node share one stream to each other node, and are flushed together.
// They have checksums. The handshake authenticates the sender, and the receiver fills in the sender's identity in each
// message, so no replica can impersonate another. Queues are bounded in bytes. The same hook injects network faults for
// both backends. Nothing is copied into a byte stream and parsed again. A StreamLayer would need a separate connection
// within gRPC for every pair of replicas and every pipeline, with deadlines, and a way to close the connections that
// the library's transport leaks.
//
// An AppendEntries message is limited to BatchBytesMax; the library has no such limit. A leader offers a snapshot with a
// call, and the follower fetches it in checksummed chunks, like a VR checkpoint. An interrupted fetch starts over.
// transport.Local.Backend is "raft": replicas of one group with different backends do not receive each other's
// messages, and the node logs a warning.
//
// # Limits
//
//	operation size                OperationBytesMax, 20 MiB by default
//	pending operations            QueueMax and QueueBytesMax, 65,536 and 64 MiB by default
//	waiting read barriers         ReadsMax, 65,536 by default
//	callers of Checkpoint         1,024
//	queued incoming messages      MessagesMax and MessagesBytesMax, 1,024 and 64 MiB by default; more are dropped
//	log retained for a follower   RetainedBytesMax, 1 GiB by default, in addition to the two snapshot intervals that
//	that restores a snapshot      are always kept
//	a follower's apply queue      BacklogBytesMax; by default 128 batches
//	members                       1 to 63
//	entries in memory             EntryCacheBytesMax, 16 MiB by default; with DurabilityMemory the whole log, about
//	                              two snapshot intervals
//
// With a wal and a snapshot of at least 32 MiB, older entries stay on disk, up to a quarter of the snapshot's size, and
// a lagging follower catches up from those. See docs/internals/CHECKPOINTS.md.
package raft
