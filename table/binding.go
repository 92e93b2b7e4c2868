package table

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/viewline/viewline/clerk"
)

// binding is the result of matching a stored schema with the program's definition. It is never modified.
type binding struct {
	encoded []byte // the schema as it was read; nil if only schema is set
	schema  *schema
	// indexes are all indexes of the schema, including those that are being built, unless there is a refusal.
	indexes []*boundIndex
	// unenforced are the unique indexes that the program relies on, but that are not ready.
	unenforced []index
	// refusal is why the program may not write, or nil.
	refusal error
}

// bindSchema matches a schema with the definition. It reuses the last result while the schema has not changed.
func (t *rowStore) bindSchema(stored clerk.Value) (*binding, error) {
	if last := t.lastRead.Load(); last.encoded != nil && bytes.Equal(last.encoded, stored.Bytes) {
		return last, nil
	}
	s, err := t.parseSchema(stored)
	if err != nil {
		return nil, err
	}
	b := &binding{encoded: bytes.Clone(stored.Bytes), schema: s}
	b.indexes, b.refusal = t.maintainedIndexes(s)
	b.unenforced = t.unenforcedIndexes(s)
	t.lastRead.Store(b)
	return b, nil
}

// maintainedIndexes returns the indexes that a write maintains, or why the program may not write.
func (t *rowStore) maintainedIndexes(s *schema) (indexes []*boundIndex, _ error) {
	if err := t.checkVersion(s); err != nil {
		return nil, err
	}
	if err := t.checkRequired(s); err != nil {
		return nil, err
	}
	for _, x := range s.Indexes {
		bound, err := t.bind(x)
		if err != nil {
			return nil, err // rule: Declared
		}
		indexes = append(indexes, bound)
	}
	return indexes, nil
}

func (t *rowStore) unenforcedIndexes(s *schema) (unenforced []index) {
	for _, name := range slices.Sorted(maps.Keys(t.indexes)) {
		stored := s.find(name)
		if t.indexes[name].Unique && (stored == nil || !stored.Ready) && !slices.Contains(t.pending, name) {
			unenforced = append(unenforced, t.indexes[name])
		}
	}
	return unenforced
}

func (t *rowStore) checkVersion(s *schema) error {
	if t.version < s.RowVersion { // rule: RowVersion
		return fmt.Errorf("%w: %q has version %d, so this program, with version %d, can only read it",
			ErrMismatch, t.name, s.RowVersion, t.version)
	}
	return nil
}

func (t *rowStore) checkRequired(s *schema) error {
	for _, name := range t.required {
		if _, err := t.bindReady(s, name); err != nil {
			return fmt.Errorf("%w; the definition requires that index", err)
		}
	}
	return nil
}

func (t *rowStore) checkDeclared(name string) error {
	if _, found := t.indexes[name]; !found {
		return fmt.Errorf("%w: the definition of %q has no index %q", ErrInvalid, t.name, name)
	}
	return nil
}

// boundIndex is a stored index that this program can compute the entries of.
type boundIndex struct {
	index
	prefix string
	// entryFields make up the key of an entry. They end with the primary key, unless the index is unique.
	entryFields fields
}

func (t *rowStore) bind(stored *index) (*boundIndex, error) {
	declared, found := t.indexes[stored.Name]
	if !found {
		return nil, fmt.Errorf("%w: %q has the index %q on %v, which this program does not declare",
			ErrMismatch, t.name, stored.Name, stored.Fields)
	}
	if !stored.Fields.accept(declared.Fields) || declared.Unique != stored.Unique { // rule: SameDefinition
		return nil, fmt.Errorf("%w: index %q of %q is on %v (unique: %t), not %v (unique: %t); "+
			"keep that index and its fields until it is dropped, and give new ones other names",
			ErrMismatch, stored.Name, t.name, stored.Fields, stored.Unique, declared.Fields, declared.Unique)
	}
	x := &boundIndex{index: *stored, prefix: t.subspace("index", stored.ID), entryFields: slices.Clone(declared.Fields)}
	for i := range min(len(x.entryFields), len(stored.Fields)) {
		x.entryFields[i].Optional = stored.Fields[i].Optional // rule: StoredOptional
	}
	if !x.Unique {
		x.entryFields = append(x.entryFields, t.key...)
	}
	return x, nil
}

// bindReady binds an index that can be queried.
func (t *rowStore) bindReady(s *schema, name string) (*boundIndex, error) {
	x := s.find(name)
	if x == nil || !x.Ready { // rule: Ready
		return nil, fmt.Errorf("%w: %q of %q was dropped, or BuildIndex has not finished", ErrIndexNotReady, name, t.name)
	}
	return t.bind(x)
}

// entries returns the range of the index's entries, which excludes the cursor of its build.
func (x *boundIndex) entries() clerk.Range {
	return clerk.Range{From: x.prefix + "\x00", To: x.prefix + "\xff"}
}

// entryKey returns the key of a row's entry. It is "" after an error, or if there is no row or the index omits it.
func (x *boundIndex) entryKey(row reflect.Value) (string, error) {
	if !row.IsValid() {
		return "", nil
	}
	return x.entryFields.packRow(x.prefix, row)
}

// entryValue returns the value of a row's entries, which is its packed primary key.
func (t *rowStore) entryValue(rowKey string) []byte { return []byte(rowKey[len(t.rowPrefix):]) }

// rowKeyOf is the inverse of entryValue.
func (t *rowStore) rowKeyOf(entryValue []byte) string { return t.rowPrefix + string(entryValue) }
