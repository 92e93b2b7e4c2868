package clerk

import (
	"context"
	"errors"
)

// Count returns the number of keys that Scan would return for a range. The shards count them, so it is several times as
// fast, but its time still grows with the range. Its errors are those of Scan.
func (s *Snapshot) Count(ctx context.Context, within Range) (int, error) {
	if err := (ScanOptions{}).check(within); err != nil {
		return 0, err
	}
	ctx, release := s.bind(ctx)
	defer release()
	parts := partsOf(ctx, within, false)
	first, err := s.countPart(ctx, parts.first)
	if err != nil || !parts.hasSecond {
		return first, err
	}
	second, err := s.countPart(ctx, parts.second)
	if err != nil {
		return 0, err
	}
	return first + second, nil
}

// countPart counts the keys of a valid range. It scans them if a transaction or a hook needs to see them. It also does
// so after a move, because each shard's count ends at another key.
func (s *Snapshot) countPart(ctx context.Context, within Range) (count int, err error) {
	if s.txn == nil && s.clerk.options.Hooks.Viewed == nil {
		count, err = s.countAtShards(ctx, within)
		if !errors.Is(err, errRerouted) {
			return count, err
		}
	}
	s.scanPart(ctx, within, ScanOptions{KeysOnly: true}, func(_ Object, failure error) bool {
		count++
		err = failure
		return true
	})
	if err != nil {
		return 0, err
	}
	return count, nil
}

func (s *Snapshot) countAtShards(ctx context.Context, within Range) (int, error) {
	m := s.newMerger(s.clerk.plain(), within, ScanOptions{KeysOnly: true})
	m.countOnly = true
	m.start(ctx)
	defer m.stop()
	if _, err := m.awaitFirst(ctx); err != nil { // no page has a result, so it takes them all
		return 0, err
	}
	return m.count, nil
}
