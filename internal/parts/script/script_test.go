package script

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestParse(t *testing.T) {
	s, err := Parse(strings.NewReader("get a\n\n# a comment\n  put \"b c\" `d \"e`  # why\ndelete \"\\x00\\u00e9\"\nput empty \"\"\nscan \"\"\nadd n -3\nappend l x"))
	require.NoError(t, err)
	require.Equal(t, Script{Steps: []Step{
		{Line: 1, Verb: Get, OID: "a"},
		{Line: 4, Verb: Put, OID: "b c", Value: `d "e`},
		{Line: 5, Verb: Delete, OID: "\x00é"},
		{Line: 6, Verb: Put, OID: "empty"},
		{Line: 7, Verb: Scan},
		{Line: 8, Verb: Add, OID: "n", Number: -3},
		{Line: 9, Verb: Append, OID: "l", Value: "x"},
	}}, s)
}

func TestParseBounds(t *testing.T) {
	for words, want := range map[string]*txn.Bounds{
		"- -":   nil,
		"0":     {Lower: 0, Upper: math.MaxInt64},
		"- 010": {Lower: math.MinInt64, Upper: 10},
		"-5 -5": {Lower: -5, Upper: -5},
		"-9223372036854775808 9223372036854775807": {Lower: math.MinInt64, Upper: math.MaxInt64},
	} {
		s, err := Parse(strings.NewReader("add n 1 " + words))
		require.NoError(t, err)
		require.Equal(t, []Step{{Line: 1, Verb: Add, OID: "n", Number: 1, Bounds: want}}, s.Steps, words)
	}
}

// TestParseAcceptsCommonEncodings: the same script, as saved by editors, shells and spreadsheets on different systems.
func TestParseAcceptsCommonEncodings(t *testing.T) {
	const text = "put k \"größer 😀\"\nget k\n"
	want := Script{Steps: []Step{{Line: 1, Verb: Put, OID: "k", Value: "größer 😀"}, {Line: 2, Verb: Get, OID: "k"}}}
	wide := func(order binary.AppendByteOrder, text string) string {
		var bytes []byte
		for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
			bytes = order.AppendUint16(bytes, unit)
		}
		return string(bytes)
	}
	for name, saved := range map[string]string{
		"as it is":                          text,
		"a byte-order mark":                 "\ufeff" + text,
		"line ends of Windows":              strings.ReplaceAll(text, "\n", "\r\n"),
		"carriage returns alone":            strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16, as PowerShell and Notepad": wide(binary.LittleEndian, strings.ReplaceAll(text, "\n", "\r\n")),
		"UTF-16, the other way":             wide(binary.BigEndian, text),
		"no newline at the end":             strings.TrimSuffix(text, "\n"),
		"verbs in capitals":                 strings.ReplaceAll(strings.ReplaceAll(text, "put", "PUT"), "get", "Get"),
		"tabs and blanks at the ends":       strings.ReplaceAll(strings.ReplaceAll(text, " k", "\t k"), "\n", " \u00a0\n"),
		"two files joined":                  strings.ReplaceAll(text, "get", "\ufeffget"),
	} {
		t.Run(name, func(t *testing.T) {
			s, err := Parse(strings.NewReader(saved))
			require.NoError(t, err)
			require.Equal(t, want, s)
		})
	}
}

func TestParseWarns(t *testing.T) {
	s, err := Parse(strings.NewReader("put a \"'x'\"\nput b `“y”`\nput c it's\nput d \"'z'\"\nput e M\xfcller\n"))
	require.NoError(t, err)
	require.Equal(t, []string{"'x'", "“y”", "it's", "'z'", "M\xfcller"}, []string{s.Steps[0].Value, s.Steps[1].Value, s.Steps[2].Value, s.Steps[3].Value, s.Steps[4].Value})
	require.Equal(t, []string{
		"line 5 is not valid UTF-8: its bytes are used unchanged",
	}, s.Warnings)
}

func TestParseRejectsInvalidScripts(t *testing.T) {
	for _, c := range []struct {
		name, text string
		line       int
		want       string
	}{
		{"an unknown verb", "get a\nfetch b", 2, `"fetch" is not get, scan, put, put-for, add, append, delete, expect`},
		{"no number", "add a 1.5", 1, `"1.5" is not an integer`},
		{"no number to add", "add a", 1, "add takes 2 to 4 arguments, not 1"},
		{"three bounds", "add a 1 0 5 9", 1, "add takes 2 to 4 arguments, not 5"},
		{"an empty bound", `add a 1 ""`, 1, `the lower bound "" is not an integer`},
		{"too large a bound", "add a 1 0 9223372036854775808", 1, `the upper bound "9223372036854775808" is not`},
		{"reversed bounds", "add a 1 5 4", 1, "the lower bound 5 is above the upper bound 4"},
		{"too few arguments", "put a", 1, "put takes 2 arguments, not 1"},
		{"too many arguments", "get a b", 1, "get takes 1 argument, not 2"},
		{"single quotes", "put a 'x'", 1, "ambiguous quotes in 'x'"},
		{"typographic quotes", "get a\ndelete “y”", 2, "ambiguous quotes in “y”"},
		{"single quotes around two words", "put a 'b c'", 1, "use double quotes to group words"},
		{"UTF-16 without its mark", "g\x00e\x00t\x00 \x00a\x00", 1, "save the script as UTF-8"},
		{"an open quote", `put a "b`, 1, "invalid quoted string"},
		{"a bad escape", `put a "C:\q"`, 1, "a backslash must be doubled"},
		{"no space after a quote", `put "a"b c`, 1, "no space after"},
		{"too many steps", strings.Repeat("get a\n", StepsMax+1), StepsMax + 1, "more than 50000 steps"},
		{"too long a line", "get a\nput a " + strings.Repeat("x", LineBytesMax), 2, "longer than"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse(strings.NewReader(c.text))
			require.ErrorIs(t, err, ErrSyntax)
			var syntax *SyntaxError
			require.ErrorAs(t, err, &syntax)
			require.Equal(t, c.line, syntax.Line)
			require.Contains(t, syntax.What, c.want)
		})
	}
}

// FuzzParse: every valid script can be written with quoted words, and parses to the same steps again.
func FuzzParse(f *testing.F) {
	f.Add("get a\nput \"b\" 1\ndelete c # d")
	f.Add("add n 1 - 5")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse(strings.NewReader(text))
		if err != nil {
			require.NotEqual(t, errors.Is(err, ErrSyntax), errors.Is(err, txn.ErrLimit), err)
			return
		}
		var again strings.Builder
		for i, step := range s.Steps {
			s.Steps[i].Line = i + 1
			again.WriteString(string(step.Verb) + " " + strconv.Quote(step.OID))
			switch step.Verb {
			case Put, Append:
				again.WriteString(" " + strconv.Quote(step.Value))
			case Add:
				again.WriteString(" " + strconv.FormatInt(step.Number, 10))
				if step.Bounds != nil {
					fmt.Fprintf(&again, " %d %d", step.Bounds.Lower, step.Bounds.Upper)
				}
			default:
			}
			again.WriteString("\n")
		}
		same, err := Parse(strings.NewReader(again.String()))
		require.NoError(t, err)
		require.Equal(t, s.Steps, same.Steps)
	})
}
