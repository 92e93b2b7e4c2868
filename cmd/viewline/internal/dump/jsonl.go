package dump

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/txn"
)

// jsonRecord is a line of a JSON Lines file.
type jsonRecord struct {
	Key     jsonText `json:"key"`
	Value   jsonText `json:"value"`
	Expires string   `json:"expires,omitempty"`
}

// jsonText is a key or a value. A number or a Boolean stands for its text, exactly as the file has it.
type jsonText struct{ strictjson.Bytes }

// UnmarshalJSON implements json.Unmarshaler.
func (t *jsonText) UnmarshalJSON(data []byte) error {
	if t.Bytes == nil && len(data) > 0 && strings.IndexByte("-0123456789tf", data[0]) >= 0 {
		t.Bytes = bytes.Clone(data)
		return nil
	}
	return t.Bytes.UnmarshalJSON(data)
}

// jsonSpace is white space, and the record separator of `jq --seq`.
const jsonSpace = " \t\r\n\x1e"

// jsonDecoder reads a sequence of objects, or of arrays of objects, in any layout. It finds the end of each object
// itself, because json.Decoder neither bounds a value nor counts lines.
type jsonDecoder struct {
	*Reader
	inArray    bool
	needsComma bool // an element of the array has just ended
	object     []byte
}

func (d *jsonDecoder) next() (Record, error) {
	if err := d.skipToObject(); err != nil {
		return Record{}, err
	}
	object, err := d.readObject()
	if err == nil {
		err = checkText(object)
	}
	if err != nil {
		return Record{}, err
	}
	record, err := d.decodeObject(object)
	d.needsComma = d.inArray
	if err == nil && !d.inArray {
		err = d.checkRestOfLine()
	}
	return record, err
}

// skipToObject reads up to and including the brace that opens the next record.
func (d *jsonDecoder) skipToObject() error {
	for {
		d.line = d.text.line
		c, err := d.text.next()
		switch {
		case errors.Is(err, io.EOF) && d.inArray:
			return errors.New("the array is not closed; the file may be truncated")
		case err != nil:
			return err
		case strings.IndexByte(jsonSpace, c) >= 0:
		case c == '{' && !d.needsComma:
			return nil
		case c == ',' && d.needsComma:
			d.needsComma = false
		case c == '[' && !d.inArray, c == ']' && d.inArray:
			d.inArray, d.needsComma = !d.inArray, false
		case c == byteOrderMark[0] && hasPrefix(d.text.Reader, byteOrderMark[1:]): // of each concatenated file
			_, _ = d.text.Discard(len(byteOrderMark) - 1) // it is buffered
		case strings.IndexByte("#/`", c) >= 0:
			rest, _, err := d.text.readLine()
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			if !d.comment.MatchString(string(c) + rest) {
				return unexpectedByte(c)
			}
			d.warn(skippedText)
		default:
			return unexpectedByte(c)
		}
	}
}

const jsonAdvice = `each record must be like {"key": "k", "value": "v"}, optionally with "expires"`

func unexpectedByte(c byte) error { return fmt.Errorf("unexpected %q; %s", []byte{c}, jsonAdvice) }

// readObject returns the object whose opening brace has been read. It also ends at the end of the file and at a line
// break in a string, which decodeObject then reports.
func (d *jsonDecoder) readObject() (string, error) {
	d.object = append(d.object[:0], '{')
	for depth, quoted, escaped := 1, false, false; depth > 0; {
		if quoted && !escaped {
			d.object = append(d.object, d.text.nextInString(recordBytesMax-len(d.object))...)
		}
		c, err := d.text.next()
		switch {
		case errors.Is(err, io.EOF), quoted && (c == '\n' || c == '\r'):
			return string(d.object), nil
		case err != nil:
			return "", err
		case len(d.object) == recordBytesMax:
			return "", fmt.Errorf("%w, or a brace is not closed", errTooLong)
		case quoted:
			quoted, escaped = escaped || c != '"', !escaped && c == '\\'
		case c == '"':
			quoted = true
		case c == '{':
			depth++
		case c == '}':
			depth--
		}
		d.object = append(d.object, c)
	}
	return string(d.object), nil
}

// checkRestOfLine rejects an object outside an array unless the end of the line or another value follows it.
func (d *jsonDecoder) checkRestOfLine() error {
	rest := bytes.Trim(d.text.peekLine(), jsonSpace)
	if len(rest) == 0 || rest[0] == '{' || rest[0] == '[' {
		return nil
	}
	return fmt.Errorf("unexpected %.20q after the object; %s", rest, jsonAdvice)
}

func (d *jsonDecoder) decodeObject(object string) (Record, error) {
	record, err := decodeFields(object)
	if err != nil {
		return Record{}, err
	}
	expires, err := d.parseExpiry(record.Expires)
	return Record{Key: string(record.Key.Bytes), Value: record.Value.Bytes, Expires: expires}, err
}

// decodeFields decodes an object in any layout.
func decodeFields(object string) (jsonRecord, error) {
	var record jsonRecord
	err := strictjson.DecodeUnique([]byte(object), &record)
	if err == nil && (record.Key.Bytes == nil || record.Value.Bytes == nil) {
		err = errors.New("key or value is missing or null")
	}
	if err != nil {
		return record, fmt.Errorf("%w; %s", err, adviceFor(object))
	}
	return record, nil
}

// adviceFor returns how to correct an invalid record. The exports of Consul and etcd look almost right, but a user who
// only removed their other fields would import base64 as text.
func adviceFor(object string) string {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal([]byte(object), &fields) // an invalid object has no fields
	switch {
	case fields["flags"] != nil:
		return `Consul exports values in base64, so convert the file with: jq '.[] | {key, value: {base64: .value}}'`
	case fields["header"] != nil, fields["mod_revision"] != nil:
		return "etcd exports keys and values in base64, so convert its output with: " +
			`jq '.kvs[] | {key: {base64: .key}, value: {base64: (.value // "")}}'`
	default:
		return jsonAdvice
	}
}

type jsonWriter struct {
	*bufio.Writer
	line []byte
}

// NewJSONWriter returns a Writer of JSON Lines.
func NewJSONWriter(output io.Writer) Writer {
	return &jsonWriter{Writer: bufio.NewWriterSize(output, 64<<10)}
}

// Write writes the JSON of a jsonRecord.
func (w *jsonWriter) Write(record Record) error {
	line := strictjson.AppendBytes(append(w.line[:0], `{"key":`...), record.Key, strictjson.MinimalEscapes)
	line = strictjson.AppendBytes(append(line, `,"value":`...), record.Value, strictjson.MinimalEscapes)
	// A write cannot set the counter bits, so exports of the same data would differ in them.
	if expires := txn.TimestampAt(record.Expires.Millis()); isAmbiguous(expires) {
		line = fmt.Appendf(line, `,"expires":"%s"`, FormatExpiry(expires))
	} else if record.Expires != 0 {
		line = fmt.Appendf(line, `,"expires":"%d"`, uint64(expires))
	}
	w.line = append(line, "}\n"...)
	_, err := w.Writer.Write(w.line)
	return err
}
