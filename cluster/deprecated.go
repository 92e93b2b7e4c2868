package cluster

import "context"

// Initialised is the former name of InitResult.
//
// Deprecated: Use [InitResult].
type Initialised = InitResult

// Joined is the former name of JoinResult.
//
// Deprecated: Use [JoinResult].
type Joined = JoinResult

// Forcing is the former name of ForcePlan.
//
// Deprecated: Use [ForcePlan].
type Forcing = ForcePlan

// AwaitWhole is the former name of AwaitHealthy.
//
// Deprecated: Use [Cluster.AwaitHealthy].
func (c *Cluster) AwaitWhole(ctx context.Context) error { return c.AwaitHealthy(ctx) }
