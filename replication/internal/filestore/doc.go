// Package filestore stores the immutable files of checkpoints, for both backends.
//
// A file is named by the SHA-256 of its content, and a checkpoint's head is one more such file. A Manifest lists the
// head and the files of one checkpoint. A backend stores the manifest in its own checkpoint file, in this order:
//
//  1. Writer.Finish or Receiver.Finish makes the files durable, and returns a Checkpoint that holds them.
//  2. The backend makes the manifest durable.
//  3. The backend releases the previous Checkpoint, which removes the files that nothing else holds.
//
// At startup the backend calls Store.Load with the newest manifest, and then Store.Sweep to remove what a crash left
// behind. A transfer copies a Stream to a Receiver. Each checkpoint also verifies a part of the stored files, so that
// a damaged one is written again while the state is still in memory.
//
// A state machine that keeps its data in files shares them as hard links; see package filelink.
//
// The package starts no goroutines and is deterministic, so the simulators can use it with a Memory.
// docs/internals/FORMATS.md describes the formats.
package filestore
