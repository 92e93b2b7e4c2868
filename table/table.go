package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
)

// Definition describes a table. Its key and codec cannot change once the table exists.
//
// Keys consist of exported fields of the row, which may be promoted from embedded structs. Each is a string, integer,
// float, bool, byte slice or byte array, a named type of one of these, or a time.Time.
type Definition struct {
	// Name identifies the table in the cluster. All its keys are in keys.Prefix("table", Name).
	Name string
	// Key names the fields of the primary key, in sort order.
	Key []string
	// Indexes are the secondary indexes that this program can maintain and query.
	Indexes []Index
	// Codec encodes the rows. The default is encoding/json, with the name "json". It decodes a number in an any as a
	// float64, or as a json.Number if writing that float64 back would change the number's value.
	//
	// Converting a float64 above 2^53 to an integer can give other digits than the stored ones.
	Codec Codec
	// PendingIndexes names the unique indexes that are being added or dropped, and that the program does not rely on.
	// While any other unique index is not ready, a write that gives a row new values in it fails with ErrIndexNotReady.
	PendingIndexes []string
	// RequiredIndexes names indexes without which the program should not start. Unless they are ready, Open and all
	// writes fail with ErrIndexNotReady.
	RequiredIndexes []string
	// DroppedFields names the fields that were removed from the row type, and that writes erase instead of keeping. Each
	// is a path of names in JSON, such as "Address.Fax". The elements of slices and maps add nothing to a path.
	DroppedFields []string
	// Version is the version of the row type; 0 means none. The program's first write raises the table to it. Within
	// Update that is a separate transaction, which takes effect even if the caller's then fails. From then on, the
	// writes of programs with a lower version fail with ErrMismatch. A transaction from Begin raises the version in its
	// own commit.
	Version int
	// AllowOlderWriters keeps the program from raising the table's version. Set it in the release that introduces a
	// version, and remove it once no older program writes.
	AllowOlderWriters bool
}

// Index describes a secondary index. To change one, add an index with another name, and drop the old one.
//
// An index that was built before its field became a pointer counts nil as zero, as the older program does, so a unique
// one allows nil in only one row. Once an index omits such rows, a program without the pointer cannot write, and the
// field can become required only by replacing it.
type Index struct {
	// Name identifies the index in its table.
	Name string
	// Fields names the indexed fields, in sort order. Rows with equal values sort by primary key. A field may also be a
	// pointer; the index omits the rows in which it is nil.
	Fields []string
	// Unique forbids two rows with the same values in all these fields.
	Unique bool
}

// Table stores rows of type R, which is a struct or a pointer to one. It is safe for concurrent use. The rows that it
// returns are copies, which the caller may modify.
type Table[R any] struct {
	// A program compiles the methods of Table again for each row type, so they only convert rows and call core. It is
	// not embedded, because promoted methods would be compiled again too.
	core handle
}

// handle is a Table without its row type. It takes and returns rows as reflect.Values.
type handle struct {
	*rowStore
	skipped func(key reflect.Value, err error) // see SkipUndecodable
}

// rowStore is what all handles of one Open share.
type rowStore struct {
	clerk    *clerk.Clerk
	name     string
	codec    Codec
	rowType  reflect.Type // the struct
	key      fields
	indexes  map[string]index // as declared, without ID and state
	required []string
	pending  []string
	shape    *shape // of rowType, with the default codec
	dropped  []string
	// version is Definition.Version, and versionMin the lowest version that may write after this program has.
	version, versionMin     int
	rowPrefix, schemaPrefix string
	schemaKeys              [schemaCopies]string
	lastRead                atomic.Pointer[binding] // the schema that was read last; never nil
	indexScans              atomic.Uint32
	raised                  atomic.Bool   // a hint that the stored version is at least versionMin
	raising                 chan struct{} // has an element while a caller raises the version
}

// nameBytesMax limits the names of tables and indexes.
const nameBytesMax = 255

// Open returns a table, and creates it with all its indexes if it does not exist. The table needs no closing.
//
// An index that is new in the definition needs BuildIndex; see also Definition.PendingIndexes. Open returns ErrMismatch
// if the table has another primary key or codec, and ErrIndexNotReady if it lacks one of Definition.RequiredIndexes.
func Open[R any](ctx context.Context, c *clerk.Clerk, definition Definition) (*Table[R], error) {
	store, err := openRowStore(ctx, c, reflect.TypeFor[R](), definition)
	if err != nil {
		return nil, err
	}
	return &Table[R]{core: handle{rowStore: store}}, nil
}

func openRowStore(ctx context.Context, c *clerk.Clerk, rowType reflect.Type, definition Definition) (*rowStore, error) {
	t, err := newRowStore(c, rowType, definition)
	if err != nil {
		return nil, fmt.Errorf("%w: table %q: %w", ErrInvalid, definition.Name, err)
	}
	s, err := clerk.Do(ctx, c, func(tx *clerk.Txn) (*schema, error) {
		stored, err := tx.GetMulti(t.sharingSchema(ctx), t.schemaKeys[0])
		if err != nil {
			return nil, err
		}
		if stored[0].Present {
			return t.parseSchema(stored[0])
		}
		s := &schema{Format: formatPlain, Codec: t.codec.Name(), Key: t.key}
		s.requireVersion(t.versionMin)
		for _, declared := range definition.Indexes {
			s.add(t.indexes[declared.Name]).Ready = true
		}
		return s, t.writeSchema(tx, s)
	})
	if err != nil {
		return nil, err
	}
	if err := t.checkRequired(s); err != nil {
		return nil, err
	}
	if err := t.recordJSONNames(ctx, s); err != nil {
		return nil, err
	}
	t.lastRead.Store(&binding{schema: s})
	t.raised.Store(s.RowVersion >= t.versionMin)
	return t, nil
}

// newRowStore checks a definition against the row type.
func newRowStore(c *clerk.Clerk, rowType reflect.Type, definition Definition) (_ *rowStore, err error) {
	t := &rowStore{
		clerk: c, name: definition.Name, codec: definition.Codec,
		rowType: indirect(rowType), indexes: map[string]index{},
		required: slices.Clone(definition.RequiredIndexes), pending: slices.Clone(definition.PendingIndexes),
		version: definition.Version, raising: make(chan struct{}, 1),
	}
	if !definition.AllowOlderWriters {
		t.versionMin = t.version
	}
	if t.codec == nil {
		t.codec = newJSONCodec(t.rowType)
	}
	if t.rowType.Kind() != reflect.Struct {
		return nil, fmt.Errorf("the row type %v is not a struct", t.rowType)
	}
	if err := cmp.Or(checkName(t.name), t.checkVersioned(), t.declareShape(definition.DroppedFields)); err != nil {
		return nil, err
	}
	if t.key, err = resolveFields(t.rowType, t.codec, definition.Key); err != nil {
		return nil, fmt.Errorf("primary key: %w", err)
	}
	for _, f := range t.key {
		if f.Optional {
			return nil, fmt.Errorf("primary key: field %s is a pointer", f.Name)
		}
	}
	for _, declared := range definition.Indexes {
		if err := t.declare(declared); err != nil {
			return nil, fmt.Errorf("index %q: %w", declared.Name, err)
		}
	}
	if err := t.checkIndexLists(); err != nil {
		return nil, err
	}
	t.rowPrefix, t.schemaPrefix = t.subspace("row"), t.subspace("schema")
	for i := range t.schemaKeys {
		t.schemaKeys[i] = t.subspace("schema", i)
	}
	return t, nil
}

func (t *rowStore) checkIndexLists() error {
	for _, name := range slices.Concat(t.required, t.pending) {
		if _, declared := t.indexes[name]; !declared {
			return fmt.Errorf("the required or pending index %q is not declared", name)
		}
		if slices.Contains(t.required, name) && slices.Contains(t.pending, name) {
			return fmt.Errorf("the index %q is both required and pending", name)
		}
	}
	return nil
}

// checkVersioned fails if the definition's version cannot protect the fields of the row type.
func (t *rowStore) checkVersioned() error {
	if t.version < 0 {
		return fmt.Errorf("the version is %d", t.version)
	}
	for _, f := range reflect.VisibleFields(t.rowType) {
		if twin := caseTwin(t.rowType, t.codec, f); twin != "" && t.version > 0 {
			return fmt.Errorf("the JSON names of %s and %s differ only in case, so another version may confuse them",
				f.Name, twin)
		}
	}
	return nil
}

func (t *rowStore) declare(declared Index) error {
	if err := checkName(declared.Name); err != nil {
		return err
	}
	if _, exists := t.indexes[declared.Name]; exists {
		return errors.New("it is declared twice")
	}
	resolved, err := resolveFields(t.rowType, t.codec, declared.Fields)
	t.indexes[declared.Name] = index{Name: declared.Name, Fields: resolved, Unique: declared.Unique}
	return err
}

func checkName(name string) error {
	if name == "" || len(name) > nameBytesMax || !utf8.ValidString(name) {
		return fmt.Errorf("the name must have 1 to %d bytes of UTF-8", nameBytesMax)
	}
	return nil
}

// subspace returns the prefix of one kind of the table's keys.
func (t *rowStore) subspace(elements ...any) string {
	prefix, _ := keys.Pack(append([]any{"table", t.name}, elements...)...) // checkName rules out every error
	return prefix
}

// tuplesUnder is keys.Prefix for a tuple that is already packed.
func tuplesUnder(prefix string) clerk.Range { return clerk.Range{From: prefix, To: prefix + "\xff"} }
