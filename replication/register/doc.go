// Package register is a durable, linearizable key-value store without a leader. Each key is a multi-writer quorum
// register, after Attiya, Bar-Noy and Dolev (ABD), also known as read-impose write-majority.
//
// Every member accepts calls, which succeed while a majority is reachable. There is no election, so the failure of a
// minority causes no pause. There is also no consensus, and therefore no compare-and-set and no transaction: use
// replication/vr or replication/raft for those.
//
// # Protocol
//
// Each write has a tag, and each member keeps the write with the highest tag. Put queries a majority for the highest
// tag, and then syncs the value with a higher one at a majority. Get queries a majority. If their tags differ, it
// writes the latest value back to a majority before it returns.
//
// # Exactly once
//
// A write takes effect at most once as long as it keeps its tag. If Put or Delete returns an [UnknownOutcomeError],
// pass the error's Write to [Member.Store] at any member until that succeeds. Calling Put again would choose a new tag,
// and could bring back a value that has since been overwritten. A write that is not retried may take effect at any
// later time, or never. After any other error, the write had no effect.
//
// To survive a crash of the caller too, call [Member.Prepare], save the [Write], and then call Store.
//
// # Limits
//
//   - The members are fixed. One that has lost its directory cannot be replaced, and must not be created again or
//     restored from a copy: it would have forgotten writes that it acknowledged.
//   - All keys and values are also kept in memory. A deleted key leaves a permanent tombstone.
//   - A member that was down gets a missed write only when a Get writes it back. This does not affect the results.
package register
