package model

import (
	"context"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"
)

// startReaders starts goroutines that get and scan. Their steps are valid once the group has ended.
func (r *run) startReaders(ctx context.Context, group *errgroup.Group, m *mix) (steps func() []step) {
	parts := make([]run, 2+r.w.below(4))
	for i := range parts {
		parts[i] = run{w: r.w, mix: m, reader: r.reader, tx: r.tx}
		read := pick(r.w, (*run).get, (*run).get, (*run).scan)
		group.Go(func() error { return read(&parts[i], ctx) })
	}
	r.addWrite("goroutines that read", len(parts), func(*state) {})
	return func() (all []step) {
		for i := range parts {
			all = append(all, parts[i].steps...)
		}
		return all
	}
}

// readTogether lets goroutines get and scan at the same time. Reads commute, so the model may replay them in any order.
func (r *run) readTogether(ctx context.Context) error {
	if r.w.alone {
		return r.scan(ctx)
	}
	var group errgroup.Group
	steps := r.startReaders(ctx, &group, r.mix)
	err := group.Wait()
	r.steps = append(r.steps, steps()...)
	return err
}

// readBesidePut lets goroutines read a key while another one puts it. Each read must precede or follow the put.
func (r *run) readBesidePut(ctx context.Context) error {
	var group errgroup.Group
	key, value := r.key(), strconv.Itoa(r.w.below(1000))
	r.noteWrite(key)
	steps := r.startReaders(ctx, &group, &mix{keys: []string{key, key, r.key()}})
	group.Go(func() error { return r.tx.Put(key, []byte(value)) })
	err := group.Wait()
	reads := steps()
	r.add("reads beside a put", key+" "+value, []string{}, func(s *state) any {
		isRight := func(read step) bool { return read.replay(s) == read.got }
		later := slices.DeleteFunc(slices.Clone(reads), isRight)
		s.put(key, value, 0)
		var wrong []string
		for _, read := range slices.DeleteFunc(later, isRight) {
			wrong = append(wrong, read.arguments+": "+read.got)
		}
		return wrong
	})
	return err
}

// readSnapshot reads from a transaction's snapshot, which has none of its writes.
func (r *run) readSnapshot(ctx context.Context) error {
	if r.tx == nil {
		return r.get(ctx)
	}
	s, err := r.tx.Snapshot(ctx)
	if err != nil {
		return err
	}
	part := &run{record: record{kind: view, ts: s.Timestamp()}, w: r.w, mix: r.mix, reader: s}
	err = part.readTogether(ctx)
	r.w.finish(&part.record, err)
	return err
}
