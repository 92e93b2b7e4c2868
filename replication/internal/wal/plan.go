package wal

import (
	"errors"
	"fmt"
)

// plannedState is the state of a Log after a transaction.
type plannedState struct {
	list   segmentList
	bounds Extent
	// entries are written to a new segment after those of the list.
	entries []Entry
}

// current returns a copy of the current state.
func (l *Log) current() plannedState {
	next := plannedState{list: l.list, bounds: l.bounds}
	next.list.segments = append([]segment(nil), l.list.segments...)
	if n := len(next.list.segments); l.list.open {
		tail := &next.list.segments[n-1]
		tail.end, tail.last, tail.lastHash = uint64(l.end), l.bounds.Last, l.bounds.LastHash
	}
	return next
}

// restart drops all entries; the new log begins after base.
func (s *plannedState) restart(base uint64, hash uint64) {
	s.list.segments, s.list.open = nil, false
	s.list.base, s.list.baseHash = base, hash
	s.bounds = Extent{Base: base, BaseHash: hash, Last: base, LastHash: hash}
}

// alignWith adopts the hash of a checkpoint that the log directly follows. The truncated entries may have had another,
// if they were never committed.
func (s *plannedState) alignWith(checkpoint Position) {
	if s.bounds.Base == 0 || s.bounds.Base != checkpoint.Op {
		return
	}
	s.bounds.BaseHash, s.list.baseHash = checkpoint.Hash, checkpoint.Hash
	if s.bounds.Last == s.bounds.Base {
		s.bounds.LastHash = checkpoint.Hash
	}
}

// planChange returns the state that results from a change that is not a plain append.
func (l *Log) planChange(c *Change) (plannedState, error) {
	next := plannedState{list: l.list, bounds: l.bounds}
	switch {
	case c.AfterLoad:
		next = l.current()
		return next, l.continueAfterLoad(&next)
	case l.durable:
		next = l.current()
		return next, l.plan(&next, c)
	case c.Restart != nil:
		return next, errors.Join(l.removeUnlisted(), l.plan(&next, c))
	case len(c.Entries) > 0 || c.Truncate:
		return next, ErrNotRepaired
	default:
		return next, nil // leave a damaged log unchanged
	}
}

// plan computes the result of a change.
func (l *Log) plan(next *plannedState, c *Change) error {
	if c.Restart != nil {
		l.keep = 0
		next.restart(c.Restart.Op, c.Restart.Hash)
	}
	if c.Truncate && c.TruncateAbove < next.bounds.Last {
		if err := l.truncateAbove(next, c.TruncateAbove); err != nil {
			return err
		}
	}
	if c.TruncateBelow > next.bounds.Last+1 && (len(c.Entries) == 0 || c.Entries[0].Op != next.bounds.Last+1) {
		// A batch that removes the whole log need not be contiguous with it.
		if base := c.TruncateBelow - 1; c.Checkpoint.Op != base {
			return fmt.Errorf("%w: the log would start after operation %d, but the newest checkpoint is at %d",
				ErrGap, base, c.Checkpoint.Op)
		}
		next.restart(c.Checkpoint.Op, c.Checkpoint.Hash)
	}
	if err := checkContiguous(&next.bounds, c.Entries); err != nil {
		return err
	}
	next.entries = c.Entries
	if c.TruncateBelow > next.bounds.Last || len(next.entries) > 0 {
		next.list.open = false
	}
	next.bounds.extend(next.entries)
	if err := l.truncateBelow(next, c.TruncateBelow); err != nil {
		return err
	}
	next.alignWith(c.Checkpoint)
	return nil
}

// truncateBelow drops the segments whose entries are all below keep.
func (l *Log) truncateBelow(next *plannedState, keep uint64) error {
	if keep > next.bounds.Last+1 {
		return fmt.Errorf("%w: the log ends at operation %d, so it cannot start at %d", ErrGap, next.bounds.Last, keep)
	}
	if keep == next.bounds.Last+1 {
		next.entries = nil
		next.restart(next.bounds.Last, next.bounds.LastHash)
		return nil
	}
	l.keep = max(l.keep, keep)
	next.list = next.list.truncateBelow(l.keep)
	next.bounds.Base, next.bounds.BaseHash = next.list.base, next.list.baseHash
	return nil
}

// truncateAbove makes the log end at keep. Later segments are dropped, and the one that contains keep is valid only
// up to there.
func (l *Log) truncateAbove(next *plannedState, keep uint64) error {
	list := &next.list
	if keep < list.base {
		return fmt.Errorf("%w: the log starts after operation %d, so it cannot end at %d", ErrGap, list.base, keep)
	}
	l.keep = 0
	n := 0
	for n < len(list.segments) && list.segments[n].last < keep {
		n++
	}
	switch {
	case keep == list.base:
		next.restart(list.base, list.baseHash)
		return nil
	case list.segments[n].last > keep:
		cut, err := l.segmentPrefixUpTo(&list.segments[n], list.first(n), keep)
		if err != nil {
			return err
		}
		list.segments[n] = cut
	}
	list.segments, list.open = list.segments[:n+1], false
	next.bounds.Last, next.bounds.LastHash = keep, list.segments[n].lastHash
	return nil
}

// checkContiguous returns an ErrGap unless the entries directly follow the end of the log.
func checkContiguous(bounds *Extent, entries []Entry) error {
	for i := range entries {
		if want := bounds.Last + 1 + uint64(i); entries[i].Op != want {
			return fmt.Errorf("%w: got operation %d, want %d", ErrGap, entries[i].Op, want)
		}
	}
	return nil
}
