// Package check tests whether a recorded history of committed transactions is strictly serializable.
//
// [Serializable] replays a history in timestamp order, which is the order that the store claims, and compares every
// read with the state at that point. It evaluates atomic operations and TTLs during the replay. [RealTime] checks that
// the order agrees with the times at which the transactions ran. [Strict] does both; start reading there. [Stream]
// does the same while the history is being recorded, in bounded memory. [Replay] checks the merged histories of
// several processes, on data that existed before.
//
// [Graph] is a second check with another method. It builds a dependency graph with real-time edges (Adya, Liskov and
// O'Neil, ICDE 2000), and uses the timestamps only to order the versions of each key and to evaluate TTLs. [Watches]
// compares the events that watchers received with the history. [Search] looks for one state that has all reads of a run
// that did not commit.
//
// A failure is a *Counterexample or a *Cycle, which names the transactions and keys, or an ErrWatch. Apart from
// sorting and Search, all checks take time linear in the size of the history. They do not modify it, and the
// functions are safe for concurrent use. The package shares no logic with the implementation that it checks.
package check
