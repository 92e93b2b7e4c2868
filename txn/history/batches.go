package history

import (
	"cmp"
	"slices"
)

// A restore decodes one batch of changes while it installs the previous one. Both take about the same time, and most of
// it is spent on touching new memory.

// batchBytes is the size at which a batch ends. It is large enough to be worth a goroutine.
const batchBytes = 1 << 20

// batch decodes the next changes into a buffer, and reports whether the file may have more.
func (d *fileDecoder) batch(buffer []change) (changes []change, more bool) {
	changes = buffer[:0]
	for c, bytes := (change{}), int64(0); bytes < batchBytes; bytes += c.bytes() {
		if !d.next(&c) {
			return changes, false
		}
		changes = append(changes, c)
	}
	return changes, true
}

// eachChange calls install for the remaining changes of a file, in order, and returns the first error.
func (l *fileLoader) eachChange(d *fileDecoder, install func(*change) error) (err error) {
	overlap := l.state.options.Overlap
	if overlap == nil {
		overlap = runInTurn
	}
	var next []change
	current, more := d.batch(nil)
	for more {
		overlap(func() { next, more = d.batch(next) }, func() { err = l.installBatch(current, install) })
		if err != nil {
			return err
		}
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
