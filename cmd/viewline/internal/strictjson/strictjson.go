// Package strictjson encodes byte strings in JSON without loss, and decodes JSON without the substitutions and omissions
// of package json. The HTTP gateway and the export formats share it.
package strictjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Bytes is a byte string in JSON: a string if it is valid UTF-8, and otherwise {"base64": "..."}.
type Bytes []byte

// base64Object is the JSON form of arbitrary bytes.
type base64Object struct {
	Base64 *[]byte `json:"base64"`
}

// FormatBase64 returns the JSON form that any bytes may have.
func FormatBase64(data []byte) string { return string(appendBase64Object(nil, data)) }

// EncodedSize estimates the length of b in the output of json.Marshal, where an escaped byte takes up to six.
func (b Bytes) EncodedSize() int {
	if !utf8.Valid(b) {
		return len(`{"base64":""}`) + base64.StdEncoding.EncodedLen(len(b))
	}
	size := len(`""`) + len(b)
	for _, c := range b {
		if c < ' ' || strings.IndexByte(`"\<>&`, c) >= 0 {
			size += len(`\u0000`) - 1
		}
	}
	return size
}

// MarshalJSON implements json.Marshaler.
func (b Bytes) MarshalJSON() ([]byte, error) {
	return AppendBytes(make([]byte, 0, len(b)+len(`""`)), b, MinimalEscapes), nil
}

// UnmarshalJSON implements json.Unmarshaler. The result is nil only for null. It rejects invalid Unicode, which package
// json would replace with U+FFFD, and a repeated field, which would replace the first.
func (b *Bytes) UnmarshalJSON(data []byte) error {
	switch {
	case *b != nil:
		return errRepeated
	case string(data) == "null":
		*b = nil
	case bytes.HasPrefix(data, []byte("{")):
		var object base64Object
		if err := DecodeUnique(data, &object); errors.Is(err, errRepeated) {
			return err
		} else if err != nil || object.Base64 == nil {
			return fmt.Errorf(`%.50q is not {"base64": "..."} with valid base64; to store JSON, put it in a string`, data)
		}
		*b = *object.Base64
	case len(data) < 2 || data[0] != '"':
		return fmt.Errorf(`%.50q must be a string or {"base64": "..."}`, data)
	case !utf8.Valid(data):
		return errors.New(`a string is not valid UTF-8; use {"base64": "..."}`)
	case bytes.IndexByte(data, '\\') < 0:
		*b = append(Bytes{}, data[1:len(data)-1]...)
	default:
		var text string
		if err := json.Unmarshal(data, &text); err != nil {
			return err
		}
		if hasUnpairedSurrogate(string(data), text) {
			return errors.New(`a string has an unpaired surrogate escape; use {"base64": "..."}`)
		}
		*b = Bytes(text)
	}
	return nil
}

// hasUnpairedSurrogate reports whether decoding a JSON string has produced a U+FFFD that the string does not contain.
func hasUnpairedSurrogate(encoded, decoded string) bool {
	found := strings.Count(decoded, "\ufffd")
	if found == 0 {
		return false
	}
	encoded = strings.ToLower(strings.ReplaceAll(encoded, `\\`, ""))
	return found > strings.Count(encoded, "\ufffd")+strings.Count(encoded, `\ufffd`)
}

// Decode decodes exactly one JSON value without unknown fields.
func Decode(text string, into any) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok && utf8.RuneCountInString(name) > 52 {
			return fmt.Errorf(`json: unknown field %.51s..."`, name) // package json quotes the whole name
		}
		return err
	}
	if rest := strings.TrimSpace(text[decoder.InputOffset():]); rest != "" {
		return fmt.Errorf("unexpected %.20q after the object", rest)
	}
	return nil
}
