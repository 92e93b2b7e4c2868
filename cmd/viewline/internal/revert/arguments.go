package revert

import (
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// PrefixArguments returns the shell words that select the range of a prefix in viewline revert.
func PrefixArguments(within clerk.Range) string {
	switch prefix := within.From; {
	case prefix == "":
		return "--all"
	case within == keytext.TuplePrefix(prefix):
		return "--key-format text " + keytext.ShellQuote(keytext.Format(prefix))
	case keytext.IsLiteral(prefix) && prefix[0] != '-':
		return keytext.ShellQuote(prefix)
	default:
		return "--key-format text " + keytext.ShellQuote(strconv.Quote(prefix))
	}
}
