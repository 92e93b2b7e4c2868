// Package rafttest runs a whole group of replication/raft in one process, for tests of a state machine.
//
//	group, err := rafttest.Start(3, func() replication.StateMachine { return &counter{} })
//	...
//	defer group.Close()
//	result := group.Propose(ctx, operation)
//
// A Group has a Network whose links can be cut. Its replicas can be killed and restarted; their in-memory storage
// survives a restart. A program that opens its own replicas can use a Network alone, as their raft.Transport. Package
// replication/vr/vrtest does the same for the VR backend.
//
// Do not use it in production: messages are function calls, and the storage ends with the process.
package rafttest
