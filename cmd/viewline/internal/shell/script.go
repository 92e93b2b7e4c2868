package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/script"
)

// Limits of all scripts and the file of --expect together, which are held in memory.
const (
	inputLinesMax = 1_000_000
	inputBytesMax = 64 << 20
)

// batch is the parsed scripts of one command line.
type batch struct {
	statements   []*statement
	warnings     []string
	expected     *expectation // nil without --expect
	lines, bytes int          // read so far
}

// loadBatch reads and checks all input, so that a mistake in it changes nothing.
func loadBatch(a *cli.App, o options, files []string) (*batch, error) {
	b := &batch{}
	if o.expect != "" {
		b.expected = &expectation{file: o.expect}
		if err := b.read(a, o.expect, b.expected.add); err != nil {
			return nil, err
		}
	}
	if len(files) == 0 {
		files = []string{"-"}
	}
	for _, file := range files {
		isTest := strings.EqualFold(filepath.Ext(file), ".tst")
		m := mode{tree: o.tree != "" || isTest, textKeys: a.KeyFormat == cli.TextKeys}
		m.stopsAtRefusal = !isTest && o.expect == ""
		if err := b.parse(a, file, m); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func displayName(file string) string {
	if file == "-" {
		return "stdin"
	}
	return quoteIfUnprintable(file)
}

func syntaxError(position, what string) error {
	return cli.WithHint(cli.Usagef("%s: %s", position, what), "nothing was run; see: viewline shell --help")
}

// read calls visit for each line of a file, or of standard input for "-".
func (b *batch) read(a *cli.App, file string, visit func(number int, text string) error) error {
	source := a.In
	if file == "-" {
		a.PromptStdin("the script")
	} else {
		opened, err := os.Open(file)
		if err != nil {
			return cli.Usage(err)
		}
		defer func() { _ = opened.Close() }() // it was only read
		source = opened
	}
	err := script.EachLine(source, func(number int, text string) error {
		if b.lines, b.bytes = b.lines+1, b.bytes+len(text); b.lines > inputLinesMax || b.bytes > inputBytesMax {
			return fmt.Errorf("the input has more than %d lines or %d MiB", inputLinesMax, inputBytesMax>>20)
		}
		return visit(number, text)
	})
	if syntax, is := errors.AsType[*script.SyntaxError](err); is {
		return syntaxError(fmt.Sprintf("%s:%d", displayName(file), syntax.Line), syntax.What)
	}
	if err != nil {
		return cli.Usagef("cannot read %s: %w", displayName(file), err)
	}
	return nil
}

// parse adds the statements of one script, which must end every transaction that it begins.
func (b *batch) parse(a *cli.App, file string, m mode) error {
	open, begun := false, ""
	var size script.Size
	var exceeded error // a limit has its own exit code, so it is not returned as a syntax error
	err := b.read(a, file, func(number int, text string) error {
		st, err := m.parse(text)
		if st == nil {
			return err
		}
		st.position = fmt.Sprintf("%s:%d", displayName(file), number)
		if !open {
			begun, size = st.position, script.Size{}
		} else if st.name() == "exit" {
			return errors.New("exit in a transaction: commit or abort first")
		}
		for _, warning := range st.line.Warnings(number) {
			b.warnings = append(b.warnings, displayName(file)+": "+warning)
		}
		if err = st.checkSizes(); err == nil && st.step.Verb != "" {
			err = size.Add(st.step)
		}
		if err != nil {
			exceeded = cli.WithHint(fmt.Errorf("%s: %w", st.position, err), "nothing was run")
			return err
		}
		b.statements = append(b.statements, st)
		open, err = st.transition(open)
		return err
	})
	if err == nil && open {
		return syntaxError(begun, "begin without commit or abort")
	}
	return cmp.Or(exceeded, err)
}

// run executes the statements until one fails.
func (b *batch) run(ctx context.Context, s *session) error {
	out := s.Out
	if b.expected != nil {
		out = io.MultiWriter(out, b.expected)
	}
	defer s.redirect(out, "\n")()
	for _, warning := range b.warnings {
		fmt.Fprintln(s.Err, warning)
	}
	for _, st := range b.statements {
		if b.expected != nil {
			b.expected.position = st.position
		}
		if err := s.execute(ctx, st); err != nil {
			return fmt.Errorf("%s: %w", st.position, err)
		}
		if s.exited {
			break
		}
	}
	if b.expected != nil {
		return b.expected.result()
	}
	return nil
}
