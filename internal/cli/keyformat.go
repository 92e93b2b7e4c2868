package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/keys"
)

// JSONKey is an oid in JSON output. A raw oid that is not valid UTF-8 is in OIDBase64 instead.
type JSONKey struct {
	OID       string `json:"oid,omitempty"`
	OIDBase64 []byte `json:"oid_base64,omitempty"`
}

func (f KeyFormat) JSON(oid string) JSONKey {
	if f == TextKeys {
		return JSONKey{OID: f.Display(oid)}
	}
	if utf8.ValidString(oid) {
		return JSONKey{OID: oid}
	}
	return JSONKey{OIDBase64: []byte(oid)}
}

// quoteIfNeeded formats an oid as in a script: without quotes where possible, otherwise quoted, so that no oid can disturb a
// table or a terminal.
func quoteIfNeeded(oid string) string {
	if quoted := strconv.Quote(oid); len(quoted) != len(oid)+2 || strings.ContainsAny(oid, " #`") {
		return quoted
	}
	return oid
}

// KeyFormat is the value of --key-format: how commands accept and print keys.
type KeyFormat int

const (
	// rawKeys: an argument is the key's bytes, and keys are printed in quotes or base64 where necessary.
	RawKeys KeyFormat = iota
	// textKeys: the form of package keytext, everywhere.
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
	return errors.New("need raw or text")
}

// ParseKeys returns the keys that arguments name.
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

// ParsePrefix returns the keys that begin with an argument.
func (f KeyFormat) ParsePrefix(argument string) (clerk.Range, error) {
	if f == RawKeys {
		return clerk.Prefix(argument), nil
	}
	return keytext.ParsePrefix(argument)
}

// ParseGrant returns the grant that an argument names.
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

// LooksEscaped reports whether a raw prefix was probably meant as a binary one: it has the look of an escape or of a tuple, or it is a
// packed tuple that a shell has cut at its first NUL.
func (f KeyFormat) LooksEscaped(prefix string) bool {
	_, err := keys.Unpack(prefix)
	cut := errors.Is(err, keys.ErrTruncated) && prefix[0] < ' '
	return f == RawKeys && (cut || strings.Contains(prefix, `\x`) || strings.HasPrefix(prefix, "("))
}

// Display returns a key for a table or a line of text.
func (f KeyFormat) Display(key string) string {
	if f == RawKeys {
		return quoteIfNeeded(key)
	}
	return keytext.Format(key)
}

// Quote returns a key for an error message.
func (f KeyFormat) Quote(key string) string {
	if f == RawKeys {
		return fmt.Sprintf("%.100q", key)
	}
	return keytext.Format(key)
}

// errorText returns the text of an error, with the keys that the clerk names in this format.
func (f KeyFormat) errorText(err error) string {
	var named []string
	if unfit, ok := errors.AsType[*clerk.UnfitError](err); ok {
		named = append(named, unfit.OID)
	}
	if condition, ok := errors.AsType[*clerk.ConditionError](err); ok {
		named = append(named, condition.OID)
	}
	if aborted, ok := errors.AsType[*clerk.AbortedError](err); ok {
		named = append(named, aborted.Verdict.OIDs...)
	}
	text := err.Error()
	for _, key := range named {
		text = strings.Replace(text, RawKeys.Quote(key), f.Quote(key), 1)
	}
	return text
}

// Bound returns a prefix or the end of a range, for JSON. An empty one, which means no bound, stays empty.
func (f KeyFormat) Bound(key string) string {
	if f == RawKeys || key == "" {
		return key
	}
	return keytext.Format(key)
}

// Grant returns a grant as parseGrant accepts it.
func (f KeyFormat) Grant(grant grants.Grant) string {
	grant.Prefix = f.Bound(grant.Prefix)
	return grant.String()
}
