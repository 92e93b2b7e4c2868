package shell

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// typedCharactersMax is the length at which package term silently ignores further characters.
const typedCharactersMax = 4096

var (
	errLineTooLong  = fmt.Errorf("the line has more than %d characters, and was not run: use a script", typedCharactersMax)
	errLineEncoding = errors.New(`the line has invalid UTF-8 or U+FFFD, and was not run: use escapes, such as "\xe9"`)
	errIncomplete   = errors.New("a line of this transaction has failed: type abort, or commit again to commit the other lines")
)

// terminalInput returns standard input if both it and standard output are terminals.
func terminalInput(a *cli.App) (*os.File, bool) {
	file, is := a.In.(*os.File)
	return file, is && term.IsTerminal(int(file.Fd())) && cli.IsTerminal(a.Out)
}

// interact runs the console on a terminal, in raw mode.
func (s *session) interact(ctx context.Context, terminal *os.File, o options) (err error) {
	state, err := term.MakeRaw(int(terminal.Fd()))
	if err != nil {
		return fmt.Errorf("cannot set up the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(int(terminal.Fd()), state)) }()
	return s.runConsole(ctx, o, func() (width, height int, err error) { return term.GetSize(int(os.Stdout.Fd())) })
}

// console reads lines with a line editor, and runs them.
type console struct {
	*session
	mode     mode
	keyboard *keyboard
	screen   io.Writer // standard output, without escaping
	size     func() (width, height int, err error)
	history  *history
	// failed is set if a line of the open transaction has failed. The next commit is then refused, because it may be the rest
	// of a paste.
	failed bool
}

// runConsole returns after exit or Ctrl-D, or when ctx ends. Commands that fail do not end it.
func (s *session) runConsole(ctx context.Context, o options, size func() (width, height int, err error)) error {
	c := &console{
		session: s, mode: mode{tree: o.tree != "", textKeys: s.KeyFormat == cli.TextKeys},
		keyboard: &keyboard{wake: make(chan struct{}, 1)}, screen: s.Out, size: size,
	}
	defer s.redirect(s.Out, "\r\n")()
	c.history = openHistory(o.historyFile, s.Err)
	go c.keyboard.pump(s.In)
	fmt.Fprintln(s.Out, "Type help for the commands. Tab completes, Ctrl-C cancels, Ctrl-D exits.")
	var err error
	for err == nil && !s.exited && ctx.Err() == nil {
		err = c.next(ctx)
	}
	if s.tx != nil {
		fmt.Fprintln(s.Err, "the open transaction was aborted")
	}
	return cli.Interrupted(ctx, errors.Join(err, ctx.Err()), cli.NoHint)
}

// next reads and runs one line. It returns only errors of the terminal.
func (c *console) next(ctx context.Context) error {
	ctx, cancel := c.keyboard.nextLine(ctx)
	defer cancel()
	text, err := c.readLine(ctx)
	switch {
	case errors.Is(err, errLineCanceled):
		fmt.Fprintln(c.Out, "^C")
	case errors.Is(err, io.EOF):
		fmt.Fprintln(c.Out)
		c.exited = true
	case errors.Is(err, errLineTooLong), errors.Is(err, errLineEncoding):
		c.report(err)
	case err != nil:
		return err
	default:
		c.history.record(text)
		c.report(c.runLine(ctx, text))
	}
	return nil
}

func (c *console) runLine(ctx context.Context, text string) error {
	st, err := c.mode.parse(text)
	if st != nil {
		_, err = st.transition(c.tx != nil)
	}
	if err != nil {
		return cli.WithHint(err, "type help for the commands")
	}
	if st == nil {
		return nil
	}
	if c.failed && st.name() == "commit" {
		return errIncomplete
	}
	for _, warning := range st.line.Warnings(1) {
		fmt.Fprintln(c.Err, strings.TrimPrefix(warning, "line 1: "))
	}
	err = c.execute(ctx, st)
	switch {
	case cli.IsInterrupted(err) && st.name() == "watch":
		fmt.Fprintln(c.Out, "^C")
		return nil
	case cli.IsInterrupted(err): // an unknown outcome is never marked as interrupted
		return cli.Interrupted(ctx, err, "the command had no effect")
	case errors.Is(err, clerk.ErrAborted) && errors.Is(err, c.lastFailure):
		return cli.WithHint(err, "the transaction had no effect; type why for details, or begin to retry")
	default:
		return err
	}
}

// report records the result of a line, and prints its error if it has one.
func (c *console) report(err error) {
	c.failed = c.tx != nil && (c.failed || err != nil || c.refusedWrite != nil) && !errors.Is(err, errIncomplete)
	c.refusedWrite = nil // failed takes its place, so that the user can still choose to commit
	c.Report(err, "viewline shell")
}

func (c *console) prompt() string {
	prompt := "keys"
	if c.mode.tree {
		prompt = "tree " + quoteIfUnprintable(c.treeName)
	}
	if c.tx != nil {
		prompt += " (txn)"
	}
	return prompt + "> "
}

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(into []byte) (int, error) { return f(into) }

// readLine uses a new editor for each line, because an editor cannot discard a canceled line.
func (c *console) readLine(ctx context.Context) (string, error) {
	var typed bytes.Buffer
	editor := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{io.TeeReader(readerFunc(func(into []byte) (int, error) { return c.keyboard.read(ctx, into) }), &typed), c.screen}, c.prompt())
	editor.History = c.history
	if width, height, err := c.size(); err == nil && width > 0 {
		if err := editor.SetSize(width, height); err != nil {
			return "", err
		}
	}
	truncated := false
	editor.AutoCompleteCallback = func(line string, at int, key rune) (string, int, bool) {
		full := utf8.RuneCountInString(line) >= typedCharactersMax
		truncated = truncated || full
		if key != '\t' || full {
			return line, at, full
		}
		head, choices := line[:at]+"\t", ""
		if !c.keyboard.hasPending() { // otherwise the tab was pasted
			head, choices = c.complete(ctx, c.mode, line[:at])
		}
		if choices != "" {
			fmt.Fprintln(editor, choices)
		}
		return head + line[at:], len(head), true
	}
	text, err := editor.ReadLine()
	switch {
	case err != nil && !errors.Is(err, term.ErrPasteIndicator): // that one only marks a pasted line
		return "", err
	case truncated:
		return "", errLineTooLong
	case bytes.ContainsRune(typed.Bytes(), utf8.RuneError): // the editor drops these, and invalid bytes
		return "", errLineEncoding
	}
	return text, nil
}
