package keytext

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// ErrSyntax means that a text is not the text form of a key.
var ErrSyntax = errors.New("invalid key")

// atomBytesMax exceeds the length of any number that fits in a key. It bounds the time to parse one.
const atomBytesMax = 1024

// Parse returns the key with this text form. Errors are ErrSyntax, or a *txn.LimitError for a tuple that is too large.
func Parse(text string) (string, error) {
	if IsLiteral(text) {
		return text, nil
	}
	if text[0] != '(' && text[0] != '"' {
		return "", fmt.Errorf(`%w %.100q: backslashes, unprintable bytes and outer spaces need double quotes, as in '"a\x00"'`, ErrSyntax, text)
	}
	key, rest, err := Cut(text)
	if err == nil && rest != "" {
		return "", fmt.Errorf("%w: unexpected %.40q after its end", ErrSyntax, rest)
	}
	return key, err
}

// ParsePrefix returns the range of the keys that start with a prefix. A tuple matches whole elements only.
func ParsePrefix(text string) (txn.Range, error) {
	key, err := Parse(text)
	if strings.HasPrefix(text, "(") {
		return TuplePrefix(key), err
	}
	return txn.Prefix(key), err
}

// TuplePrefix is keys.Prefix for a packed tuple.
func TuplePrefix(key string) txn.Range { return txn.Range{From: key, To: key + "\xff"} }

// Cut parses the tuple or the quoted string at the start of a text, and returns what follows it.
func Cut(text string) (key, rest string, err error) {
	p := parser{rest: text}
	if !p.skip("(") {
		key, err = p.quoted()
		return key, p.rest, err
	}
	tuple, err := p.tuple(0)
	if err != nil {
		return "", "", err
	}
	if key, err = keys.Pack(tuple...); err != nil && !errors.Is(err, txn.ErrLimit) {
		err = fmt.Errorf("%w: %w", ErrSyntax, err)
	}
	return key, p.rest, err
}

// parser consumes a text from left to right.
type parser struct{ rest string }

func (p *parser) skip(token string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, token)
	return found
}

func (p *parser) skipSpaces() { p.rest = strings.TrimLeft(p.rest, " \t") }

func (p *parser) expected(what string) error {
	if p.rest == "" {
		return fmt.Errorf("%w: expected %s at its end", ErrSyntax, what)
	}
	return fmt.Errorf("%w: expected %s at %.40q", ErrSyntax, what, p.rest)
}

// tuple parses what follows an opening parenthesis. A comma may follow the last element, as in Python.
func (p *parser) tuple(depth int) (keys.Tuple, error) {
	if depth > keys.DepthMax {
		return nil, fmt.Errorf("%w: tuples are nested more than %d deep", ErrSyntax, keys.DepthMax)
	}
	tuple := keys.Tuple{}
	for {
		p.skipSpaces()
		if p.skip(")") {
			return tuple, nil
		}
		element, err := p.element(depth)
		if err != nil {
			return nil, err
		}
		tuple = append(tuple, element)
		p.skipSpaces()
		if !p.skip(",") && !strings.HasPrefix(p.rest, ")") {
			return nil, p.expected(`"," or ")"`)
		}
	}
}

func (p *parser) element(depth int) (any, error) {
	switch {
	case p.skip("("):
		return p.tuple(depth + 1)
	case strings.HasPrefix(p.rest, `"`):
		return p.quoted()
	case strings.HasPrefix(p.rest, `b"`):
		p.skip("b")
		text, err := p.quoted()
		return []byte(text), err
	case p.skip("uuid("):
		return p.argument("32 hexadecimal digits", parseUUID)
	case p.skip("float32("):
		return p.argument("a 32-bit floating-point number", func(text string) (any, bool) {
			number, err := strconv.ParseFloat(text, 32)
			return float32(number), err == nil
		})
	default:
		return p.atom(`"text", b"bytes", a number, true, false, nil, uuid(...) or a tuple`, parseScalar)
	}
}

func (p *parser) quoted() (string, error) {
	literal, err := strconv.QuotedPrefix(p.rest)
	if err != nil || literal[0] != '"' || !utf8.ValidString(literal) { // Unquote would replace invalid UTF-8
		return "", p.expected("a Go string literal in double quotes")
	}
	p.skip(literal)
	return strconv.Unquote(literal)
}

// atom converts the text up to the next delimiter.
func (p *parser) atom(what string, convert func(string) (any, bool)) (any, error) {
	end := strings.IndexAny(p.rest, ",) \t")
	if end < 0 {
		end = len(p.rest)
	}
	if end <= atomBytesMax {
		if value, ok := convert(p.rest[:end]); ok {
			p.rest = p.rest[end:]
			return value, nil
		}
	}
	return nil, p.expected(what)
}

// argument is an atom followed by a closing parenthesis.
func (p *parser) argument(what string, convert func(string) (any, bool)) (any, error) {
	value, err := p.atom(what, convert)
	if err == nil && !p.skip(")") {
		err = p.expected(`")"`)
	}
	return value, err
}

func parseScalar(text string) (any, bool) {
	switch {
	case text == "nil":
		return nil, true
	case text == "true", text == "false":
		return text == "true", true
	case isInteger(text):
		return new(big.Int).SetString(text, 10)
	}
	number, err := strconv.ParseFloat(text, 64)
	return number, err == nil && !strings.Contains(text, "_") // 1_000 is meant as an integer
}

func isInteger(text string) bool { return strings.Trim(text, "+-0123456789") == "" }

func parseUUID(text string) (any, bool) {
	id, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(id) != len(keys.UUID{}) {
		return nil, false
	}
	return keys.UUID(id), true
}
