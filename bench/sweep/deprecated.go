package sweep

// ErrOther is the former name of ErrIncompatible.
//
// Deprecated: Use ErrIncompatible.
var ErrOther = ErrIncompatible

// Here is the former name of CurrentMachine.
//
// Deprecated: Use CurrentMachine.
func Here(viewline string) Machine { return CurrentMachine(viewline) }
