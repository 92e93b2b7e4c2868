package dump

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/strictjson"
)

// separators are the field separators that spreadsheets use.
const separators = ",;\t"

// formulaSigns are the characters with which a spreadsheet formula can begin.
const formulaSigns = "=+-@＝＋－＠"

// mapFormulas applies change to each part of a cell that a spreadsheet could take for a formula. A part also begins after
// a semicolon, tab or line break, because a spreadsheet that expects another separator splits the text there. Leading
// apostrophes are skipped, so that adding one and removing one are inverse.
func mapFormulas(cell string, change func(part string) string) string {
	var result strings.Builder
	for cell != "" {
		end := len(cell)
		if i := strings.IndexAny(cell, ";\t\n"); i >= 0 {
			end = i + 1
		}
		part := cell[:end]
		first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(part, func(r rune) bool { return r == '\'' || r == '"' || unicode.IsSpace(r) }))
		if strings.ContainsRune(formulaSigns, first) {
			part = change(part)
		}
		result.WriteString(part)
		cell = cell[end:]
	}
	return result.String()
}

func isBase64Cell(cell string) bool {
	return strings.HasPrefix(cell, `{"base64":"`) && strings.HasSuffix(cell, `"}`) && strings.Count(cell, `"`) == 4
}

// encodeCell returns the cell for a key or value. It uses base64 for whatever a reader would drop or normalize.
func encodeCell(text string) string {
	unsafe := func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' || r == '\ufeff' }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unsafe) || text != "" && isBlank(text) || isBase64Cell(text) {
		return strictjson.FormatBase64([]byte(text))
	}
	return mapFormulas(text, func(part string) string { return "'" + part })
}

// decodeCell is the inverse of encodeCell.
func decodeCell(cell string) (data strictjson.Bytes, err error) {
	switch {
	case isBase64Cell(cell):
		err = data.UnmarshalJSON([]byte(cell))
		return data, err
	case strings.Contains(cell, "'"):
		return strictjson.Bytes(mapFormulas(cell, func(part string) string { return strings.TrimPrefix(part, "'") })), nil
	default:
		return strictjson.Bytes(cell), nil
	}
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

// csvDecoder reads the rows after the header.
type csvDecoder struct {
	reader  *Reader
	rows    *csv.Reader
	columns []string // the names in the header; "" for an unused column
	pending string   // the unread part of the current line
	bytes   int      // of the current row
}

// beginCSV parses the header. The separator is the one that yields the required columns.
func (r *Reader) beginCSV(header string) error {
	for _, separator := range separators {
		rows := csv.NewReader(strings.NewReader(header))
		rows.Comma, rows.TrimLeadingSpace = separator, separator != '\t'
		columns, _ := rows.Read() // an error leaves columns missing
		for i, name := range columns {
			columns[i] = strings.ToLower(strings.TrimSpace(name))
		}
		if !slices.Contains(columns, "key") || !slices.Contains(columns, "value") {
			continue
		}
		for i, name := range columns {
			switch known := name == "key" || name == "value" || name == "expires"; {
			case known && slices.Index(columns, name) != i:
				return fmt.Errorf("the column %q is repeated", name)
			case !known && name != "":
				r.ignored = append(r.ignored, name)
			}
		}
		d := &csvDecoder{reader: r, columns: columns}
		d.rows = csv.NewReader(d)
		d.rows.Comma, d.rows.FieldsPerRecord, d.rows.ReuseRecord = separator, -1, true
		// Spaces after separators are padding only if the header has them too.
		d.rows.TrimLeadingSpace = separator != '\t' && strings.Contains(header, string(separator)+" ")
		r.decode = d.next
		return nil
	}
	return fmt.Errorf("expected a JSON object, or a CSV header with the columns key and value, but found %.50q", header)
}

// Read passes the lines to package csv one at a time. It bounds a row, which an unclosed quote would extend to the end
// of the file, and records the line on which the row begins.
func (d *csvDecoder) Read(buffer []byte) (int, error) {
	if d.pending == "" {
		line, err := d.reader.lines.next()
		if d.bytes == 0 {
			d.reader.line = d.reader.lines.number
		}
		if err != nil {
			return 0, err
		}
		if d.bytes > 0 || line != "" {
			d.bytes += len(line) + 1
		}
		if d.bytes > recordBytesMax {
			return 0, fmt.Errorf("%w, or a quote is not closed", errTooLong)
		}
		d.pending = line + "\n"
	}
	n := copy(buffer, d.pending)
	d.pending = d.pending[n:]
	return n, nil
}

func (d *csvDecoder) next() (Record, error) {
	for {
		d.bytes = 0
		row, err := d.rows.Read()
		if syntax, ok := errors.AsType[*csv.ParseError](err); ok {
			return Record{}, fmt.Errorf("%w; put the cell in double quotes, and double the quotes inside it", syntax.Err)
		}
		if err != nil {
			return Record{}, err
		}
		if slices.ContainsFunc(row, func(cell string) bool { return !isBlank(cell) }) {
			return d.decodeRow(row)
		}
	}
}

func (d *csvDecoder) decodeRow(row []string) (record Record, err error) {
	if slices.Index(d.columns, "key") >= len(row) || slices.Index(d.columns, "value") >= len(row) {
		return Record{}, fmt.Errorf("the row has no key or no value; the header separates cells with %q", d.rows.Comma)
	}
	for i, cell := range row {
		switch {
		case i >= len(d.columns) || d.columns[i] == "":
			if !isBlank(cell) {
				err = fmt.Errorf("cell %d has no column in the header; put text that contains %q in double quotes", i+1, d.rows.Comma)
			}
		case d.columns[i] == "key":
			var key strictjson.Bytes
			key, err = decodeCell(cell)
			record.Key = string(key)
		case d.columns[i] == "value":
			record.Value, err = decodeCell(cell)
		case d.columns[i] == "expires":
			record.Expires, err = parseExpiry(cell)
		}
		if err != nil {
			return Record{}, err
		}
	}
	return record, nil
}

type csvWriter struct{ rows *csv.Writer }

// NewCSVWriter returns a Writer of CSV. The file begins with a byte-order mark, without which Excel assumes a legacy
// encoding. The expiry is a time, because spreadsheets round 64-bit numbers.
func NewCSVWriter(output io.Writer) Writer {
	buffered := bufio.NewWriterSize(output, 64<<10)
	_, _ = buffered.WriteString("\ufeffkey,value,expires\n") // it fits in the buffer
	return csvWriter{csv.NewWriter(buffered)}                // it shares the buffer
}

func (w csvWriter) Write(record Record) error {
	return w.rows.Write([]string{encodeCell(record.Key), encodeCell(string(record.Value)), FormatExpiry(record.Expires)})
}

func (w csvWriter) Flush() error {
	w.rows.Flush()
	return w.rows.Error()
}
