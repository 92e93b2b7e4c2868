package dump

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/base/text/textfile"
)

const (
	// recordBytesMax bounds a record in a file. JSON needs up to six bytes for each byte of a key or value.
	recordBytesMax = 8 << 20
	// gapBytesMax and gapLinesMax bound the text from one record to the next, so that compressed padding cannot keep a
	// Reader busy. They fit a spreadsheet's million empty rows, and a value that consists of line breaks.
	gapBytesMax = 3 * recordBytesMax
	gapLinesMax = 3_000_000

	byteOrderMark = "\ufeff"
	gzipSignature = "\x1f\x8b"
)

var (
	errTooLong = fmt.Errorf("the record is longer than %d MiB; a value has at most 1 MiB", recordBytesMax>>20)
	errGap     = fmt.Errorf("the file has %d lines or %d MiB without a record", gapLinesMax, gapBytesMax>>20)
)

// source is the text of a file, decompressed and in UTF-8.
type source struct {
	*bufio.Reader
	wasUTF16 bool
	line     int // of the next byte
	last     byte
	// gapBytes and gapLines have been read since the last record.
	gapBytes, gapLines int
}

func openSource(input io.Reader, canceled func() error) (*source, error) {
	raw := bufio.NewReader(input)
	if hasPrefix(raw, gzipSignature) {
		decompressed, err := gzip.NewReader(raw)
		if err != nil {
			return nil, explainGzip(err)
		}
		raw = bufio.NewReader(gzipReader{decompressed, canceled})
	}
	text, wasUTF16 := textfile.NewReader(raw)
	return &source{Reader: bufio.NewReaderSize(text, 64<<10), wasUTF16: wasUTF16, line: 1}, nil
}

// hasPrefix reports whether the unread input begins with prefix. It waits for more input only while that is undecided.
func hasPrefix(r *bufio.Reader, prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if start, _ := r.Peek(n); string(start) != prefix[:n] { // the next read returns an error again
			return false
		}
	}
	return true
}

// gzipReader explains the errors of package gzip. It also checks for cancellation, because one read of the input can
// yield megabytes of text.
type gzipReader struct {
	decompressed *gzip.Reader
	canceled     func() error // may be nil
}

// Read implements io.Reader.
func (r gzipReader) Read(into []byte) (int, error) {
	if r.canceled != nil {
		if err := r.canceled(); err != nil {
			return 0, err
		}
	}
	n, err := r.decompressed.Read(into)
	return n, explainGzip(err)
}

func explainGzip(err error) error {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	corrupt = corrupt || errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum)
	if corrupt || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the gzip data is truncated or damaged, which may also affect earlier records: %w", err)
	}
	return err
}

// next returns the next byte, and counts lines.
func (s *source) next() (byte, error) {
	s.gapBytes++
	if s.gapBytes > gapBytesMax || s.gapLines > gapLinesMax {
		return 0, errGap
	}
	c, err := s.ReadByte()
	if c == '\r' || c == '\n' && s.last != '\r' {
		s.line, s.gapLines = s.line+1, s.gapLines+1
	}
	s.last = c
	return c, err
}

// nextInString is next for up to limit buffered bytes that precede a quote, a backslash or a line break. They are valid
// until the next read.
func (s *source) nextInString(limit int) []byte {
	text, _ := s.Peek(min(s.Buffered(), limit)) // they are buffered
	if end := bytes.IndexAny(text, "\"\\\r\n"); end >= 0 {
		text = text[:end]
	}
	if len(text) > 0 {
		s.gapBytes += len(text)
		s.last = text[len(text)-1]
	}
	_, _ = s.Discard(len(text))
	return text
}

// peekLine returns the unread text up to the end of the line, or up to the first visible ASCII character other than
// "[", without a byte-order mark.
func (s *source) peekLine() []byte {
	for n := 1; ; n++ {
		peeked, err := s.Peek(n)
		if err != nil || bytes.ContainsAny(peeked[n-1:], "\r\n") {
			return bytes.TrimLeft(peeked, byteOrderMark)
		}
		if last := peeked[n-1]; last > ' ' && last < utf8.RuneSelf && last != '[' {
			return bytes.TrimLeft(peeked, byteOrderMark)
		}
	}
}

// readLine returns a line of valid text and its line end, which is empty at the end of the file.
func (s *source) readLine() (line, end string, err error) {
	var text []byte
	for end == "" {
		c, err := s.next()
		switch {
		case errors.Is(err, io.EOF) && len(text) > 0:
			return string(text), "", checkText(string(text))
		case err != nil:
			return "", "", err
		case c == '\r' && hasPrefix(s.Reader, "\n"):
			end = "\r\n"
			_, _ = s.next() // it is buffered
		case c == '\r' || c == '\n':
			end = string(c)
		case len(text) == recordBytesMax-1:
			return "", "", errTooLong
		default:
			text = append(text, c)
		}
	}
	line = string(text)
	return line, end, checkText(line)
}

func checkText(text string) error {
	if utf8.ValidString(text) && !strings.ContainsRune(text, 0) {
		return nil
	}
	return fmt.Errorf("the text has a zero byte or is not in UTF-8; extract an archive, save a workbook as CSV, or %w",
		textfile.ErrEncoding)
}
