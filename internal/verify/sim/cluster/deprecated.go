package cluster

// Play is the former name of Batch.
//
// Deprecated: Use Batch.
type Play = Batch

// Drawn is the former name of DrawParams.
//
// Deprecated: Use DrawParams.
func Drawn(seed uint64) Params { return DrawParams(seed) }

// Ordinary is the former name of DrawBaseParams.
//
// Deprecated: Use DrawBaseParams.
func Ordinary(seed uint64) Params { return DrawBaseParams(seed) }
