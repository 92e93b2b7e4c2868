package shell

import (
	"fmt"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// expectation compares the output with the file of --expect. It ignores spaces at the end of a line and empty lines at
// the end of the file, because editors add and remove them.
type expectation struct {
	file       string
	lines      []string
	compared   int    // lines of output so far
	position   string // of the running statement
	difference string // the first one
}

func (e *expectation) add(_ int, text string) error {
	e.lines = append(e.lines, strings.TrimRight(text, " "))
	return nil
}

// Write compares whole lines of output.
func (e *expectation) Write(text []byte) (int, error) {
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, " \n")
		e.compared++
		switch {
		case e.difference != "":
		case e.compared > len(e.lines) && line != "":
			e.difference = fmt.Sprintf("%s:%d: expected no more output, but %s printed %.200q", displayName(e.file), e.compared, e.position, line)
		case e.compared <= len(e.lines) && line != e.lines[e.compared-1]:
			e.difference = fmt.Sprintf("%s:%d: expected %.200q, but %s printed %.200q", displayName(e.file), e.compared, e.lines[e.compared-1], e.position, line)
		}
	}
	return len(text), nil
}

// result returns the first difference, after the output has ended.
func (e *expectation) result() error {
	for i := e.compared; i < len(e.lines) && e.difference == ""; i++ {
		if e.lines[i] != "" {
			e.difference = fmt.Sprintf("%s:%d: expected %.200q, but the output ended", displayName(e.file), i+1, e.lines[i])
		}
	}
	if e.difference == "" {
		return nil
	}
	return cli.NewError(cli.ExitVerification, e.difference, "")
}
