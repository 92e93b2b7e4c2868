package history

import (
	"cmp"
	"slices"
)

// A restore decodes one batch of changes while it installs the previous one. Much of the time is spent on touching new
// memory. So that both steps take about as long, the decoding also allocates some of the pages for new keys.

// batchBytes is the size at which a batch ends. It is large enough to be worth a goroutine.
const batchBytes = 1 << 20

// The decoding allocates 1/aheadShare of the pages that the last batch needed.
const aheadShare = 3

// batch decodes the next changes into a buffer, and reports whether the file may have more.
func (d *fileDecoder) batch(buffer []change) (changes []change, more bool) {
	// Another core has just read the buffer. Clearing it fetches its cache lines faster than decoding into it would.
	clear(buffer)
	changes = buffer[:0]
	for bytes := int64(0); bytes < batchBytes; {
		changes = append(changes, change{})
		last := len(changes) - 1
		if !d.next(&changes[last]) {
			return changes[:last], false
		}
		bytes += changes[last].bytes()
	}
	return changes, true
}

// eachChange calls install for the remaining changes of a file, in order, and returns the first error.
func (l *fileLoader) eachChange(d *fileDecoder, install func(*change) error) (err error) {
	overlap := l.state.options.Overlap
	if overlap == nil {
		overlap = runInTurn
	}
	objects := l.state.objects
	defer func() { objects.reserve = nil }()
	var next []change
	var added int // pages of objects
	current, more := d.batch(nil)
	for more {
		var fresh []*page[object]
		pages := len(objects.all)
		missing := min(added/aheadShare, added-len(objects.reserve))
		prepare := func() {
			next, more = d.batch(next)
			fresh = newPages[object](missing)
		}
		overlap(prepare, func() { err = l.installBatch(current, install) })
		if err != nil {
			return err
		}
		objects.reserve = append(objects.reserve, fresh...)
		added = len(objects.all) - pages
		current, next = next, current
	}
	return cmp.Or(l.installBatch(current, install), d.err)
}

func runInTurn(first, second func()) {
	first()
	second()
}

func (l *fileLoader) installBatch(changes []change, install func(*change) error) error {
	objects := l.state.objects
	for group := range slices.Chunk(changes, prefetchMax) {
		for i := range group {
			objects.prefetchKey(group[i].oid)
		}
		objects.flushPrefetch()
		for i := range group {
			if err := l.keepToLimit(&group[i]); err != nil {
				return err
			}
			if err := install(&group[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// newBucket returns the empty list for a bucket that is about to be inserted into recent at i. Growing each list from
// nothing would allocate five times its size. So in a restore, the last list hands its memory on, and keeps a copy.
func (s *versionStore) newBucket(i int) []recentVersion {
	if !s.loading || i == 0 || i < len(s.recent) {
		return nil
	}
	last := s.recent[i-1]
	s.recent[i-1] = slices.Clone(last)
	return last[:0]
}
