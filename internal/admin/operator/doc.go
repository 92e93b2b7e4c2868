// Package operator is the client of the nodes' admin service. It implements the operator commands, and is also used by nodes
// and test clusters.
//
// [Survey] collects the status of all replicas, and [Assess], a pure function, derives the health of each group from it; start
// reading there. The functions named ...Warning and ...Note produce the further lines of `viewline status`. [Transfer],
// [ChangeMembers], [Upgrade] and [EndRestore] change a cluster, and retry with [Poll]. All functions are safe for concurrent
// use.
package operator
