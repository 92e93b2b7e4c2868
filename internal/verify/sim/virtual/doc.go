// Package virtual runs several machines in one process, in virtual time. A World is one simulation, and a Process is
// one run of a machine, from its start to its crash. A Process is an env.Env: production code gets its clock,
// goroutines, blocking, random numbers and gRPC connections from it, and runs unchanged.
//
// A World is deterministic. Only one goroutine runs at a time; when it blocks, the seed chooses the next one, and time
// advances when none is runnable. So seconds of virtual time take milliseconds, and the same seed always gives the same
// run. Code must block only through its Env. Start reading at World.Run.
//
// Nothing here is safe for concurrent use, but two Worlds share nothing, so many can run in parallel.
package virtual
