package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/keys"
)

// JSONKey is a key in JSON output. A raw key that is not valid UTF-8 is in OIDBase64 instead of OID.
type JSONKey struct {
	OID       string `json:"oid,omitempty"`
	OIDBase64 []byte `json:"oid_base64,omitempty"`
}

// JSON formats a key for JSON output.
func (f KeyFormat) JSON(oid string) JSONKey {
	if f == TextKeys {
		return JSONKey{OID: f.Display(oid)}
	}
	if utf8.ValidString(oid) {
		return JSONKey{OID: oid}
	}
	return JSONKey{OIDBase64: []byte(oid)}
}

// quoteIfNeeded formats a key as in a txn script: bare if possible, otherwise quoted, so that no key can corrupt a
// table or a terminal, or look like a tuple.
func quoteIfNeeded(oid string) string {
	if keytext.IsLiteral(oid) && !strings.ContainsAny(oid, " #`\"") {
		return oid
	}
	return strconv.Quote(oid)
}

// KeyFormat is the value of --key-format: how commands accept and print keys.
type KeyFormat int

const (
	// RawKeys takes an argument as the bytes of the key, and prints keys quoted or in base64 where necessary.
	// Tables and messages show a tuple as such.
	RawKeys KeyFormat = iota
	// TextKeys uses the notation of package keytext for input and output.
	TextKeys
)

// String implements pflag.Value.
func (f KeyFormat) String() string { return []string{"raw", "text"}[f] }

// Type implements pflag.Value.
func (KeyFormat) Type() string { return "format" }

// Set implements pflag.Value.
func (f *KeyFormat) Set(text string) error {
	for _, format := range []KeyFormat{RawKeys, TextKeys} {
		if strings.EqualFold(text, format.String()) {
			*f = format
			return nil
		}
	}
	return errors.New("must be raw or text")
}

// ParseKeys converts arguments to keys.
func (f KeyFormat) ParseKeys(arguments ...string) ([]string, error) {
	if f == RawKeys {
		return arguments, nil
	}
	parsed := make([]string, len(arguments))
	for i, argument := range arguments {
		var err error
		if parsed[i], err = keytext.Parse(argument); err != nil {
			return nil, err
		}
	}
	return parsed, nil
}

// ParsePrefix returns the range of the keys that start with an argument.
func (f KeyFormat) ParsePrefix(argument string) (clerk.Range, error) {
	if f == RawKeys {
		return clerk.Prefix(argument), nil
	}
	return keytext.ParsePrefix(argument)
}

// ParseGrant parses a grant whose prefix is in this format.
func (f KeyFormat) ParseGrant(argument string) (grants.Grant, error) {
	if right, prefix, found := strings.Cut(argument, ":"); found {
		parsed, err := f.ParseKeys(prefix)
		if err != nil {
			return grants.Grant{}, err
		}
		argument = right + ":" + parsed[0]
	}
	return grants.Parse(argument)
}

// LooksEscaped reports whether a raw prefix was probably meant to be binary: it looks like an escape sequence or a
// tuple, or it is a packed tuple that a shell truncated at its first NUL.
func (f KeyFormat) LooksEscaped(prefix string) bool {
	_, err := keys.Unpack(prefix)
	truncated := errors.Is(err, keys.ErrTruncated) && prefix[0] < ' '
	return f == RawKeys && (truncated || strings.Contains(prefix, `\x`) || strings.HasPrefix(prefix, "("))
}

// HintIfEscaped suggests --key-format text if an argument that has matched no key looks as if it needs that flag.
func (a *App) HintIfEscaped(argument string) {
	if a.KeyFormat.LooksEscaped(argument) {
		fmt.Fprintf(a.Err, "note: %.100q was taken byte for byte; for a tuple or escapes, add --key-format text\n",
			argument)
	}
}

// Display formats a key for a table or a line of text.
func (f KeyFormat) Display(key string) string {
	if text, is := keytext.Tuple(key); is {
		return text
	}
	return f.Word(key)
}

// Word formats a key so that a script in this format accepts it.
func (f KeyFormat) Word(key string) string {
	if f == RawKeys {
		return quoteIfNeeded(key)
	}
	return keytext.Format(key)
}

// Quote formats a key for an error message.
func (f KeyFormat) Quote(key string) string {
	if f == RawKeys {
		return keytext.Quote(key)
	}
	return keytext.Format(key)
}

// errorText returns the message of err, with the keys in clerk errors converted to this format.
func (f KeyFormat) errorText(err error) string {
	var quoted []string
	if unfit, ok := errors.AsType[*clerk.UnfitError](err); ok {
		quoted = append(quoted, unfit.OID)
	}
	if condition, ok := errors.AsType[*clerk.ConditionError](err); ok {
		quoted = append(quoted, condition.OID)
	}
	if bounds, ok := errors.AsType[*clerk.BoundsError](err); ok {
		quoted = append(quoted, bounds.OID)
	}
	if aborted, ok := errors.AsType[*clerk.AbortedError](err); ok {
		quoted = append(quoted, aborted.Verdict.OIDs...)
	}
	text := err.Error()
	for _, key := range quoted {
		text = strings.Replace(text, RawKeys.Quote(key), f.Quote(key), 1)
	}
	return text
}

// Bound formats a prefix or a range bound for JSON. An empty one means unbounded, and stays empty.
func (f KeyFormat) Bound(key string) string {
	if f == RawKeys || key == "" {
		return key
	}
	return keytext.Format(key)
}

// Grant formats a grant so that ParseGrant accepts it.
func (f KeyFormat) Grant(grant grants.Grant) string {
	grant.Prefix = f.Bound(grant.Prefix)
	return grant.String()
}
