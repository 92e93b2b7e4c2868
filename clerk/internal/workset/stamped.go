package workset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// Build returns the key and the value of a stamped write.
type Build = func(txn.Timestamp) (oid string, value []byte, err error)

// stampedWrites are the writes that depend on the commit timestamp. They are not in Set.Writes, so neither the run's
// reads nor its footprint include a key that only one attempt would have written.
type stampedWrites struct {
	builds []Build
	// later has the keys of the ordinary writes that have followed a stamped one.
	later map[string]writePosition
	// deleted has the ranges that were deleted after a stamped write.
	deleted []deletedRange
}

// deletedRange deletes those of the first builds whose keys it contains.
type deletedRange struct {
	txn.Range
	builds int
}

// writePosition counts the stamped writes that precede the last ordinary write of a key, and its last put or delete.
type writePosition struct{ written, replaced int }

// note records the position of an ordinary write. The receiver may be nil.
func (w *stampedWrites) note(oid string, replaces bool) {
	if w == nil {
		return
	}
	if w.later == nil {
		w.later = map[string]writePosition{}
	}
	position := w.later[oid]
	position.written = len(w.builds)
	if replaces {
		position.replaced = position.written
	}
	w.later[oid] = position
}

// WriteStamped adds a stamped write, or returns a *txn.LimitError.
func (s *Set) WriteStamped(build Build) error {
	if s.Overflow != nil {
		return s.Overflow
	}
	if s.stamped == nil {
		s.stamped = &stampedWrites{}
	}
	if err := wire.CheckLimit(keysLimit, len(s.stamped.builds)+1, txn.TxnKeysMax); err != nil {
		return err
	}
	s.stamped.builds = append(s.stamped.builds, build)
	return nil
}

// DeleteStamped drops the stamped writes so far whose keys turn out to be in a range. No scan can find those.
func (s *Set) DeleteStamped(within txn.Range) {
	if w := s.stamped; w != nil {
		w.deleted = append(w.deleted, deletedRange{within, len(w.builds)})
	}
}

// IsStamped reports whether the run has a stamped write.
func (s *Set) IsStamped() bool { return s.stamped != nil }

// HasWrites reports whether a commit writes, possibly with keys that are not built yet.
func (all Content) HasWrites() bool { return len(all.Writes) > 0 || all.IsStamped }

// Stamp returns the content of an attempt with a timestamp, which includes the stamped writes. It also returns the keys
// at which those have replaced a bounded add. It does not modify all.
func (s *Set) Stamp(all Content, stamp txn.Timestamp) (_ Content, bounded []string, err error) {
	built, err := s.stamped.build(stamp)
	if err != nil {
		return Content{}, nil, err
	}
	writes := append(make([]txn.WriteEntry, 0, len(all.Writes)+built.Len()), all.Writes...)
	var keys, bytes int
	for oid, put := range built.All {
		keys += s.newKeys(oid)
		bytes += len(oid) + len(put.Value)
		i, replaces := slices.BinarySearchFunc(all.Writes, put, compareWrites)
		if !replaces {
			writes = append(writes, put)
			continue
		}
		if writes[i].Bounds != nil {
			bounded = append(bounded, oid)
		}
		bytes -= len(oid) + len(writes[i].Value)
		writes[i] = put
	}
	slices.SortFunc(writes, compareWrites)
	all.Writes = writes
	all.Stamp = stamp
	return all, bounded, s.checkRoom(keys, bytes)
}

func compareWrites(a, b txn.WriteEntry) int { return strings.Compare(a.OID, b.OID) }

// build returns the puts that no later write replaces.
func (w *stampedWrites) build(stamp txn.Timestamp) (built Keyed[txn.WriteEntry], err error) {
	for i, build := range w.builds {
		oid, value, err := build(stamp)
		if err == nil {
			err = checkSizes(oid, value)
		}
		if err != nil {
			return built, err
		}
		deletes := func(r deletedRange) bool { return r.builds > i && r.Contains(oid) }
		switch later := w.later[oid]; {
		case later.replaced > i, slices.ContainsFunc(w.deleted, deletes):
		case later.written > i:
			return built, fmt.Errorf("%w: an atomic operation follows the stamped write of %s",
				txn.ErrWrite, keytext.Quote(oid))
		default:
			built.Set(oid, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: append([]byte{}, value...)})
		}
	}
	return built, nil
}
