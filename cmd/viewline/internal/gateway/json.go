package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/txn"
)

const (
	jsonDepthMax = 8
	// jsonTokensMax fits the largest transaction, and bounds the memory that a decoded body needs.
	jsonTokensMax = 20 * txn.TxnKeysMax
)

// timestamp is a decimal string in JSON, because many parsers round numbers to 53 bits.
type timestamp txn.Timestamp

// MarshalText implements encoding.TextMarshaler.
func (t timestamp) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(t), 10), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *timestamp) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil || n == 0 {
		return fmt.Errorf("%.50q is not a timestamp from an earlier response", text)
	}
	*t = timestamp(n)
	return nil
}

// duration is a positive duration, such as "1m30s".
type duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	if err != nil || parsed <= 0 {
		return fmt.Errorf("%.50q is not a positive duration, such as 500ms, 30s or 1h", text)
	}
	*d = duration(parsed)
	return nil
}

// nullableBytes distinguishes null, which is an absent value, from a missing field, which JavaScript sends for
// undefined.
type nullableBytes struct {
	bytes strictjson.Bytes // nil for null
	set   bool
}

// MarshalJSON implements json.Marshaler.
func (v nullableBytes) MarshalJSON() ([]byte, error) {
	return json.Marshal(optionalBytes(v.bytes, v.bytes != nil))
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *nullableBytes) UnmarshalJSON(data []byte) error {
	v.set = true
	return v.bytes.UnmarshalJSON(data)
}

// decodeRequest decodes a body that must be one JSON object without unknown or repeated fields.
func decodeRequest(body []byte, into any) error {
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) {
		return errorf(codeInvalid, "the body must be a JSON object")
	}
	shape := shapeChecker{Decoder: json.NewDecoder(bytes.NewReader(body))}
	shape.UseNumber()
	err := shape.value(1)
	if err == nil {
		err = strictjson.Decode(string(body), into)
	}
	var own *apiError
	var wrongType *json.UnmarshalTypeError
	switch {
	case err == nil, errors.As(err, &own):
		return err
	case errors.As(err, &wrongType):
		return errorf(codeInvalid, "field %s cannot be a JSON %.50s", wrongType.Field, wrongType.Value)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errorf(codeInvalid, "invalid JSON: unexpected end of the body")
	case errors.As(err, new(*json.SyntaxError)):
		return errorf(codeInvalid, "invalid JSON near byte %d: %v", shape.InputOffset(), err)
	case strings.HasPrefix(err.Error(), "json: unknown field "): // package json has no type for it
		return refusef("%.200s", strings.TrimPrefix(err.Error(), "json: "))
	}
	return errorf(codeInvalid, "%.200s", strings.TrimPrefix(err.Error(), "json: "))
}

// shapeChecker rejects JSON that is too deep or has too many tokens, and repeated fields, which package json would merge.
type shapeChecker struct {
	*json.Decoder
	tokens int
}

func (s *shapeChecker) next() (json.Token, error) {
	s.tokens++
	if s.tokens > jsonTokensMax {
		return nil, errorf(codeLimit, "the JSON exceeds the limit of %d tokens", jsonTokensMax)
	}
	return s.Token()
}

func (s *shapeChecker) value(depth int) error {
	token, err := s.next()
	open, nested := token.(json.Delim)
	if err != nil || !nested {
		return err
	}
	if depth > jsonDepthMax {
		return errorf(codeInvalid, "the JSON exceeds the limit of %d levels of nesting", jsonDepthMax)
	}
	fields := map[string]bool{}
	for s.More() {
		if open == '{' {
			if token, err = s.next(); err != nil {
				return err
			}
			name, _ := token.(string)
			folded := strings.ToUpper(strings.ToLower(name)) // package json ignores case
			if fields[folded] {
				return errorf(codeInvalid, "field %.50q is repeated", name)
			}
			fields[folded] = true
		}
		if err := s.value(depth + 1); err != nil {
			return err
		}
	}
	_, err = s.next()
	return err
}

// optionalBytes encodes a value that is absent as null.
func optionalBytes(value []byte, present bool) *strictjson.Bytes {
	if !present {
		return nil
	}
	return (*strictjson.Bytes)(&value)
}
