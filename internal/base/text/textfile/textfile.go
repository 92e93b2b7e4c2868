// Package textfile decodes user-written text files in the encodings that common editors produce: UTF-8 with or without
// a byte-order mark, or UTF-16 with one, and LF, CRLF or CR line endings.
package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

const byteOrderMark = "\ufeff"

// ErrEncoding means that a file is not in a supported encoding.
var ErrEncoding = errors.New("save it as UTF-8 (in Notepad: Save as, Encoding: UTF-8)")

// NewReader returns r in UTF-8, and whether it was UTF-16. Invalid UTF-16 becomes U+FFFD; invalid UTF-8 is passed
// through.
func NewReader(r io.Reader) (text io.Reader, wasUTF16 bool) {
	buffered := bufio.NewReader(r)
	mark, _ := buffered.Peek(2) // the next read returns an error again
	if string(mark) == "\xff\xfe" || string(mark) == "\xfe\xff" {
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(buffered), true
	}
	return buffered, false
}

// NewScanner returns a scanner of the lines in r. It passes invalid UTF-8 through, for formats that allow any bytes.
func NewScanner(r io.Reader) *bufio.Scanner {
	r, _ = NewReader(r)
	lines := bufio.NewScanner(r)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		advance, line := nextLine(data, atEOF)
		for bytes.HasPrefix(line, []byte(byteOrderMark)) { // concatenated files have one in the middle
			line = line[len(byteOrderMark):]
		}
		return advance, line, nil
	})
	return lines
}

// nextLine returns the first line and its length with the line end, or 0 and nil if it needs more data.
func nextLine(data []byte, atEOF bool) (advance int, line []byte) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0 && atEOF && len(data) > 0:
		return len(data), data
	case end < 0, end == len(data)-1 && data[end] == '\r' && !atEOF:
		return 0, nil
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end]
	default:
		return end + 1, data[:end]
	}
}

// CheckLine returns an ErrEncoding if a line contains NUL bytes.
func CheckLine(number int, line string) error {
	if strings.ContainsRune(line, 0) {
		return fmt.Errorf("line %d has zero bytes, as UTF-16 without a byte-order mark does: %w", number, ErrEncoding)
	}
	return nil
}

// Decode converts a whole file to UTF-8, with LF after each line. It returns an ErrEncoding for invalid UTF-8 and NUL
// bytes.
func Decode(data []byte) (string, error) {
	lines := NewScanner(bytes.NewReader(data))
	lines.Buffer(nil, 2*len(data)+utf8.UTFMax) // UTF-16 grows by half at most
	var text strings.Builder
	for number := 1; lines.Scan(); number++ {
		if !utf8.Valid(lines.Bytes()) {
			return "", fmt.Errorf("line %d is not in UTF-8, but in Windows-1252 or another old encoding: %w", number, ErrEncoding)
		}
		if err := CheckLine(number, lines.Text()); err != nil {
			return "", err
		}
		text.WriteString(lines.Text() + "\n")
	}
	return text.String(), lines.Err()
}
