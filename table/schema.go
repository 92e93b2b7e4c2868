package table

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

const (
	formatPlain = 1
	// formatVersioned has a RowVersion. Release 1.0.0 refuses it, because it would ignore that version.
	formatVersioned = 2
	// schemaCopies is the number of keys that hold the schema. With a single key, its shard would take part in every
	// write to the table.
	schemaCopies = 16
)

// schema is the stored definition of a table.
type schema struct {
	Format     int      `json:"version"`
	RowVersion int      `json:"row_version,omitempty"` // the lowest Definition.Version that may write
	Codec      string   `json:"codec"`
	Key        fields   `json:"key"`
	LastID     int      `json:"last_id"`
	Indexes    []*index `json:"indexes,omitempty"`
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

// requireVersion excludes the writers below a version.
func (s *schema) requireVersion(version int) {
	if version > s.RowVersion {
		s.Format, s.RowVersion = formatVersioned, version
	}
}

// find returns the index with a name, or nil.
func (s *schema) find(name string) *index {
	if i := slices.IndexFunc(s.Indexes, func(x *index) bool { return x.Name == name }); i >= 0 {
		return s.Indexes[i]
	}
	return nil
}

// schemaKeyNear chooses the copy of the schema to read with a key. It prefers one on the same shard, which
// adds no shard to the operation.
func (t *rowStore) schemaKeyNear(key string) string {
	first, shard := int(crc32.ChecksumIEEE([]byte(key))%schemaCopies), t.clerk.ShardOf(key)
	for i := range schemaCopies {
		if candidate := t.schemaKeys[(first+i)%schemaCopies]; t.clerk.ShardOf(candidate) == shard {
			return candidate
		}
	}
	return t.schemaKeys[first]
}

// readSchema returns a schema that the caller may modify.
func (t *rowStore) readSchema(ctx context.Context, r clerk.Reader) (*schema, error) {
	stored, err := r.GetMulti(t.sharingSchema(ctx), t.schemaKeys[0])
	if err != nil {
		return nil, err
	}
	return t.parseSchema(stored[0])
}

// readSchemaToChange is readSchema for a program that must not be older than the table.
func (t *rowStore) readSchemaToChange(ctx context.Context, tx *clerk.Txn) (*schema, error) {
	s, err := t.readSchema(ctx, tx)
	if err != nil {
		return nil, err
	}
	return s, t.checkVersion(s)
}

// sharingSchema returns a context for reads that include copies of the schema. Writers would wait for each other if a
// shard expected them to write those.
func (t *rowStore) sharingSchema(ctx context.Context) context.Context {
	return callopt.WithReadOnly(ctx, t.schemaPrefix)
}

// parseSchema decodes a schema, and checks everything but its indexes against the definition.
func (t *rowStore) parseSchema(stored clerk.Value) (*schema, error) {
	var s schema
	switch err := json.Unmarshal(stored.Bytes, &s); {
	case !stored.Present:
		return nil, fmt.Errorf("%w: %q does not exist", ErrMismatch, t.name)
	case err != nil:
		return nil, fmt.Errorf("%w: the schema of %q is unreadable: %w", ErrMismatch, t.name, err)
	case s.Format != formatPlain && s.Format != formatVersioned:
		return nil, fmt.Errorf("%w: %q has format %d, which needs a later release", ErrMismatch, t.name, s.Format)
	case slices.Contains(s.Indexes, nil):
		return nil, fmt.Errorf("%w: the schema of %q has a null index", ErrMismatch, t.name)
	case s.Codec != t.codec.Name():
		return nil, fmt.Errorf("%w: %q has the codec %q, not %q", ErrMismatch, t.name, s.Codec, t.codec.Name())
	case !s.Key.accept(t.key):
		return nil, fmt.Errorf("%w: %q has the primary key %v, not %v", ErrMismatch, t.name, s.Key, t.key)
	}
	return &s, nil
}

func (t *rowStore) writeSchema(tx *clerk.Txn, s *schema) error {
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
