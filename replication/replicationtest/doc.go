// Package replicationtest is a conformance suite for implementations of replication.Replicator. It checks that all
// backends acknowledge and reject the same requests.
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
// The backend supplies replicas and their storage. The suite supplies the state machine and the network, which drops,
// delays and counts messages. The suite depends on no backend. No case is skipped silently: Backend.Lacks lists the
// optional interfaces that a backend lacks, and the case OptionalInterfaces verifies that list.
//
// Most cases are modelled on existing tests: TAPIR's tests of Viewstamped Replication (each with and without batching),
// those of Go-VR, and those listed in a Duke report on Raft. The others cover the rest of the contract: read barriers,
// handovers, checkpoints with and without files, sessions, membership changes and stale reads. run.go lists them all.
// In every case, the harness (group.go) also checks that each view has one primary, that views increase, that a state
// machine receives increasing op-numbers, that an operation has one outcome, and that replicas that have applied
// equally many operations have applied the same ones.
//
// In the cases whose names begin with Process, each replica is a child process, connected over loopback. The child is
// the test binary, in which Main finds its configuration in an environment variable. The cases pause (SIGSTOP, SIGCONT)
// and kill (SIGKILL) these processes. The suite does not simulate power loss, because it cannot discard unsynced data
// in real files. The backends test that with in-memory storage.
//
// Try runs a case that is expected to fail. The backends' tests use it to check that the suite detects bugs.
//
// The suite uses the terms of the contract, which map to those of the backends as follows:
//
//	contract            Viewstamped Replication              Raft
//	view                view-number                          term
//	primary, backup     primary, backup                      leader, follower
//	op-number           consecutive, except at changes of    index of the log; no-ops, barriers and configurations
//	                    the members                          take one too, so op-numbers have gaps
//	view change         STARTVIEWCHANGE ... STARTVIEW        election; the next primary is the one that gets the votes
//	checkpoint          checkpoint, fetched when needed      snapshot, which the leader offers
//	recovering          recovery (4.3)                       in memory only: no vote until it has a later term's entry
//	epoch               epoch (7), begun by a                begun by a command, which the library's configuration
//	                    RECONFIGURATION                      follows, one server at a time
//	learner             catches up by GETCOMMITTED           a non-voter
//	ReadBarrier         a lease, or a round                  a lease, or a round
package replicationtest
