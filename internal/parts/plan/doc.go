// Package plan decides where the replicas of a cluster run. It has no I/O or clock.
//
// A [Planner] belongs to one term of the coordinator's primary. It holds the last heartbeat of each node, from which its
// failure detector (detector.go) derives the node's health. [Planner.Next] (next.go; start reading there) compares the
// roster with these reports, and returns a change of the roster and orders for the primaries of groups. It remembers no
// step: every call derives what is left to do, so a new primary continues the work of the last one.
//
// A replica moves in four steps, each of which is safe to repeat or to deliver late:
//
//  1. The roster assigns a new replica id to a node, which creates the replica as a learner ([Inventory]).
//  2. The group's primary is ordered to swap it for a member. The order names its epoch, and the primary waits until the
//     learner has caught up.
//  3. The assignment of the former member is retired, once a primary serves without it and its replacement is healthy.
//  4. Its node deletes it, and the assignment is dropped.
//
// A wrong suspicion therefore costs a copy, and never data. A step that does not finish in time gives way to another,
// or says what blocks it (waits.go).
package plan
