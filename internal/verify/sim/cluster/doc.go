// Package cluster is a deterministic simulator of a whole cluster: a coordinator, up to three shards, and clerks with
// several callers, in virtual time (package sim/virtual). All of them run production code. Only the clock, network,
// disk and randomness are replaced, which a test enforces.
//
// Run runs one seed with a fault profile: machines that crash between any two steps, pause or have wrong clocks,
// partitioned and slow links, failing disks, crashing clerks, callers that time out, and handovers. Unless the seed has
// leases, some pauses also stop the machine's clock. Then all faults are healed, and all work must finish.
//
// Finally the checker compares the logs of all shards with what the callers saw: the
// history must be strictly serializable in timestamp order (package check), every reported outcome must be true, the
// shards must agree on every transaction, and no transaction may be in doubt. The checker builds the history from the
// logs, and not with the clerk's hooks alone, so that it does not depend on the clerk being correct.
//
// A run that does not commit must have seen one state too, unless its clerk is speculative (runs.go).
//
// Callers also scan ranges, and do stale reads at any replica. Keys are placed by hash or by range.
//
// Most seeds have watchers, which start from now, from a mark and from the past (watch.go). The checker compares each
// of their events with the history.
//
// In some seeds, goroutines share transactions and snapshots (shared.go). In some, updates append stamped entries to a
// log, whose follower must receive each of them once and in order (stamps.go).
//
// Some seeds also have raw clients (rawclient.go), a second implementation of the client protocol. They cache reads,
// fetch timestamps at other times than a clerk, or use a timestamp twice. The shards must reject any such transaction
// that would break serializability.
//
// With a Fleet, several replicas share a node, and the planner places them (fleet.go, host.go). Nodes join, are wiped, lost and
// drained, and shards are added and removed. The planner, the roster and package reconcile are the production code.
//
// RunScript runs the same cluster under a script instead of random faults and calls, for the console's playground (play.go).
//
// The same seed always gives the same run. Start reading at cluster.drive.
package cluster
