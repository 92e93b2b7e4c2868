package table

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/keytext"
)

// Codec converts rows to and from bytes. Its methods get a pointer to the row's struct, and may be called concurrently.
// It must preserve the fields of the primary key and of the indexes.
//
// The default codec, encoding/json, changes these values between Put and Get:
//   - A struct, []byte or time.Time in an any becomes a map, a base64 string or an RFC 3339 string.
//   - A time.Time loses the zone's name and the monotonic clock. A zone offset loses its seconds, which shifts some
//     historical times.
//   - A json.RawMessage loses its white space, and has <, > and & escaped.
//   - A pointer to nil becomes nil, and so does an empty slice or map with omitempty.
//   - An unexported field, or one tagged json:"-", becomes its zero value.
//
// Put returns ErrInvalid if such a change would alter the primary key or an index entry, and for invalid UTF-8, NaN,
// infinities and years after 9999.
type Codec interface {
	Marshal(row any) ([]byte, error)
	Unmarshal(data []byte, row any) error
	// Name identifies the encoding. The cluster stores it, so that all programs use the same one.
	Name() string
}

// decode returns the struct of a stored row. It fails if the struct has another primary key, because a Put of it would
// then write another row.
func (t *rowStore) decode(rowKey string, data []byte) (reflect.Value, error) {
	row, err := t.unmarshal(rowKey, data)
	if err != nil {
		return reflect.Value{}, err
	}
	key := t.keyOf(row)
	if key != rowKey {
		return reflect.Value{}, fmt.Errorf("%w: %s decodes to the primary key %.200s; was a field of %v renamed?",
			ErrMismatch, t.describe(rowKey), keytext.Format(strings.TrimPrefix(key, t.rowPrefix)), t.key)
	}
	return row, nil
}

// keyOf returns the key under which a row belongs, or "" if it cannot have one.
func (t *rowStore) keyOf(row reflect.Value) string {
	key, _ := t.key.packRow(t.rowPrefix, row)
	return key
}

// decodeOrKey is decode, but returns a row with only its primary key if data is nil.
func (t *rowStore) decodeOrKey(rowKey string, data []byte) (reflect.Value, error) {
	if data != nil {
		return t.decode(rowKey, data)
	}
	row := reflect.New(t.rowType).Elem()
	if err := t.setKey(row, rowKey); err != nil {
		return reflect.Value{}, err
	}
	return row, nil
}

// setKey sets the fields of a row's primary key.
func (t *rowStore) setKey(row reflect.Value, rowKey string) error {
	if !t.key.unpack(rowKey[len(t.rowPrefix):], row) {
		return fmt.Errorf("%w: the key of %s does not fit %v", ErrMismatch, t.describe(rowKey), t.rowType)
	}
	return nil
}

// unmarshal calls the codec with a copy of the bytes, because the row may keep them.
func (t *rowStore) unmarshal(rowKey string, data []byte) (reflect.Value, error) {
	row := reflect.New(t.rowType)
	if err := t.codec.Unmarshal(slices.Clip(bytes.Clone(data)), row.Interface()); err != nil {
		return reflect.Value{}, fmt.Errorf("%w: decode %s: %w", ErrMismatch, t.describe(rowKey), err)
	}
	return row.Elem(), nil
}

// typed converts a row's struct to R. The zero Value, which stands for no row, becomes the zero R.
func typed[R any](row reflect.Value) (result R) {
	assign(&result, row)
	return result
}

// assign stores a row's struct in a variable of the row type.
func assign(variable any, row reflect.Value) {
	if !row.IsValid() {
		return
	}
	target := reflect.ValueOf(variable).Elem()
	if target.Kind() == reflect.Pointer {
		row = row.Addr()
	}
	target.Set(row)
}

// structAndKey returns the struct and the key of a row that the caller has passed.
func (t *rowStore) structAndKey(row reflect.Value) (value reflect.Value, key string, err error) {
	if value = reflect.Indirect(row); !value.IsValid() {
		return value, "", fmt.Errorf("%w: a nil row for %q", ErrInvalid, t.name)
	}
	if key, err = t.key.packRow(t.rowPrefix, value); err != nil {
		return value, "", fmt.Errorf("table: primary key of %q: %w", t.name, err)
	}
	return value, key, nil
}

// describe names a row in an error.
func (t *rowStore) describe(rowKey string) string {
	return fmt.Sprintf("row %.200s of %q", keytext.Format(rowKey[len(t.rowPrefix):]), t.name)
}
