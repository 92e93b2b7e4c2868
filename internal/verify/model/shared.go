package model

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// readTogether lets goroutines get and scan at the same time. Reads commute, so the model may replay them in any order.
func (r *run) readTogether(ctx context.Context) error {
	var group errgroup.Group
	parts := make([]run, 2+r.w.below(4))
	for i := range parts {
		parts[i] = run{w: r.w, mix: r.mix, reader: r.reader, tx: r.tx}
		read := pick(r.w, (*run).get, (*run).get, (*run).scan)
		group.Go(func() error { return read(&parts[i], ctx) })
	}
	err := group.Wait()
	r.addWrite("goroutines that read", len(parts), func(*state) {})
	for i := range parts {
		r.steps = append(r.steps, parts[i].steps...)
	}
	return err
}
