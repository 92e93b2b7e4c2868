// Package dump implements the file formats of `viewline export` and `viewline import`: JSON Lines (jsonl.go) and CSV
// (csv.go). Both preserve any key and value, and the expiry to the millisecond. docs/BACKUP.md describes them.
package dump

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/textfile"
	"github.com/viewline/viewline/txn"
)

// Record is one key of a file.
type Record struct {
	Key     string
	Value   []byte
	Expires txn.Timestamp // 0: never
}

// Writer writes records in one format.
type Writer interface {
	Write(Record) error
	// Flush must be called after the last record.
	Flush() error
}

// Incomplete is a line that is invalid in both formats. It marks a stream that ends early and cannot be removed.
const Incomplete = "\n\"this export is incomplete\n"

// recordBytesMax bounds a record in a file. JSON needs up to six bytes for each byte of a key or value.
const recordBytesMax = 8 << 20

// ErrInput matches every error of a Reader except io.EOF.
var ErrInput = errors.New("invalid input")

var errTooLong = fmt.Errorf("the record is longer than %d MiB; a value has at most 1 MiB", recordBytesMax>>20)

// Reader reads records. It detects the format and the text encoding, and skips empty lines.
type Reader struct {
	name    string
	lines   *lineReader
	decode  func() (Record, error) // nil until the format is known
	line    int
	ignored []string
}

// NewReader returns a Reader whose errors contain the name of the file.
func NewReader(name string, input io.Reader) *Reader {
	scanner := textfile.NewScanner(input)
	scanner.Buffer(make([]byte, 64<<10), recordBytesMax)
	return &Reader{name: name, lines: &lineReader{scanner: scanner}}
}

// Line returns the line on which the last record or error begins.
func (r *Reader) Line() int { return r.line }

// IgnoredColumns returns the CSV columns other than key, value and expires, once Read has been called.
func (r *Reader) IgnoredColumns() []string { return r.ignored }

// Read returns the next record, which is within the limits of the store, or io.EOF. It must not be called after an error.
func (r *Reader) Read() (record Record, err error) {
	if r.decode == nil {
		err = r.detectFormat()
	}
	if err == nil {
		record, err = r.decode()
	}
	if err == nil {
		err = record.check()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return Record{}, fmt.Errorf("%s, line %d: %w: %w", r.name, r.line, ErrInput, err)
	}
	return record, err
}

func (r Record) check() error {
	if txn.CheckOID(r.Key) != nil {
		return fmt.Errorf("the key has %d bytes; it must have %d to %d", len(r.Key), txn.OIDBytesMin, txn.OIDBytesMax)
	}
	if txn.CheckValue(r.Value) != nil {
		return fmt.Errorf("the value has %d bytes; the limit is %d", len(r.Value), txn.ValueBytesMax)
	}
	return nil
}

// detectFormat chooses the decoder by the first line with content.
func (r *Reader) detectFormat() error {
	for {
		line, err := r.nextLine()
		switch {
		case err != nil:
			return err
		case strings.Trim(line, separators+`" `) == "", len(line) == len("sep=;") && strings.HasPrefix(line, "sep="): // Excel's hint
		case strings.HasPrefix(strings.TrimSpace(line), "["):
			return errors.New("expected one JSON object per line, not an array; convert it with: jq -c '.[]'")
		case strings.HasPrefix(strings.TrimSpace(line), "{"):
			r.decode = func() (Record, error) {
				r.decode = r.nextJSON
				return decodeJSON(line)
			}
			return nil
		default:
			return r.beginCSV(line)
		}
	}
}

// nextLine returns the next line that is not blank.
func (r *Reader) nextLine() (string, error) {
	for {
		line, err := r.lines.next()
		if r.line = r.lines.number; err != nil || strings.TrimSpace(line) != "" {
			return line, err
		}
	}
}

// lineReader counts and validates lines.
type lineReader struct {
	scanner *bufio.Scanner
	number  int
}

func (l *lineReader) next() (string, error) {
	l.number++
	found := l.scanner.Scan()
	switch err := l.scanner.Err(); { // after a read error, Scan returns a truncated line
	case errors.Is(err, bufio.ErrTooLong):
		return "", errTooLong
	case err != nil:
		return "", err
	case !found:
		return "", io.EOF
	}
	line := l.scanner.Text()
	if !utf8.ValidString(line) || strings.ContainsRune(line, 0) {
		return "", fmt.Errorf("not CSV or JSON Lines in UTF-8, or in UTF-16 with a byte-order mark: %w", textfile.ErrEncoding)
	}
	return line, nil
}

// FormatExpiry returns an expiry in RFC 3339 format, or "" for none.
func FormatExpiry(expires txn.Timestamp) string {
	if expires == 0 {
		return ""
	}
	return time.UnixMilli(int64(expires.Millis())).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

// The range of an expiry. Unix time in seconds, milliseconds or microseconds is below it when read as a timestamp, and
// would delete the key if it were accepted.
const (
	expiryYearMin = 1990
	expiryYearMax = 4199 // the largest timestamp is in this year
)

// parseExpiry parses a decimal timestamp, an RFC 3339 time, or "" for none.
func parseExpiry(text string) (txn.Timestamp, error) {
	if text = strings.TrimSpace(text); text == "" {
		return 0, nil
	}
	if number, err := strconv.ParseUint(text, 10, 64); err == nil {
		if expires := txn.Timestamp(number); time.UnixMilli(int64(expires.Millis())).UTC().Year() >= expiryYearMin {
			return expires, nil
		}
	} else if at, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1)); err == nil && at.UTC().Year() >= expiryYearMin {
		if millis := uint64(at.UnixMilli()); millis <= txn.Timestamp(math.MaxUint64).Millis() {
			return txn.TimestampAt(millis), nil
		}
	}
	return 0, fmt.Errorf("expires is %.50q; it must be empty, a viewline timestamp, or a time with a zone such as 2031-12-31T23:59:00Z, in the years %d to %d",
		text, expiryYearMin, expiryYearMax)
}
