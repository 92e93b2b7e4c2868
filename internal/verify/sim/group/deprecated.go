package group

// Play is the former name of Batch.
//
// Deprecated: Use Batch.
type Play = Batch

// Player is the former name of Runner.
//
// Deprecated: Use Runner.
type Player = Runner
