package staged

import (
	"bytes"
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/sorter"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/keys"
)

// The packed elements that follow a table's prefix.
const (
	schemaElement = "\x02schema\x00"
	indexElement  = "\x02index\x00"
	rowElement    = "\x02row\x00"
)

const schemaCopies = 16

// schema is the stored definition of a table.
type schema struct {
	Format  int      `json:"version"`
	Key     []field  `json:"key"`
	LastID  int64    `json:"last_id"`
	Indexes []*index `json:"indexes"`
}

type index struct {
	ID     int64   `json:"id"`
	Name   string  `json:"name"`
	Fields []field `json:"fields"`
	Unique bool    `json:"unique"`
	Ready  bool    `json:"ready"`

	prefix string // of its entries, without that of the table
	cursor string // of its build
}

// The first byte of a claim about a row in an index. The second has the flags, and the key of an entry may follow.
const (
	claimHasEntry  = 'e'
	claimLostEntry = 'l' // the import removes its entry, or gives that to another row
	claimKnownRow  = 'k' // the entry that the row needs follows, if it needs one
	claimOpaqueRow = 'o' // only its program can compute the row's entry
)

const (
	flagWritten = 1 << iota
	flagChanged
)

// tableFormat checks that a table has its definition, and that each index has exactly the entries of the rows. See
// docs/internals/FORMATS.md#table-keys.
type tableFormat struct {
	claims *sorter.Sorter
	prefix string

	definition []byte
	copies     int
	// isWhole is set if the file has the definition, and isRedefined if that replaces a different one.
	isWhole, isRedefined bool
	schema               *schema // nil until parseSchema
}

func isSchemaKey(name string) bool { return strings.HasPrefix(name, schemaElement) }

func (t *tableFormat) isIndependent() bool {
	return t.hasNoIndex() && !t.isRedefined
}

func (t *tableFormat) hasNoIndex() bool { return t.parseSchema() == nil && len(t.schema.Indexes) == 0 }

func (t *tableFormat) finish() error {
	if t.copies == 0 { // add has failed at any other key
		return nil
	}
	return t.parseSchema()
}

func (t *tableFormat) add(key state) error {
	if key.expires && (!strings.HasPrefix(key.name, rowElement) || !t.hasNoIndex()) {
		return inconsistent("the key %.200s expires, but only the rows of a table without indexes may",
			keytext.Format(key.name))
	}
	if isSchemaKey(key.name) {
		return t.addSchema(key)
	}
	if t.copies == 0 && !key.after.Present { // the import deletes the table
		return nil
	}
	if err := t.parseSchema(); err != nil {
		return err
	}
	switch {
	case t.isRedefined && !key.written:
		return inconsistent("the file has another definition, and lacks the stored key %.200s", keytext.Format(key.name))
	case strings.HasPrefix(key.name, indexElement):
		return t.addEntry(key)
	case key.after.Present:
		return t.addRow(key)
	default:
		return nil
	}
}

func (t *tableFormat) addSchema(key state) error {
	t.isWhole = t.isWhole || key.written
	t.isRedefined = t.isRedefined || key.before.Present && key.changes()
	if !key.after.Present {
		return nil
	}
	if t.copies > 0 && !bytes.Equal(t.definition, key.after.Bytes) {
		return inconsistent("the copies of its definition differ")
	}
	t.definition = key.after.Bytes
	t.copies++
	return nil
}

func (t *tableFormat) parseSchema() error {
	if t.schema != nil {
		return nil
	}
	if t.copies != schemaCopies {
		return inconsistent("it has %d of the %d copies of its definition", t.copies, schemaCopies)
	}
	var s schema
	err := json.Unmarshal(t.definition, &s)
	if err != nil || s.Format < 1 || s.Format > 2 || slices.Contains(s.Indexes, nil) {
		return inconsistent("its definition is damaged, or from a later release")
	}
	for _, x := range s.Indexes {
		x.prefix, _ = keys.Append(indexElement, x.ID) // an integer can always be packed
	}
	t.schema = &s
	return nil
}

// claim adds a claim about a row, given by its packed primary key, in the index at a position of the schema.
func (t *tableFormat) claim(position int, primary string, kind byte, key state, entry string) error {
	var flags byte
	if key.written {
		flags |= flagWritten
	}
	if key.changes() {
		flags |= flagChanged
	}
	return t.claims.Add(strconv.Itoa(position)+" "+primary, append([]byte{kind, flags}, entry...))
}

func (t *tableFormat) addEntry(key state) error {
	position := slices.IndexFunc(t.schema.Indexes, func(x *index) bool { return strings.HasPrefix(key.name, x.prefix) })
	if position < 0 {
		return t.checkGarbage(key)
	}
	if x := t.schema.Indexes[position]; key.name == x.prefix {
		x.cursor = string(key.after.Bytes)
		return nil
	}
	if key.before.Present && key.changes() {
		if err := t.claim(position, string(key.before.Bytes), claimLostEntry, key, ""); err != nil {
			return err
		}
	}
	if !key.after.Present {
		return nil
	}
	return t.claim(position, string(key.after.Bytes), claimHasEntry, key, key.name)
}

// checkGarbage accepts the remains of a dropped index, but no entry that a later index would inherit.
func (t *tableFormat) checkGarbage(key state) error {
	unused, _ := keys.Append(indexElement, t.schema.LastID+1)
	if key.after.Present && key.name >= unused {
		return inconsistent("its definition lacks the index of the entry %.200s", keytext.Format(key.name))
	}
	return nil
}

func (t *tableFormat) addRow(key state) error {
	primary := key.name[len(rowElement):]
	row := parseRow(key.after.Bytes)
	if packed, isKnown := row.pack("", t.schema.Key); isKnown && packed != primary && key.changes() {
		return inconsistent("the row %.200s has the primary key %.200s", keytext.Format(primary), keytext.Format(packed))
	}
	for position, x := range t.schema.Indexes {
		entry, isKnown := row.pack(x.prefix, x.Fields)
		if entry != "" && !x.Unique {
			entry += primary
		}
		kind := byte(claimOpaqueRow)
		if isKnown {
			kind = claimKnownRow
		}
		if err := t.claim(position, primary, kind, key, entry); err != nil {
			return err
		}
	}
	return nil
}

func (t *tableFormat) judge(subject string, claims iter.Seq[[]byte]) error {
	number, primary, _ := strings.Cut(subject, " ")
	position, _ := strconv.Atoi(number)
	x := t.schema.Indexes[position]
	var row, entry, lost []byte
	var problem string
	for claim := range claims {
		switch {
		case claim[0] == claimLostEntry:
			lost = claim
		case claim[0] != claimHasEntry:
			row = claim
		case entry != nil:
			problem = "has two entries"
		default:
			entry = claim
		}
	}
	isBuilt := x.Ready || t.prefix+rowElement+primary < x.cursor
	if problem = cmp.Or(problem, t.compare(x, isBuilt, row, entry, lost)); problem != "" {
		return inconsistent("the row %.200s %s in the index %q", keytext.Format(primary), problem, x.Name)
	}
	return nil
}

// compare returns what is wrong with the claims about a row, or "". Of an opaque row it knows only that the file must
// have both the row and its entry, if it changes one of them.
func (t *tableFormat) compare(x *index, isBuilt bool, row, entry, lost []byte) string {
	has := func(claim []byte, flag byte) bool { return claim != nil && claim[1]&flag != 0 }
	switch {
	case row == nil && entry == nil:
		return ""
	case row == nil:
		return "is missing, but has an entry"
	case entry != nil && row[0] == claimKnownRow && !bytes.Equal(row[2:], entry[2:]):
		return "differs from its entry"
	case entry != nil && row[0] == claimOpaqueRow && (has(row, flagChanged) && !has(entry, flagWritten) ||
		has(entry, flagChanged) && !has(row, flagWritten)):
		return "may differ from its entry"
	case entry != nil:
		return ""
	}
	isAdded := has(row, flagChanged) && !t.isWhole // a build that is running would not find it
	needsEntry := len(row) > 2
	if row[0] == claimOpaqueRow {
		isOptional := slices.ContainsFunc(x.Fields, func(f field) bool { return f.Optional })
		needsEntry = !isOptional || isAdded || lost != nil && !has(row, flagWritten)
	}
	if needsEntry && (isBuilt || isAdded) {
		return "has no entry"
	}
	return ""
}
