package history

import (
	"io"
	"slices"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
)

// A checkpoint may come from a larger machine, so a restore keeps to the memory limit too. At the limit it compacts
// ahead of the delta files, spills, and folds. The result is the state that a restore without a limit would give.
// Versions above the head's horizon cannot leave memory, because the horizon is replicated state.

// A restore checks its memory once for each block of changes: 1/loadBlocks of the limit, up to loadBlockBytes.
const loadBlocks, loadBlockBytes = 64, 64 << 10

// loadLimiter is the part of a fileLoader that keeps to Options.LoadLimit.
type loadLimiter struct {
	blockBytes int64
	position   int64 // the size of the changes that were read from the base file, or from all delta files
	checked    int64 // the block of the last check
	ahead      *lookahead
	created    rows.Store // by a spill
	// folded is set after the first fold. If one fails, foldFailed is set, and the rest stays in memory.
	folded, foldFailed bool
}

// lookahead describes the delta files that are not replayed yet.
type lookahead struct {
	// settled has, for each block, a horizon below all changes in that block and in later ones.
	settled []txn.Timestamp
	// horizons are those of the remaining compactions, ascending.
	horizons []txn.Timestamp
}

// keepToLimit must precede each change.
func (l *fileLoader) keepToLimit(c *change) error {
	s, limiter := l.state, l.state.options.LoadLimit
	if limiter == nil || s.format < FormatSpill {
		return nil
	}
	if l.blockBytes == 0 {
		l.blockBytes = min(1+limiter.MemoryMax(0, false)/loadBlocks, loadBlockBytes)
	}
	block := l.position / l.blockBytes
	l.position += c.bytes()
	if block == l.checked {
		return nil
	}
	l.checked = block
	s.versions.expireUpTo(s.threshold)
	limit := limiter.MemoryMax(s.DataBytes(), s.versions.base != nil)
	if l.folded { // the object table keeps its pages
		limit -= limit / 2
	}
	if !isOutgrown(s.Bytes(), limit) {
		return nil
	}
	if err := l.compactAhead(block); err != nil {
		return err
	}
	switch b := s.versions.base; {
	case l.foldFailed:
	case b == nil && isOutgrown(s.DataBytes(), limit):
		l.spill(limiter.Create())
	case b != nil && b.pending.bytes >= limit/4:
		s.Freeze()
		l.fold()
	}
	return nil
}

// compactAhead raises the horizon as far as the remaining changes allow. A delta file records a compaction as late as
// the history was long, so a replay would otherwise need memory for all writes in between.
func (l *fileLoader) compactAhead(block int64) (err error) {
	if len(l.layout.files) == 0 { // the base file is compacted
		return nil
	}
	if l.ahead == nil {
		if l.ahead, err = l.lookAhead(); err != nil {
			return err
		}
	}
	ahead, versions := l.ahead, &l.state.versions
	if block >= int64(len(ahead.settled)) {
		return checkpointError("a delta file has changed between two reads")
	}
	horizon := ahead.settled[block]
	for ; len(ahead.horizons) > 0 && ahead.horizons[0] <= horizon; ahead.horizons = ahead.horizons[1:] {
		versions.compact(max(ahead.horizons[0], versions.horizon))
	}
	// A compaction forgets the op-number of an expired key, which an atomic operation above it would inherit. Only the
	// compactions of the log may do that.
	versions.eachExpiry(versions.horizon, horizon, func(o *object, v *version) {
		if versions.nextIsAtomicOp(o, v.expiry()) {
			horizon = min(horizon, v.expiry()-1)
		}
	})
	versions.compact(max(horizon, versions.horizon))
	return nil
}

// lookAhead reads all delta files.
func (l *fileLoader) lookAhead() (*lookahead, error) {
	ahead, position, base := &lookahead{}, int64(0), l.layout.base
	op := base.applied + 1 // the lowest op-number that is in log order
	visit := func(c *change) {
		for position/l.blockBytes >= int64(len(ahead.settled)) {
			ahead.settled = append(ahead.settled, l.horizon)
		}
		position += c.bytes()
		switch last := &ahead.settled[len(ahead.settled)-1]; {
		case base.contains(c):
		case c.isCompaction():
			ahead.horizons = append(ahead.horizons, c.TS)
		case c.TS == 0 || c.Installed < op && c.Kind != txn.Put && c.Kind != txn.Delete:
			*last = 0 // a drop or an atomic operation needs the versions of later operations uncompacted
		default:
			*last = min(*last, c.TS-1)
		}
		op = max(op, c.Installed)
	}
	for _, id := range l.ids[1:] {
		_, err := l.read(id, func(from io.Reader) error {
			d := newFileDecoder(from, newFileBuffer())
			for c := (change{}); d.next(&c); {
				visit(&c)
			}
			return d.err
		})
		if err != nil {
			return nil, err
		}
	}
	for i := len(ahead.settled) - 1; i > 0; i-- {
		ahead.settled[i-1] = min(ahead.settled[i-1], ahead.settled[i])
	}
	slices.Sort(ahead.horizons)
	return ahead, nil
}

// spill moves the compacted keys to an empty store, if there is one.
func (l *fileLoader) spill(store rows.Store) {
	l.created, l.foldFailed = store, store == nil
	if store != nil {
		l.state.Spill(store)
		l.fold()
	}
}

// fold writes the frozen rows to the store. It ignores an error: the replica may still fit, and repeats the fold later.
func (l *fileLoader) fold() {
	s, b := l.state, l.state.versions.base
	b.frozen.point.applied = l.layout.base.applied // later drops are still to be replayed
	l.foldFailed = b.fold() != nil
	switch {
	case !l.foldFailed:
		l.folded = true
		s.versions.thaw(b)
		for s.Evict() {
		}
	case b.spilled:
		b.pending, b.frozen = b.frozen.rowSet, nil
	default:
		s.versions.base = nil
	}
}

// finishSpill leaves a fold to the next checkpoint, because the store's content belongs to no point of the log.
func (l *fileLoader) finishSpill() {
	if l.folded {
		l.state.Freeze()
	} else if l.created != nil {
		l.state.Spill(l.created)
	}
}
