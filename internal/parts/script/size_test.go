package script

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// endless is a script that never ends. format gets the number of the line.
type endless struct {
	format string
	lines  int
	rest   strings.Reader
}

func (e *endless) Read(into []byte) (int, error) {
	if e.rest.Len() == 0 {
		e.lines++
		e.rest.Reset(strings.Replace(e.format, "%d", fmt.Sprint(e.lines), 1) + "\n")
	}
	return e.rest.Read(into)
}

func TestParseStopsAtTheLineThatPassesALimit(t *testing.T) {
	large := strings.Repeat("v", 1_000_000)
	for _, c := range []struct {
		format, limit string
		line          int
	}{
		{"put k%d " + large, "bytes of a transaction", 17},
		{"put-for k%d " + large + " 1s", "bytes of a transaction", 17},
		{"expect k%d " + large, "bytes of a transaction", 17},
		{"append k " + large, "bytes of a transaction", 17},
		{"put k " + large, "bytes of a script's keys and values", 68}, // each replaces the last
		{"put k " + large + large, "value has", 1},
		{"get " + large, "key has", 1},
		{"scan " + large, "the limit is 4097", 1},
	} {
		input := &endless{format: c.format}
		_, err := Parse(input)
		require.ErrorIs(t, err, txn.ErrLimit)
		require.NotErrorIs(t, err, ErrSyntax)
		require.ErrorContains(t, err, fmt.Sprintf("line %d of the script", c.line))
		require.ErrorContains(t, err, c.limit)
		require.Equal(t, c.line, input.lines)
	}
}
