// Package frame is the batching writer that the streams of viewline's nodes use: a bounded queue, and one goroutine that
// writes all waiting items as one frame.
//
// The goroutine yields the processor once before it takes the waiting items. Goroutines that are about to add an
// item then do so first, so frames become larger under load. That triples the throughput and reduces the latency,
// because a frame costs far more than an item in it. With a single caller it costs nothing, because no other
// goroutine is ready to run. No timer is involved.
//
// A Writer is safe for concurrent use. The streams between nodes and those of clients use this package.
package frame
