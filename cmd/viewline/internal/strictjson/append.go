package strictjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"unicode/utf8"
)

// This file appends strings in the form that json.Marshal gives them. That function would copy each key and value, scan
// the result of a MarshalJSON again, and scan once more to indent it.

// Escapes selects the characters that are escaped although JSON allows them.
type Escapes bool

const (
	// MinimalEscapes are those of a json.Encoder after SetEscapeHTML(false): U+2028 and U+2029.
	MinimalEscapes Escapes = false
	// HTMLEscapes are those of json.Marshal, which adds <, > and &.
	HTMLEscapes Escapes = true
)

// mayApplyTo reports false if a JSON string has none of the characters.
func (e Escapes) mayApplyTo(quoted []byte) bool {
	has := func(c byte) bool { return bytes.IndexByte(quoted, c) >= 0 }
	return has("\u2028"[0]) || (e == HTMLEscapes && (has('<') || has('>') || has('&')))
}

// AppendString appends a JSON string. If the text is not valid UTF-8, it appends nothing and returns false.
func AppendString[Text ~string | ~[]byte](to []byte, text Text, escapes Escapes) (_ []byte, isValid bool) {
	if !utf8.Valid([]byte(text)) { // AppendQuote would first convert all of it
		return to, false
	}
	start := len(to)
	to, err := jsontext.AppendQuote(to, text)
	if err == nil && escapes.mayApplyTo(to[start:]) {
		forHTML := jsontext.EscapeForHTML(escapes == HTMLEscapes)
		to, err = jsontext.AppendFormat(to[:start], to[start:], jsontext.EscapeForJS(true), forHTML)
	}
	if err != nil {
		return to[:start], false
	}
	return to, true
}

// AppendBase64 appends a JSON string with the base64 of some bytes.
func AppendBase64(to, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(to, '"'), data), '"')
}

// AppendBytes appends the JSON form of Bytes.
func AppendBytes[Text ~string | ~[]byte](to []byte, data Text, escapes Escapes) []byte {
	to, isValid := AppendString(to, data, escapes)
	if !isValid {
		to = appendBase64Object(to, []byte(data))
	}
	return to
}

func appendBase64Object(to, data []byte) []byte {
	return append(AppendBase64(append(to, `{"base64":`...), data), '}')
}
