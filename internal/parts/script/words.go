package script

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/base/text/keytext"
)

// word is one word of a line, without its quotes.
type word struct {
	text  string
	bare  bool // it had no quotes
	tuple bool // it was a tuple, and text is the packed key
}

// otherQuotes are quotation marks of shells and word processors, which this language does not use.
const otherQuotes = "'\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"

// wronglyQuoted reports whether a word begins and ends with such quotation marks.
func (w word) wronglyQuoted() bool {
	first, size := utf8.DecodeRuneInString(w.text)
	last, _ := utf8.DecodeLastRuneInString(w.text)
	return w.bare && len(w.text) > size && strings.ContainsRune(otherQuotes, first) && strings.ContainsRune(otherQuotes, last)
}

// quotingHint returns a hint for a line with too many words.
func quotingHint(words []word) string {
	quoted := func(w word) bool { return w.bare && strings.ContainsAny(w.text, otherQuotes) }
	if slices.ContainsFunc(words, quoted) {
		return `; use double quotes to group words, as in Go: "two words"`
	}
	return ""
}

// split divides a line into words. A word that begins with a quote is a Go string literal. With textKeys, the second word is a key
// in text form.
func split(line string, textKeys bool) (words []word, err error) {
	for {
		line = strings.TrimLeftFunc(line, unicode.IsSpace)
		if line == "" || line[0] == '#' {
			return words, nil
		}
		var w word
		if w, line, err = cutWord(line, textKeys && len(words) == 1); err != nil {
			return nil, err
		}
		if next, _ := utf8.DecodeRuneInString(line); line != "" && !unicode.IsSpace(next) {
			return nil, fmt.Errorf("no space after a quoted string or a tuple, at %.40q", line)
		}
		if w.wronglyQuoted() {
			return nil, fmt.Errorf("ambiguous quotes in %.40s: use double quotes instead, or around them to keep them",
				w.text)
		}
		words = append(words, w)
	}
}

func cutWord(line string, textKey bool) (w word, rest string, err error) {
	switch {
	case textKey && (line[0] == '(' || line[0] == '"'):
		w.tuple = line[0] == '('
		w.text, rest, err = keytext.Cut(line)
		return w, rest, err
	case line[0] == '"' || line[0] == '`':
		w.text, rest, err = unquote(line)
		return w, rest, err
	}
	end := strings.IndexFunc(line, unicode.IsSpace)
	if end < 0 {
		end = len(line)
	}
	w = word{text: line[:end], bare: true}
	if textKey {
		w.text, err = keytext.Parse(w.text)
	}
	return w, line[end:], err
}

// unquote removes a Go string literal from the beginning of a line.
func unquote(line string) (text, rest string, err error) {
	quoted, err := strconv.QuotedPrefix(line)
	if err == nil {
		text, err = strconv.Unquote(quoted)
	}
	switch {
	case err != nil && strings.Contains(line, `\`):
		return "", "", fmt.Errorf("invalid quoted string at %.40q: in double quotes, a backslash must be doubled, as in Go", line)
	case err != nil:
		return "", "", fmt.Errorf("invalid quoted string at %.40q", line)
	}
	return text, line[len(quoted):], nil
}
