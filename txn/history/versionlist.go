package history

import (
	"cmp"
	"iter"
	"slices"

	"github.com/viewline/viewline/txn"
)

// versionList lists the overwritten versions of one key, ascending by timestamp, in non-empty blocks. Snapshots
// share the blocks, so a block is copied before any modification other than an append to the newest.
type versionList struct {
	newest []oldVersion    // the newest block
	others *[][]oldVersion // few keys have any other block, and a pointer keeps an object small
}

// older returns the blocks below the newest.
func (l *versionList) older() [][]oldVersion {
	if l.others == nil {
		return nil
	}
	return *l.others
}

func (l *versionList) setOlder(blocks [][]oldVersion) {
	l.others = nil
	if len(blocks) > 0 {
		l.others = new(blocks)
	}
}

// blockVersions limits the versions in a block, and so the cost of copying one.
const blockVersions = 32

// block returns a block by its position. The newest one is at len(l.older()).
func (l *versionList) block(i int) []oldVersion {
	if i == len(l.older()) {
		return l.newest
	}
	return l.older()[i]
}

// find returns the block and index of the newest version at or below ts. The index is -1 if there is none.
func (l *versionList) find(ts txn.Timestamp) (block, pos int) {
	block = len(l.older())
	if block > 0 && l.newest[0].ts > ts {
		block, _ = slices.BinarySearchFunc(l.older(), ts, func(b []oldVersion, ts txn.Timestamp) int {
			if b[0].ts <= ts {
				return -1
			}
			return 1
		})
		block = max(block-1, 0)
	}
	pos, found := slices.BinarySearchFunc(l.block(block), ts, func(v oldVersion, ts txn.Timestamp) int {
		return cmp.Compare(v.ts, ts)
	})
	if !found {
		pos--
	}
	return block, pos
}

// from returns the versions from a position on, oldest first.
func (l *versionList) from(block, pos int) iter.Seq[oldVersion] {
	return func(yield func(oldVersion) bool) {
		for i, first := block, pos; i <= len(l.older()); i, first = i+1, 0 {
			for _, v := range l.block(i)[first:] {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// push adds a version above all others.
func (l *versionList) push(v oldVersion) {
	if len(l.newest) == blockVersions {
		l.setOlder(append(l.older(), l.newest))
		l.newest = nil
	}
	if n := len(l.newest); n == cap(l.newest) { // doubling, as append does, would leave half of the memory unused
		l.newest = append(slices.Grow([]oldVersion(nil), n+n/2+1), l.newest...)
	}
	l.newest = append(l.newest, v)
}

// put adds a version at any position. It replaces and returns one with the same timestamp.
func (l *versionList) put(v oldVersion) (replaced oldVersion, found bool) {
	i, pos := l.find(v.ts)
	block := l.block(i)
	if pos >= 0 && block[pos].ts == v.ts {
		l.replace(i, slices.Concat(block[:pos], []oldVersion{v}, block[pos+1:]))
		return block[pos], true
	}
	block = slices.Concat(block[:pos+1], []oldVersion{v}, block[pos+1:])
	if half := len(block) / 2; len(block) > blockVersions {
		l.replace(i, block[:half:half], block[half:])
	} else {
		l.replace(i, block)
	}
	return oldVersion{}, false
}

// replace replaces block i with one or more blocks.
func (l *versionList) replace(i int, blocks ...[]oldVersion) {
	if i < len(l.older()) {
		l.setOlder(slices.Concat(l.older()[:i], blocks, l.older()[i+1:]))
		return
	}
	last := len(blocks) - 1
	l.setOlder(append(l.older(), blocks[:last]...))
	l.newest = blocks[last]
}

// dropOldest removes n versions without copying any.
func (l *versionList) dropOldest(n int) {
	i := 0
	for ; i < len(l.older()) && n >= len(l.older()[i]); i++ {
		n -= len(l.older()[i])
	}
	switch rest := l.block(i)[n:]; {
	case len(rest) == 0:
		*l = versionList{}
	case i == len(l.older()):
		*l = versionList{newest: rest}
	default:
		older := slices.Clone(l.older()[i:])
		older[0] = rest
		l.setOlder(older)
	}
}

// descend calls fn for a key's versions at or below ts, newest first, and returns false as soon as fn does. A version
// is valid only during its call.
func (a *archive) descend(o *object, ts txn.Timestamp, fn func(*version) bool) bool {
	if o.hasVersions() && o.current.ts <= ts && !fn(&o.current) {
		return false
	}
	if len(o.old.newest) == 0 {
		return true
	}
	var v version
	for i, pos := o.old.find(ts); pos >= 0; {
		if v = a.load(o.old.block(i)[pos]); !fn(&v) {
			return false
		}
		pos--
		if pos < 0 && i > 0 {
			i, pos = i-1, len(o.old.older()[i-1])-1
		}
	}
	return true
}

// ascend returns a key's versions with timestamps in (after, upTo], oldest first.
func (a *archive) ascend(o *object, after, upTo txn.Timestamp) iter.Seq[version] {
	return func(yield func(version) bool) {
		block, pos := 0, -1
		if after != 0 { // compaction saves the search, which misses the cache
			block, pos = o.old.find(after)
		}
		for old := range o.old.from(block, pos+1) {
			if old.ts > upTo || !yield(a.load(old)) {
				return
			}
		}
		if after < o.current.ts && o.current.ts <= upTo {
			yield(o.current)
		}
	}
}
