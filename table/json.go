package table

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// This file has the checks that need the names of a row's fields in its encoding, which only the default codec reveals.

// sampleRows is the number of rows at each end of an index that confirm the names of its fields.
const sampleRows = 16

type jsonCodec struct {
	hasAny bool // the row type has an empty interface, at any depth
}

func newJSONCodec(row reflect.Type) jsonCodec {
	return jsonCodec{hasAny: containsAny(row, map[reflect.Type]bool{})}
}

func (jsonCodec) Name() string                    { return "json" }
func (jsonCodec) Marshal(row any) ([]byte, error) { return json.Marshal(row) }

func (c jsonCodec) Unmarshal(data []byte, row any) error {
	if c.hasAny {
		return unmarshalExact(data, row)
	}
	return json.Unmarshal(data, row)
}

// isJSON reports whether the table has the default codec.
func (t *rowStore) isJSON() bool {
	_, isJSON := t.codec.(jsonCodec)
	return isJSON
}

// pathSeparator separates the names of nested members. Only a quoted name in a json tag can have it.
const pathSeparator = ","

// jsonName returns the path to the member of a row's JSON object that holds a field. It returns "" if the row has
// another codec or its own encoding, or if a name is quoted in its tag.
func jsonName(row reflect.Type, codec Codec, f reflect.StructField) string {
	_, isJSON := codec.(jsonCodec)
	if !isJSON || f.Tag.Get("json") == "-" || hasJSONMethod(row) {
		return ""
	}
	var path []string
	for depth := 1; depth < len(f.Index); depth++ {
		if name := tagName(row.FieldByIndex(f.Index[:depth])); name != "" {
			path = append(path, name)
		}
	}
	path = append(path, cmp.Or(tagName(f), f.Name))
	if slices.ContainsFunc(path, func(name string) bool { return name[0] == '\'' }) {
		return ""
	}
	return strings.Join(path, pathSeparator)
}

// caseTwin returns the name of another field whose JSON name differs from that of f only in case, or "". A struct that
// has only one of the two decodes either member into it.
func caseTwin(row reflect.Type, codec Codec, f reflect.StructField) string {
	name := jsonName(row, codec, f)
	for _, other := range reflect.VisibleFields(row) {
		otherName := jsonName(row, codec, other)
		if isMember(f) && isMember(other) && otherName != name && strings.EqualFold(otherName, name) {
			return other.Name
		}
	}
	return ""
}

// isMember reports whether a field is a member in JSON, unlike an embedded struct whose fields are promoted.
func isMember(f reflect.StructField) bool {
	return f.IsExported() && (!f.Anonymous || tagName(f) != "")
}

func tagName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// hasMember reports whether a JSON object has a member with this path.
func hasMember(data []byte, path string) bool {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(data, &members) // any other value has no members
	first, rest, isNested := strings.Cut(path, pathSeparator)
	for name, value := range members {
		if strings.EqualFold(name, first) && (!isNested || hasMember(value, rest)) {
			return true
		}
	}
	return false
}

// decodeOnly decodes some fields of a row whose other fields may not decode. It returns the zero Value if it cannot.
func (t *rowStore) decodeOnly(fs fields, data []byte) reflect.Value {
	var members map[string]json.RawMessage
	err := json.Unmarshal(data, &members)
	if err != nil || members == nil || slices.ContainsFunc(fs, func(f field) bool { return f.JSONName == "" }) {
		return reflect.Value{}
	}
	maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool {
		return !slices.ContainsFunc(fs, func(f field) bool {
			first, _, _ := strings.Cut(f.JSONName, pathSeparator)
			return strings.EqualFold(first, name)
		})
	})
	row := reflect.New(t.rowType)
	selected, err := json.Marshal(members)
	if err != nil || t.codec.Unmarshal(selected, row.Interface()) != nil {
		return reflect.Value{}
	}
	return row.Elem()
}

// recordJSONNames adds the JSON names to a schema that release 1.0.0 wrote, so that programs with other names are
// refused. A user who may only read leaves that to others.
func (t *rowStore) recordJSONNames(ctx context.Context, opened *schema) error {
	if len(t.unnamed(opened)) == 0 {
		return nil
	}
	err := t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		s, err := t.readSchema(ctx, tx)
		if err != nil {
			return err
		}
		unnamed := t.unnamed(s)
		for _, x := range unnamed {
			if err := t.checkSample(ctx, x); err != nil { // rule: SampledNames
				return err
			}
			for i := range x.Fields { // they share their memory with s
				x.Fields[i].JSONName = cmp.Or(x.Fields[i].JSONName, x.entryFields[i].JSONName)
			}
		}
		if len(unnamed) == 0 {
			return nil
		}
		return t.writeSchema(tx, s)
	})
	if errors.Is(err, clerk.ErrDenied) {
		return nil
	}
	return err
}

// unnamed returns the indexes with a field whose JSON name the program knows and the schema lacks. The primary key
// counts as an index whose entries are the rows.
func (t *rowStore) unnamed(s *schema) []*boundIndex {
	all := []*boundIndex{{index: index{Fields: s.Key}, prefix: t.rowPrefix, entryFields: t.key}}
	for _, stored := range s.Indexes {
		if x, err := t.bind(stored); err == nil {
			all = append(all, x)
		}
	}
	return slices.DeleteFunc(all, func(x *boundIndex) bool {
		return slices.EqualFunc(x.Fields, x.entryFields[:len(x.Fields)], func(stored, declared field) bool {
			return stored.JSONName != "" || declared.JSONName == ""
		})
	})
}

// checkSample fails if a field has another name in the stored rows. The evidence is a row that does not give its entry,
// together with a name that no row has. Either alone has other causes: a damaged index, or a field that is new.
func (t *rowStore) checkSample(ctx context.Context, x *boundIndex) error {
	rows, err := clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (map[string][]byte, error) {
		return t.sample(ctx, s, x)
	})
	missing, differs := slices.Clone(x.entryFields[:len(x.Fields)]), false
	for entryKey, data := range rows {
		missing = slices.DeleteFunc(missing, func(f field) bool { return hasMember(data, f.JSONName) })
		if row := t.decodeOnly(x.entryFields, data); row.IsValid() {
			key, _ := x.entryKey(row)
			differs = differs || key != entryKey
		}
	}
	if differs && len(missing) > 0 {
		return fmt.Errorf("%w: the rows of %q lack the field %v of a key or index; keep its former name in the json tag",
			ErrMismatch, t.name, missing[0])
	}
	return err
}

// sample returns the rows at both ends of an index, by the keys of their entries.
func (t *rowStore) sample(ctx context.Context, s *clerk.Snapshot, x *boundIndex) (map[string][]byte, error) {
	var entryKeys, rowKeys []string
	for _, reverse := range []bool{false, true} {
		for entry, err := range s.Scan(ctx, x.entries(), clerk.ScanOptions{Limit: sampleRows, Reverse: reverse}) {
			if err != nil {
				return nil, err
			}
			rowKey := entry.OID
			if x.prefix != t.rowPrefix {
				rowKey = t.rowKeyOf(entry.Value)
			}
			entryKeys, rowKeys = append(entryKeys, entry.OID), append(rowKeys, rowKey)
		}
	}
	values, err := s.GetMulti(ctx, rowKeys...)
	rows := map[string][]byte{}
	for i, value := range values {
		rows[entryKeys[i]] = value.Bytes
	}
	return rows, err
}
