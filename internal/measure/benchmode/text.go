package benchmode

import "strings"

// Choices lists the names of all modes for an error message.
func Choices() string { return alternatives(Names(All())) }

// Help lists all modes with their hints, for the help of --concurrency.
func Help() string {
	return strings.Join(withHints(Optimistic()), ", ") +
		", or two-phase locking as a baseline: " + alternatives(withHints(Locking()))
}

func withHints(modes []Mode) []string {
	texts := Names(modes)
	for i, m := range modes {
		if m.Hint != "" {
			texts[i] += " (" + m.Hint + ")"
		}
	}
	return texts
}

// alternatives joins words as in "a, b or c".
func alternatives(words []string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}
