package strictjson

import (
	"encoding/base64"
	"unicode/utf8"
)

// This file encodes strings as package json does. That package would copy each key and value, scan the result of a
// MarshalJSON again, and scan once more to indent it.

// Escapes has the escape of each ASCII character in a JSON string, or "" if it stands for itself.
type Escapes [utf8.RuneSelf]string

// MinimalEscapes are those of a json.Encoder after SetEscapeHTML(false), and HTMLEscapes those of json.Marshal.
var MinimalEscapes, HTMLEscapes = newEscapes(""), newEscapes("<>&")

func newEscapes(additional string) *Escapes {
	const digits = "0123456789abcdef"
	var e Escapes
	escapeByNumber := func(c byte) { e[c] = string([]byte{'\\', 'u', '0', '0', digits[c>>4], digits[c&0xf]}) }
	for c := range byte(' ') {
		escapeByNumber(c)
	}
	for _, c := range []byte(additional) {
		escapeByNumber(c)
	}
	e['"'], e['\\'], e['\b'], e['\f'], e['\n'], e['\r'], e['\t'] = `\"`, `\\`, `\b`, `\f`, `\n`, `\r`, `\t`
	return &e
}

// AppendString appends a JSON string. If the text is not valid UTF-8, it appends nothing and returns false.
func AppendString[Text ~string | ~[]byte](to []byte, text Text, escapes *Escapes) (_ []byte, isValid bool) {
	start, copied := len(to), 0
	to = append(to, '"')
	for i := 0; i < len(text); {
		c := text[i]
		if c < utf8.RuneSelf && escapes[c] == "" {
			i++
			continue
		}
		escape, size := escapes.next(string(text[i:min(i+utf8.UTFMax, len(text))]))
		if size == 0 {
			return to[:start], false
		}
		if escape != "" {
			to = append(append(to, text[copied:i]...), escape...)
			copied = i + size
		}
		i += size
	}
	return append(append(to, text[copied:]...), '"'), true
}

// next returns the escape of the first character of a text, and its size, which is 0 for invalid UTF-8.
func (e *Escapes) next(text string) (escape string, size int) {
	switch r, size := utf8.DecodeRuneInString(text); {
	case r < utf8.RuneSelf:
		return e[r], size
	case size == 1:
		return "", 0
	case r == '\u2028': // older JavaScript takes these two for line breaks
		return `\u2028`, size
	case r == '\u2029':
		return `\u2029`, size
	default:
		return "", size
	}
}

// AppendBase64 appends a JSON string with the base64 of some bytes.
func AppendBase64(to, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(to, '"'), data), '"')
}

// AppendBytes appends the JSON form of Bytes.
func AppendBytes[Text ~string | ~[]byte](to []byte, data Text, escapes *Escapes) []byte {
	to, isValid := AppendString(to, data, escapes)
	if !isValid {
		to = appendBase64Object(to, []byte(data))
	}
	return to
}

func appendBase64Object(to, data []byte) []byte {
	return append(AppendBase64(append(to, `{"base64":`...), data), '}')
}
