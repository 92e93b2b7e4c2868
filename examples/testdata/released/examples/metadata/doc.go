// Package metadata is a replicated tree of small values, like ZooKeeper's. Keys are Unix-like paths, and a key can
// exist only below an existing parent. It is an example of a custom state machine on replication/vr. It uses
// replication/sessions, so that retrying a create whose response was lost does not fail.
//
// Tree is the replicated state. Client sends Create, Set, Get, List and Remove requests to a group. The tests run the
// scenarios of metaDR, an earlier service of this kind, under their original names, on both backends.
package metadata
