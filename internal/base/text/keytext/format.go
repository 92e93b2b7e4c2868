// Package keytext implements the key notation that `viewline --key-format text` prints and accepts. Every byte string
// has exactly one printed form, which is a single line of printable UTF-8:
//
//	user/7              printable text
//	"a b\x00"           any bytes, as a Go string literal
//	("order",12)        a tuple packed by package keys
//
// The elements of a tuple are nil, true, false, "text", b"bytes", 12, 1.5, float32(1.5), uuid(...) and nested tuples.
package keytext

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/keys"
)

// Format returns the text form of a key. Parse is its inverse.
func Format(key string) string {
	if text, is := Tuple(key); is {
		return text
	}
	// Spaces, # and backquotes are special in scripts, and a leading - on a command line.
	if key == "" || !IsLiteral(key) || strings.ContainsAny(key, " #`\"") || key[0] == '-' {
		return strconv.Quote(key)
	}
	return key
}

// Quote formats a key for an error message: as a tuple if it is one, and otherwise quoted. It keeps 100 characters.
func Quote(key string) string {
	if text, is := Tuple(key); is {
		return fmt.Sprintf("%.100s", text)
	}
	return fmt.Sprintf("%.100q", key)
}

// IsLiteral reports whether a key is its own text form, so that it means the same with and without --key-format text.
func IsLiteral(key string) bool {
	return printable(key) && !strings.Contains(key, `\`) && strings.Trim(key, " ") == key && !strings.HasPrefix(key, "(") && !strings.HasPrefix(key, `"`)
}

func printable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) })
}

// Tuple formats a key as a tuple, if it is one. Printable text never counts as a tuple, although some of it, such as
// "&", can be unpacked.
func Tuple(key string) (text string, is bool) {
	if printable(key) {
		return "", false
	}
	tuple, err := keys.Unpack(key)
	if err != nil {
		return "", false
	}
	text = formatElement(tuple)
	if back, err := Parse(text); err != nil || back != key { // the text of a NaN lacks its sign and payload
		return "", false
	}
	return text, true
}

func formatElement(element any) string {
	switch element := element.(type) {
	case nil:
		return "nil"
	case string:
		return strconv.Quote(element)
	case []byte:
		return "b" + strconv.Quote(string(element))
	case float32:
		return "float32(" + formatFloat(float64(element), 32) + ")"
	case float64:
		return formatFloat(element, 64)
	case keys.UUID:
		return fmt.Sprintf("uuid(%x-%x-%x-%x-%x)", element[:4], element[4:6], element[6:8], element[8:10], element[10:])
	case keys.Tuple:
		texts := make([]string, len(element))
		for i, inner := range element {
			texts[i] = formatElement(inner)
		}
		return "(" + strings.Join(texts, ",") + ")"
	default: // a bool or an integer
		return fmt.Sprint(element)
	}
}

// formatFloat always includes a decimal point or an exponent, because the equal integer packs to a different key.
func formatFloat(number float64, bits int) string {
	text := strconv.FormatFloat(number, 'g', -1, bits)
	if isInteger(text) {
		text += ".0"
	}
	return text
}

// ShellQuote quotes printable text as one word for a POSIX shell.
func ShellQuote(text string) string {
	special := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(":/._-@,+=", r))
	}
	switch {
	case text != "" && !strings.ContainsFunc(text, special):
		return text
	case !strings.ContainsAny(text, "\"$`\\!"):
		return `"` + text + `"`
	default:
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
}
