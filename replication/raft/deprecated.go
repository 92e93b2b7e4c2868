package raft

// ErrForgotten is the former name of ErrLogLost.
//
// Deprecated: Use ErrLogLost.
var ErrForgotten = ErrLogLost

// LifeTeller is the former name of IncarnationTracker.
//
// Deprecated: Use IncarnationTracker.
type LifeTeller = IncarnationTracker

// Holds is the former name of HasStorage.
//
// Deprecated: Use HasStorage.
func Holds(directory string) (bool, error) { return HasStorage(directory) }
