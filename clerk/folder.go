package clerk

import (
	"context"
	"iter"
	"strings"
)

// A batch of a folder's scan has folderBatchFactor keys for each entry of the previous batch, within these bounds. So
// the keys that it skips are in proportion to its results, and a folder without subfolders needs few batches.
const (
	folderBatchMin    = 4
	folderBatchMax    = 4096
	folderBatchFactor = 4
)

// Folder has the keys with a prefix. Those in which the delimiter follows the prefix belong to its subfolders: with the
// prefix "a/" and the delimiter "/", the keys "a/b/" and "a/b/c" are both in the subfolder "a/b/". Without a delimiter,
// a folder has no subfolders.
type Folder struct{ Prefix, Delimiter string }

// Subfolder returns the name of the subfolder that contains a key, or "" if none does. A name is in its own subfolder.
func (f Folder) Subfolder(oid string) string {
	rest, isInside := strings.CutPrefix(oid, f.Prefix)
	before, _, hasDelimiter := strings.Cut(rest, f.Delimiter)
	if !isInside || !hasDelimiter || f.Delimiter == "" {
		return ""
	}
	return oid[:len(f.Prefix)+len(before)+len(f.Delimiter)]
}

// Scan is Reader.Scan for the folder's own keys and its subfolders. A subfolder is an Object with only its name as the
// OID. within selects the results by their names, for paging; the zero Range selects all.
//
// Its cost follows the number of results: about one round trip for each subfolder, whatever its size. In a transaction,
// each of those counts as a scan, and the loop may see its own writes.
func (f Folder) Scan(ctx context.Context, r Reader, within Range, options ScanOptions) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		if err := options.check(within); err != nil {
			yield(Object{}, err)
			return
		}
		s := folderScan{Folder: f, reader: r, options: options}
		s.rest, s.hasMore = f.keysOf(within)
		if f.Delimiter == "" && s.hasMore {
			r.Scan(ctx, s.rest, options)(yield)
			return
		}
		for entries := 0; s.hasMore; {
			entries = s.scanBatch(ctx, min(max(folderBatchFactor*entries, folderBatchMin), folderBatchMax), yield)
		}
	}
}

// keysOf returns the keys of the results whose names are in a range, and whether there can be any.
func (f Folder) keysOf(names Range) (keys Range, exists bool) {
	keys = Prefix(f.Prefix)
	if name := f.Subfolder(names.From); name != "" && name != names.From {
		if names.From = Prefix(name).To; names.From == "" {
			return keys, false
		}
	}
	if name := f.Subfolder(names.To); name != "" && name != names.To {
		names.To = Prefix(name).To
	}
	keys.From = max(keys.From, names.From)
	if keys.To == "" || (names.To != "" && names.To < keys.To) {
		keys.To = names.To
	}
	return keys, keys.To == "" || keys.From < keys.To
}

// folderScan is a call of Folder.Scan.
type folderScan struct {
	Folder
	reader  Reader
	options ScanOptions
	rest    Range // the keys that no result has covered
	hasMore bool
	count   int // of the results
}

// scanBatch yields the results among the next keys, and returns their number.
func (s *folderScan) scanBatch(ctx context.Context, keys int, yield func(Object, error) bool) (entries int) {
	batch, found := s.options, 0
	batch.Limit = keys
	if s.options.Limit > 0 {
		batch.Limit = min(keys, s.options.Limit-s.count)
	}
	for object, err := range s.reader.Scan(ctx, s.rest, batch) {
		if err != nil {
			yield(Object{}, err)
			s.hasMore = false
			return entries
		}
		found++
		if !s.rest.Contains(object.OID) { // it is in the subfolder that was yielded last
			continue
		}
		covered := Key(object.OID)
		if name := s.Subfolder(object.OID); name != "" {
			object, covered = Object{OID: name}, Prefix(name)
		}
		entries++
		s.count++
		if !yield(object, nil) || s.count == s.options.Limit || !s.pass(covered) {
			s.hasMore = false
			return entries
		}
	}
	s.hasMore = found == batch.Limit
	return entries
}

// pass removes the keys of a result from the rest of the scan, and reports whether any remain.
func (s *folderScan) pass(covered Range) bool {
	if s.options.Reverse {
		s.rest.To = covered.From
		return s.rest.From < s.rest.To
	}
	s.rest.From = covered.To
	return covered.To != "" && (s.rest.To == "" || s.rest.From < s.rest.To)
}
