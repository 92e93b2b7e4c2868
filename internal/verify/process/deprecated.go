package process

import "context"

// AwaitWhole is the former name of AwaitHealthy.
//
// Deprecated: Use AwaitHealthy.
func (c *Cluster) AwaitWhole(ctx context.Context) error { return c.AwaitHealthy(ctx) }
