package table

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"

	"github.com/viewline/viewline/clerk"
)

const (
	formatVersion = 1
	// schemaCopies is the number of keys that hold the schema. With a single key, its shard would take part in every
	// write to the table.
	schemaCopies = 16
)

// schema is the stored definition of a table.
type schema struct {
	Version int      `json:"version"`
	Codec   string   `json:"codec"`
	Key     fields   `json:"key"`
	LastID  int      `json:"last_id"`
	Indexes []*index `json:"indexes,omitempty"`
}

// index is the definition and state of a secondary index.
type index struct {
	ID     int    `json:"id"`
	Name   string `json:"name"`
	Fields fields `json:"fields"`
	Unique bool   `json:"unique,omitempty"`
	Ready  bool   `json:"ready,omitempty"`
}

func (s *schema) add(declared index) *index {
	s.LastID++
	declared.ID = s.LastID
	s.Indexes = append(s.Indexes, &declared)
	return &declared
}

// find returns the index with a name, or nil.
func (s *schema) find(name string) *index {
	if i := slices.IndexFunc(s.Indexes, func(x *index) bool { return x.Name == name }); i >= 0 {
		return s.Indexes[i]
	}
	return nil
}

// schemaKeyNear chooses the copy of the schema to read for a write of a key. It prefers one on the same shard, which
// adds no participant to the commit.
func (t *Table[R]) schemaKeyNear(key string) string {
	first, shard := int(crc32.ChecksumIEEE([]byte(key))%schemaCopies), t.clerk.ShardOf(key)
	for i := range schemaCopies {
		if candidate := t.schemaKeys[(first+i)%schemaCopies]; t.clerk.ShardOf(candidate) == shard {
			return candidate
		}
	}
	return t.schemaKeys[first]
}

// readSchema reads the copies in turn, to spread the load.
func (t *Table[R]) readSchema(ctx context.Context, r clerk.Reader) (*schema, error) {
	stored, err := r.GetMulti(ctx, t.schemaKeys[t.schemaReads.Add(1)%schemaCopies])
	if err != nil {
		return nil, err
	}
	return t.parseSchema(stored[0])
}

// parseSchema decodes a schema, and checks everything but its indexes against the definition.
func (t *Table[R]) parseSchema(stored clerk.Value) (*schema, error) {
	var s schema
	switch err := json.Unmarshal(stored.Bytes, &s); {
	case !stored.Present:
		return nil, fmt.Errorf("%w: %q does not exist", ErrMismatch, t.name)
	case err != nil:
		return nil, fmt.Errorf("%w: the schema of %q is unreadable: %w", ErrMismatch, t.name, err)
	case s.Version != formatVersion:
		return nil, fmt.Errorf("%w: %q has format %d, not %d", ErrMismatch, t.name, s.Version, formatVersion)
	case slices.Contains(s.Indexes, nil):
		return nil, fmt.Errorf("%w: the schema of %q has a null index", ErrMismatch, t.name)
	case s.Codec != t.codec.Name():
		return nil, fmt.Errorf("%w: %q has the codec %q, not %q", ErrMismatch, t.name, s.Codec, t.codec.Name())
	case !s.Key.equal(t.key):
		return nil, fmt.Errorf("%w: %q has the primary key %v, not %v", ErrMismatch, t.name, s.Key, t.key)
	}
	return &s, nil
}

func (t *Table[R]) writeSchema(tx *clerk.Txn, s *schema) error {
	encoded, err := json.Marshal(s)
	if err != nil {
		return err
	}
	for _, key := range t.schemaKeys {
		if err := tx.Put(key, encoded); err != nil { // rule: AllCopies
			return err
		}
	}
	return nil
}

// boundIndex is a stored index that this program declares in the same way, and so can compute the entries of.
type boundIndex struct {
	index
	prefix string
	// entryFields make up the key of an entry. They end with the primary key, unless the index is unique.
	entryFields fields
}

func (t *Table[R]) bind(stored *index) (*boundIndex, error) {
	declared, found := t.indexes[stored.Name]
	if !found {
		return nil, fmt.Errorf("%w: %q has the index %q on %v, which this program does not declare",
			ErrMismatch, t.name, stored.Name, stored.Fields)
	}
	if !declared.Fields.equal(stored.Fields) || declared.Unique != stored.Unique { // rule: SameDefinition
		return nil, fmt.Errorf("%w: index %q of %q is on %v (unique: %t), not %v (unique: %t); use a new name",
			ErrMismatch, stored.Name, t.name, stored.Fields, stored.Unique, declared.Fields, declared.Unique)
	}
	x := &boundIndex{index: *stored, prefix: t.subspace("index", stored.ID), entryFields: declared.Fields}
	if !x.Unique {
		x.entryFields = slices.Concat(declared.Fields, t.key)
	}
	return x, nil
}

func (t *Table[R]) checkDeclared(name string) error {
	if _, found := t.indexes[name]; !found {
		return fmt.Errorf("%w: the definition of %q has no index %q", ErrInvalid, t.name, name)
	}
	return nil
}

// entryKey returns the key of a row's entry. It is "" after an error, or if there is no row or the index omits it.
func (x *boundIndex) entryKey(row reflect.Value) (string, error) {
	if !row.IsValid() {
		return "", nil
	}
	return x.entryFields.packRow(x.prefix, row)
}

// entryValue returns the value of a row's entries, which is its packed primary key.
func (t *Table[R]) entryValue(rowKey string) []byte { return []byte(rowKey[len(t.rowPrefix):]) }

// rowKeyOf is the inverse of entryValue.
func (t *Table[R]) rowKeyOf(entryValue []byte) string { return t.rowPrefix + string(entryValue) }
