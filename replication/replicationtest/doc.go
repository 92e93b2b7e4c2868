// Package replicationtest is a test suite for every implementation of replication.Replicator: all backends must
// acknowledge and refuse the same things.
//
//	func TestMain(m *testing.M) {
//		replicationtest.Main(backends()...) // one for each durability
//		goleak.VerifyTestMain(m)
//	}
//
//	func TestConformance(t *testing.T) {
//		for _, backend := range backends() {
//			t.Run(backend.Name, func(t *testing.T) { replicationtest.Run(t, backend) })
//		}
//	}
//
// Run uses real time. RunVirtual and RunProcesses together run the same cases, the first in virtual time.
//
// The backend supplies replicas and their storage. The suite supplies the state machine, and the network between the
// replicas, in which it cuts, delays and counts messages. The suite does not depend on any backend. No case is
// skipped silently: optional interfaces that a backend lacks are named in Backend.Lacks, and the case
// OptionalInterfaces fails if that is wrong.
// Most cases are named after the tests that they follow: those of Viewstamped Replication in TAPIR's sources, each with
// batches and with a message for every operation; those of Go-VR; and those listed in a report on Raft at Duke. The
// others test the rest of the contract: read barriers, transfers, checkpoints, sessions, changes of the members, stale
// reads. The harness checks every group of the suite for the following: each view is led by one replica only, and later
// primaries have larger views; a state machine gets increasing op-numbers; an operation has one outcome; two replicas that
// have applied the same number of operations have applied the same ones.
//
// In the cases that begin with Process, each replica is a separate process, connected over loopback: the test's own binary,
// in which Main recognises the environment variable with its orders. These processes are paused (SIGSTOP, SIGCONT) and
// killed (SIGKILL). The suite does not simulate power cuts, because unsynced data in real files cannot be discarded; the
// backends test that themselves, with storages in memory.
//
// Try runs a case that is expected to fail. The backends' own tests use it to check that the suite notices mistakes.
//
// The terms are those of the contract. The backends' own terms are:
//
//	contract            Viewstamped Replication              Raft
//	view                view-number                          term
//	primary, backup     primary, backup                      leader, follower
//	op-number           consecutive, except at changes of    index of the log; no-ops, barriers and configurations
//	                    the members                          take one too, so op-numbers have gaps
//	view change         STARTVIEWCHANGE ... STARTVIEW        election; the next primary is the one that gets the votes
//	checkpoint          checkpoint, fetched when needed      snapshot, which the leader offers
//	recovering          recovery (4.3)                       in memory only: no vote until a later term's entry is there
//	epoch               epoch (7), begun by a                begun by a command, which the library's configuration
//	                    RECONFIGURATION                      follows, one server at a time
//	newcomer            learns by GETCOMMITTED               a server that does not vote
//	ReadBarrier         a lease, or a round                  a round
package replicationtest
