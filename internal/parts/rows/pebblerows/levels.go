package pebblerows

import (
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
)

// span is the keys in [from, to).
type span struct{ from, to string }

func (s span) overlaps(other span) bool { return s.from < other.to && other.from < s.to }
func (s span) covers(other span) bool   { return s.from <= other.from && other.to <= s.to }
func (s span) join(other span) span     { return span{min(s.from, other.from), max(s.to, other.to)} }

// placedTable is a table of the database.
type placedTable struct {
	span
	level        int
	number, size int64
	sequence     pebble.SeqNum // the highest one
	*usage                     // set by the maintainer
}

// levels has the tables of each level. Below level 0 they are sorted, and do not overlap.
type levels [][]*placedTable

func (s *store) listTables() (found levels, err error) {
	err = s.use(func() error {
		listed, err := s.db.SSTables()
		found = make(levels, len(listed))
		for level, tables := range listed {
			for i := range tables {
				found[level] = append(found[level], newPlacedTable(level, &tables[i]))
			}
		}
		return err
	})
	return found, err
}

func newPlacedTable(level int, t *pebble.SSTableInfo) *placedTable {
	keys := span{string(t.Smallest.UserKey), string(t.Largest.UserKey)}
	if !t.Largest.IsExclusiveSentinel() {
		keys.to += "\x00"
	}
	return &placedTable{
		span: keys, level: level, number: int64(t.FileNum), size: int64(t.Size), sequence: t.LargestSeqNum,
	}
}

// overlapping returns the tables of a level that overlap a span.
func (l levels) overlapping(level int, keys span) []*placedTable {
	tables := l[level]
	if level == 0 {
		return slices.DeleteFunc(slices.Clone(tables), func(t *placedTable) bool { return !t.overlaps(keys) })
	}
	tables = tables[sort.Search(len(tables), func(i int) bool { return tables[i].to > keys.from }):]
	return tables[:sort.Search(len(tables), func(i int) bool { return tables[i].from >= keys.to })]
}

// above returns the tables whose rows and deletes may hide rows of t.
func (l levels) above(t *placedTable) (found []*placedTable) {
	for level := range t.level + 1 {
		for _, other := range l.overlapping(level, t.span) {
			if level < t.level || other.sequence > t.sequence {
				found = append(found, other)
			}
		}
	}
	return found
}

// inputs returns the tables that a compaction of a span reads. Pebble moves whole tables down, so it also reads all
// that lies below their other keys.
func (l levels) inputs(keys span) (found []*placedTable) {
	reach := keys
	for level := range l {
		tables := l.overlapping(level, reach)
		if len(tables) > 0 {
			found, reach = append(found, tables...), keys
		}
		for _, t := range l.overlapping(level, keys) {
			reach = reach.join(t.span)
		}
	}
	return found
}

// tableEnd returns the key before which an ingested table must end, so that its compaction reads at most bytesMax of
// the next level, or one table. Pebble places it above the first level that it overlaps.
func (l levels) tableEnd(from string, bytesMax int64) string {
	kindEnd := string([]byte{from[0] + 1}) // a table with two kinds of rows would overlap all keys between them
	end := kindEnd
	for level := len(l) - 1; level > 0; level-- {
		tables := l.overlapping(level, span{from, kindEnd})
		if len(tables) == 0 || tables[0].from >= end {
			continue
		}
		end = kindEnd
		for i, bytes := 1, tables[0].size; i < len(tables) && end == kindEnd; i++ {
			bytes += tables[i].size
			if bytes > bytesMax {
				end = tables[i].from
			}
		}
	}
	return end
}
