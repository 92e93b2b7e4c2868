// Package vrtest runs a whole group of replication/vr in one process, for tests of a state machine and for
// experiments.
//
//	group, err := vrtest.Start(3, func() replication.StateMachine { return &counter{} })
//	...
//	defer group.Close()
//	result := group.Propose(ctx, operation)
//
// A Group has a Network whose links can be cut. Its replicas can be killed and restarted; their in-memory storage
// survives a restart. A program that opens its own replicas can use a Network alone, as their vr.Transport.
//
// Do not use it in production: messages are function calls, and the storage ends with the process.
package vrtest
