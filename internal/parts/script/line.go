package script

import (
	"fmt"
	"unicode/utf8"

	"github.com/viewline/viewline/txn"
)

// Line is a line that has been split into words.
type Line struct {
	text  string
	words []word
}

// Split splits a line into words. With textKeys, the second word is a key in the text form of package keytext.
func Split(text string, textKeys bool) (Line, error) {
	words, err := split(text, textKeys)
	return Line{text, words}, err
}

// Words returns the words without their quotes. An empty line or a comment has none.
func (l Line) Words() []string {
	texts := make([]string, len(l.words))
	for i, w := range l.words {
		texts[i] = w.text
	}
	return texts
}

// Step parses a line of at least one word as a step, without a line number.
func (l Line) Step() (Step, error) { return parseStep(l.words) }

// Prefix returns the keys that start with the second word, which must exist.
func (l Line) Prefix() txn.Range { return Step{OID: l.words[1].text, Tuple: l.words[1].tuple}.Range() }

// Hint returns a suffix for an error about the verb or the number of words, if the likely cause is known.
func (l Line) Hint() string { return encodingHint(l.text) + quotingHint(l.words) }

// Warnings describes input that is valid but probably a mistake.
func (l Line) Warnings(number int) (warnings []string) {
	if !utf8.ValidString(l.text) {
		warnings = append(warnings, fmt.Sprintf("line %d is not valid UTF-8: its bytes are used unchanged", number))
	}
	return warnings
}
