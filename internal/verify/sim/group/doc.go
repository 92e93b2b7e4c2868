// Package group is a deterministic simulator of one Viewstamped Replication group: up to seven replicas of
// replication/vr/core, with a network, disks and clocks that fail in every way that the protocol must survive. A
// simulation runs in one goroutine, and the same seed gives the same run, event by event.
//
// A run has up to three phases. In the safety phase, the seed determines a fault profile and the replicas' limits,
// replicas crash between any two steps of handling a Ready, and a checker with a global view verifies every invariant
// after each event. In the liveness phase, a random quorum is healed while the other replicas stay down or partitioned,
// and all work must finish within a bounded number of ticks. Some seeds then check that a healthy group keeps its view,
// or that it can hand over the primary role without dropping a proposal.
//
// Start reading at Run. checker.go lists the invariants, and profile.go the faults. A change to the order of random
// draws changes what every seed does, so a bug that a seed finds needs a scripted test.
//
// The unit of simulated time is the moment; a clock without drift ticks every momentsPerTick moments. A run is not safe
// for concurrent use, but runs share nothing, so many can run in parallel.
package group
