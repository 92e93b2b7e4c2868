package table

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
)

// cursor finds the values in JSON text without decoding them, which is several times faster than package json. It does
// not validate: in other text it finds arbitrary values, but always advances.
type cursor struct {
	text []byte
	at   int
}

// peek skips white space and separators, and returns the next byte, or 0 at the end.
func (c *cursor) peek() byte {
	for ; c.at < len(c.text); c.at++ {
		if next := c.text[c.at]; next > ' ' && next != ',' && next != ':' {
			return next
		}
	}
	return 0
}

// more reports whether the current object or array has another value. If not, it skips the closing bracket.
func (c *cursor) more() bool {
	next := c.peek()
	if next == '}' || next == ']' {
		c.at++
		return false
	}
	return next != 0
}

// value skips the next value, and returns its text.
func (c *cursor) value() []byte {
	first := c.peek()
	start := c.at
	switch first {
	case 0:
	case '"':
		c.skipString()
	case '{', '[':
		c.skipNested()
	default:
		c.skipLiteral()
	}
	return c.text[start:c.at]
}

// skip skips the next value if it has this text, which is faster than finding its end. The cursor's text must be valid.
func (c *cursor) skip(value []byte) bool {
	c.peek()
	end := c.at + len(value)
	if len(value) == 0 || end >= len(c.text) || !bytes.Equal(c.text[c.at:end], value) {
		return false
	}
	if after := c.text[end]; after != ',' && after != ':' && after != '}' && after != ']' {
		return false
	}
	c.at = end
	return true
}

// valueLike is value, for one that probably has this text.
func (c *cursor) valueLike(value []byte) []byte {
	if c.skip(value) {
		return value
	}
	return c.value()
}

func (c *cursor) skipString() {
	for c.at++; ; {
		length := bytes.IndexByte(c.text[c.at:], '"')
		if length < 0 {
			c.at = len(c.text)
			return
		}
		backslashes := 0
		for c.text[c.at+length-backslashes-1] == '\\' { // the opening quote ends the loop
			backslashes++
		}
		c.at += length + 1
		if backslashes%2 == 0 {
			return
		}
	}
}

func (c *cursor) skipNested() {
	c.at++
	for depth := 1; depth > 0 && c.at < len(c.text); {
		switch c.text[c.at] {
		case '"':
			c.skipString()
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		c.at++
	}
}

func (c *cursor) skipLiteral() {
	for c.at++; c.at < len(c.text); c.at++ {
		if next := c.text[c.at]; next <= ' ' || next == ',' || next == '}' || next == ']' {
			return
		}
	}
}

// opens reports whether a value begins with a bracket.
func opens(value []byte, bracket byte) bool { return len(value) > 0 && value[0] == bracket }

// splitArray returns the elements of a valid array. Any other value has none.
func splitArray(value []byte) (elements [][]byte) {
	if !opens(value, '[') {
		return nil
	}
	for c := (cursor{text: value, at: 1}); c.more(); {
		elements = append(elements, c.value())
	}
	return elements
}

// object is a JSON object whose members keep their order and their text.
type object struct {
	names  []string
	quoted map[string][]byte // the names as they are written
	values map[string][]byte
}

// splitObject returns the members of a valid object. Any other value has none.
func splitObject(value []byte) *object {
	o := &object{quoted: map[string][]byte{}, values: map[string][]byte{}}
	if !opens(value, '{') {
		return o
	}
	for c := (cursor{text: value, at: 1}); c.more(); {
		quoted := c.value()
		o.set(unquote(quoted), quoted, c.value())
	}
	return o
}

// unquote returns the content of a JSON string.
func unquote(quoted []byte) string {
	content, _ := jsontext.AppendUnquote(nil, quoted) // like the codec, it replaces invalid UTF-8
	return string(content)
}

// isSameScalar reports whether two texts spell the same string or number.
func isSameScalar(a, b []byte) bool {
	switch kinds := [2]jsontext.Kind{jsontext.Value(a).Kind(), jsontext.Value(b).Kind()}; kinds {
	case [2]jsontext.Kind{jsontext.KindString, jsontext.KindString}:
		return jsontext.Value(a).IsValid() && unquote(a) == unquote(b)
	case [2]jsontext.Kind{jsontext.KindNumber, jsontext.KindNumber}:
		x, isExactX := exactFloat(json.Number(a))
		y, isExactY := exactFloat(json.Number(b))
		return isExactX && isExactY && x == y
	default:
		return false
	}
}

func (o *object) has(name string) bool { return o.values[name] != nil }

func (o *object) set(name string, quoted, value []byte) {
	if !o.has(name) {
		o.names = append(o.names, name)
	}
	o.quoted[name] = quoted
	o.values[name] = value
}

func (o *object) join() []byte {
	text := []byte{'{'}
	for i, name := range o.names {
		if i > 0 {
			text = append(text, ',')
		}
		text = append(text, o.quoted[name]...)
		text = append(text, ':')
		text = append(text, o.values[name]...)
	}
	return append(text, '}')
}

func joinArray(elements [][]byte) []byte {
	text := append([]byte{'['}, bytes.Join(elements, []byte{','})...)
	return append(text, ']')
}
