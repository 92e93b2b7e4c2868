// Package table implements the client-table of Viewstamped Replication (Liskov and Cowling, sections 4.1 and 4.5) as a
// pure state machine: it records which requests of which sessions were executed, and caches their replies.
//
// The table sits between a log and a state machine. Table.Apply, the place to start reading, takes operations in log
// order, executes each request once, and responds to duplicates with the first reply. Duplicates are detected at apply
// time, because two primaries may both have logged the same request. The decisions depend only on the operations and
// their op-numbers, not on batching, so the table is the same on every replica. It is part of every checkpoint.
//
// A session is identified by the op-number of its Register operation and by the nonce in it. Its window of request
// numbers begins at the lowest number that the client has not acknowledged; everything below is forgotten. Options
// bound the size of a Table. A Table is not safe for concurrent use.
package table
