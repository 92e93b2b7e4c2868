package server

import (
	"context"
	"slices"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
)

// Layout waits until the node's cluster serves, and returns its layout. The node's own files do not have it: shards
// and ranges change, and a node that has just joined has no replica.
func (s *Store) Layout(ctx context.Context) (*storelayout.Layout, error) {
	router, err := s.node.router.await(ctx)
	if err != nil {
		return nil, err
	}
	dial := s.node.dial
	if len(s.options.Join) == 0 { // it may be unable to reach its advertised address
		dial = append(slices.Clone(dial), s.dialSelf())
	}
	return storelayout.Fetch(ctx, router, dial...)
}
