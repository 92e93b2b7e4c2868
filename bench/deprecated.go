package bench

import "context"

// Own is the former name of Cluster.
//
// Deprecated: Use Cluster.
type Own = Cluster

// Share is the former name of Quantile.
//
// Deprecated: Use Quantile.
type Share = Quantile

// StartOwn is the former name of StartCluster.
//
// Deprecated: Use StartCluster.
func StartOwn(ctx context.Context, binary string, options OwnOptions) (*Cluster, error) {
	return StartCluster(ctx, binary, options)
}

// StartOwnIn is the former name of StartClusterIn.
//
// Deprecated: Use StartClusterIn.
func StartOwnIn(ctx context.Context, binary, directory string, options OwnOptions) (*Cluster, error) {
	return StartClusterIn(ctx, binary, directory, options)
}
