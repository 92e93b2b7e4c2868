package dump

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/internal/strictjson"
	"github.com/viewline/viewline/txn"
)

// jsonRecord is a line of a JSON Lines file.
type jsonRecord struct {
	Key     strictjson.Bytes `json:"key"`
	Value   strictjson.Bytes `json:"value"`
	Expires string           `json:"expires,omitempty"`
}

func (r *Reader) nextJSON() (Record, error) {
	line, err := r.nextLine()
	if err != nil {
		return Record{}, err
	}
	return decodeJSON(line)
}

func decodeJSON(line string) (Record, error) {
	var record jsonRecord
	err := strictjson.Decode(line, &record)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its message names Go types
		err = fmt.Errorf("unexpected %s", mismatch.Value)
		if mismatch.Field != "" {
			err = fmt.Errorf("%s must be a string", mismatch.Field)
		}
	}
	if err == nil && (record.Key == nil || record.Value == nil) {
		err = errors.New("key or value is missing or null")
	}
	if err != nil {
		return Record{}, fmt.Errorf(`%w; each line must be like {"key": "k", "value": "v"}, optionally with "expires"`, err)
	}
	expires, err := parseExpiry(record.Expires)
	return Record{Key: string(record.Key), Value: record.Value, Expires: expires}, err
}

type jsonWriter struct {
	*bufio.Writer
	encoder *json.Encoder
}

// NewJSONWriter returns a Writer of JSON Lines.
func NewJSONWriter(output io.Writer) Writer {
	w := &jsonWriter{Writer: bufio.NewWriterSize(output, 64<<10)}
	w.encoder = json.NewEncoder(w.Writer)
	w.encoder.SetEscapeHTML(false)
	return w
}

func (w *jsonWriter) Write(record Record) error {
	line := jsonRecord{Key: strictjson.Bytes(record.Key), Value: record.Value}
	if record.Expires != 0 { // a write cannot set the counter bits, so exports of the same data would differ in them
		line.Expires = fmt.Sprint(uint64(txn.TimestampAt(record.Expires.Millis())))
	}
	return w.encoder.Encode(line)
}
