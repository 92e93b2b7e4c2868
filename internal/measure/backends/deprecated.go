package backends

// Speed is the former name of ThroughputResult.
//
// Deprecated: Use ThroughputResult.
type Speed = ThroughputResult

// Outage is the former name of FailoverResult.
//
// Deprecated: Use FailoverResult.
type Outage = FailoverResult

// Return is the former name of CatchupResult.
//
// Deprecated: Use CatchupResult.
type Return = CatchupResult

// Place is the former name of Environment.
//
// Deprecated: Use Environment.
type Place = Environment
