package shell

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// print prints a message.
func (s *session) print(text string) error { return s.printAs(text, map[string]any{"message": text}) }

// printAs prints text or, with -o json, the fields.
func (s *session) printAs(text string, fields map[string]any) error {
	if s.Output == "json" {
		return s.WriteJSON(fields)
	}
	_, err := fmt.Fprintln(s.Out, text)
	return err
}

// quoteIfUnprintable returns printable text unchanged, and other text as a Go string literal. Text that starts with a
// quote is quoted too, so that the result is unambiguous.
func quoteIfUnprintable(text string) string {
	unprintable := func(r rune) bool { return !unicode.IsGraphic(r) }
	if !utf8.ValidString(text) || strings.HasPrefix(text, `"`) || strings.ContainsFunc(text, unprintable) {
		return strconv.Quote(text)
	}
	return text
}

// escapingWriter escapes the control characters that formatting leaves, such as U+009B in JSON, in a form that is valid
// in JSON and Go strings. Each write must consist of whole characters.
type escapingWriter struct {
	to      io.Writer
	newline string // CRLF for a terminal in raw mode
}

func (w escapingWriter) Write(text []byte) (int, error) {
	escaped := make([]byte, 0, len(text))
	for _, r := range string(text) {
		switch {
		case r == '\n':
			escaped = append(escaped, w.newline...)
		case unicode.IsControl(r):
			escaped = fmt.Appendf(escaped, `\u%04x`, r)
		default:
			escaped = utf8.AppendRune(escaped, r)
		}
	}
	if _, err := w.to.Write(escaped); err != nil {
		return 0, err
	}
	return len(text), nil
}

// redirect sends the output to out, and escapes both it and the errors, until the returned function is called.
func (s *session) redirect(out io.Writer, newline string) (restore func()) {
	original := s.Streams
	s.Out, s.Err = escapingWriter{out, newline}, escapingWriter{s.Err, newline}
	return func() { s.Streams = original }
}
