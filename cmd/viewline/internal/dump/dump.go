// Package dump implements the file formats of `viewline export` and `viewline import`: JSON Lines (jsonl.go) and CSV
// (csv.go, cell.go). Both preserve any key and value, and the expiry to the millisecond. docs/guide/EXPORT.md describes
// them.
//
// A Reader also reads the files of other programs. It records a warning where it skips a part of one, and fails where
// a record could mean two things (doubt.go).
package dump

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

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

// preambleLinesMax is the number of lines with text that may precede the header of a table.
const preambleLinesMax = 100

// ErrInput matches every error of a Reader except io.EOF.
var ErrInput = errors.New("invalid input")

const (
	// jsonStartPattern matches the first line of objects or of an array of them, but not a title in brackets.
	jsonStartPattern = `^[\s\x1e]*(\{|\[\s*(\{|\]|$))`
	// commentPattern matches a comment, a Markdown code fence, and the last line of psql's output.
	commentPattern = "^\\s*(#|//|```|\\(\\d+ rows?\\)$)"
)

// Reader reads records. It detects the compression, the text encoding and the format.
type Reader struct {
	// Options must be set before the first Read.
	Options
	// Canceled, if set before the first Read, is called for each block of decompressed text. Its error ends the Read.
	Canceled func() error

	name     string
	input    io.Reader
	text     *source
	decode   func() (Record, error) // nil until the format is known
	line     int
	warnings []warning
	comment  *regexp.Regexp
}

// warning is one kind of interpretation, and how often it was made.
type warning struct {
	text        string
	line, count int // line is that of the first
}

// NewReader returns a Reader whose errors contain the name of the file.
func NewReader(name string, input io.Reader) *Reader {
	return &Reader{name: name, input: input, line: 1, comment: regexp.MustCompile(commentPattern)}
}

// Line returns the line on which the last record or error begins.
func (r *Reader) Line() int { return r.line }

// Warnings describes what the Reader has skipped so far.
func (r *Reader) Warnings() (texts []string) {
	for _, w := range r.warnings {
		more := ""
		if w.count > 1 {
			more = fmt.Sprintf(" and %d more", w.count-1)
		}
		texts = append(texts, fmt.Sprintf("%s, line %d%s: %s", r.name, w.line, more, w.text))
	}
	return texts
}

// warn records a warning for the current line. The text must not vary with the record, which bounds the warnings.
func (r *Reader) warn(text string) {
	if i := slices.IndexFunc(r.warnings, func(w warning) bool { return w.text == text }); i >= 0 {
		r.warnings[i].count++
		return
	}
	r.warnings = append(r.warnings, warning{text, r.line, 1})
}

// Read returns the next record, which is within the limits of the store, or io.EOF. It must not be called after an
// error.
func (r *Reader) Read() (record Record, err error) {
	if r.decode == nil {
		err = r.detectFormat()
	}
	if err == nil {
		record, err = r.decode()
	}
	if err == nil {
		err = cmp.Or(record.check(), r.checkReplacements(record))
	}
	if errors.Is(err, io.EOF) {
		return Record{}, err
	}
	if err != nil {
		return Record{}, fmt.Errorf("%s, line %d: %w: %w", r.name, r.line, ErrInput, err)
	}
	r.text.gapBytes, r.text.gapLines = 0, 0
	return record, nil
}

func (r *Reader) checkReplacements(record Record) error {
	if r.text.wasUTF16 && r.Cells == CellsAuto && strings.Contains(record.Key+string(record.Value), "\ufffd") {
		return errors.New("the text has U+FFFD, which also replaces invalid UTF-16; pass --cells literal to keep it")
	}
	return nil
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

// detectFormat skips to the first JSON value or CSV header, and chooses the decoder. Any text may precede a header,
// but only comments may precede JSON, because other text is probably a damaged record.
func (r *Reader) detectFormat() (err error) {
	if r.text, err = openSource(r.input, r.Canceled); err != nil {
		return err
	}
	isExport := hasPrefix(r.text.Reader, exportHeader) && !r.text.wasUTF16
	jsonStart, firstText, firstLine := regexp.MustCompile(jsonStartPattern), "", 0
	var commented *csvDecoder // for the last comment that could be the header
	for skipped := 0; skipped <= preambleLinesMax; {
		r.line = r.text.line
		if start := r.text.peekLine(); firstLine == 0 && jsonStart.Match(start) {
			r.decode = (&jsonDecoder{Reader: r}).next
			return nil
		}
		line, end, err := r.text.readLine()
		if errors.Is(err, io.EOF) && firstLine != 0 {
			break
		}
		if err != nil {
			return err
		}
		row := textLine{line, end, r.line}
		line = strings.TrimLeft(line, byteOrderMark)
		if strings.Trim(line, separators+`" `) == "" || len(line) == len("sep=;") && strings.HasPrefix(line, "sep=") {
			continue // an empty row, or Excel's hint
		}
		if line == strings.TrimSpace(Incomplete) {
			return errors.New("the export that wrote this file is incomplete")
		}
		switch table, isComment := r.parseHeader(line, end, isExport), r.comment.MatchString(line); {
		case table != nil && (!isComment || table.columns[0] == "#"): // "#" names a column of row numbers
			table.hasExportColumns = row.text+"\n" == exportHeader
			return table.begin()
		case table != nil:
			commented = table
		case isComment:
		case commented != nil && strings.IndexByte(line, commented.separator) >= 0:
			r.line, commented.firstRow = commented.headerLine, &row
			r.warn("used a comment as the header, because no other header precedes the first row")
			return commented.begin()
		case firstLine == 0:
			firstText, firstLine = line, r.line
		}
		r.warn(skippedText)
		skipped++
	}
	r.line, r.warnings = max(firstLine, 1), nil
	return fmt.Errorf("expected JSON objects, or a CSV header with the columns key and value, but found %.50q",
		firstText)
}

const skippedText = "skipped text that is not a record"
