package dump

import (
	"bufio"
	"encoding/csv"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
)

const (
	// separators are the field separators that spreadsheets use.
	separators = ",;\t"
	// exportHeader begins every export. Without the byte-order mark, Excel assumes a legacy encoding.
	exportHeader = byteOrderMark + "key,value,expires\n"
)

// csvDecoder reads the rows after the header.
type csvDecoder struct {
	*Reader
	rowParser
	columns  []string // the names in the header, without empty ones at the end
	lineEnd  string   // of the header
	isExport bool     // the file begins with exportHeader
	// hasExportColumns is set if the header is that of an export, with any line end.
	hasExportColumns       bool
	keyColumn, valueColumn int
	expiryName             *regexp.Regexp
	marks                  string // the byte-order marks before the current row
	// quotedPadding is set if the header has padding within quotes, as after another program has saved the file again.
	quotedPadding bool

	headerLine int
	firstRow   *textLine // set if the search for the header has already read it
}

// textLine is a line of the file.
type textLine struct {
	text, end string
	number    int
}

// parseHeader returns the decoder for a header, or nil for any other line. The separator is the one that yields the
// required columns.
func (r *Reader) parseHeader(line, end string, isExport bool) *csvDecoder {
	for _, separator := range []byte(separators) {
		header := rowParser{
			separator: separator, padded: true, quoting: QuotesCSV,
			more: func() (string, string, error) { return "", "", io.EOF },
		}
		columns, _ := header.parse(line, end) // an error leaves no columns
		quotedPadding := slices.ContainsFunc(columns, hasOuterSpace)
		for i, name := range columns {
			columns[i] = strings.ToLower(strings.TrimSpace(name))
		}
		if !slices.Contains(columns, "key") || !slices.Contains(columns, "value") {
			continue
		}
		for columns[len(columns)-1] == "" {
			columns = columns[:len(columns)-1]
		}
		// One name is enough, because the widest cell of an aligned column has no padding.
		padded := len(header.spaced) > 0
		rows := rowParser{separator: separator, padded: padded, quoting: r.quotingOf(line, separator), more: r.text.readLine}
		return &csvDecoder{
			Reader: r, rowParser: rows,
			columns: columns, lineEnd: end, isExport: isExport, quotedPadding: quotedPadding, headerLine: r.line,
		}
	}
	return nil
}

// begin selects the decoder and validates its columns.
func (d *csvDecoder) begin() error {
	d.decode = d.next
	d.keyColumn, d.valueColumn = slices.Index(d.columns, "key"), slices.Index(d.columns, "value")
	d.expiryName = regexp.MustCompile(expiryNamePattern)
	var ignored []string
	for i, name := range d.columns {
		switch known := name == "key" || name == "value" || name == "expires"; {
		case known && slices.Index(d.columns, name) != i:
			return fmt.Errorf("the column %q is repeated", name)
		case !known && name != "" && len(ignored) < 20:
			ignored = append(ignored, name)
		}
	}
	if len(ignored) > 0 {
		d.warn(fmt.Sprintf("ignored the columns %.50q; only key, value and expires are imported", ignored))
	}
	return nil
}

// next skips empty rows, comments, and notes below the table. A note is a row of one cell that follows an empty row and
// that no record follows; any other incomplete row is an error.
func (d *csvDecoder) next() (Record, error) {
	afterEmptyRow, noteLine := false, 0
	for {
		row, err := d.nextRow()
		switch {
		case err != nil:
			return Record{}, err
		case !slices.ContainsFunc(row, func(cell string) bool { return !isBlank(cell) }):
			afterEmptyRow = true
		case len(row) == 1 && d.comment.MatchString(row[0]):
			d.warn(skippedText)
		case len(row) == 1 && afterEmptyRow && !strings.ContainsAny(row[0], ";\t") && !d.isExport:
			d.warn(skippedText)
			if noteLine == 0 {
				noteLine = d.line
			}
		case noteLine != 0:
			d.line = noteLine
			return Record{}, d.incompleteRow()
		default:
			isRecord, err := d.isRecord(row, afterEmptyRow)
			if err != nil {
				return Record{}, err
			}
			if isRecord {
				return d.decodeRow(row)
			}
		}
	}
}

func (d *csvDecoder) nextLine() (line, end string, err error) {
	if row := d.firstRow; row != nil {
		d.line, d.firstRow = row.number, nil
		return row.text, row.end, nil
	}
	d.line = d.text.line
	return d.text.readLine()
}

func (d *csvDecoder) nextRow() ([]string, error) {
	line, end, err := d.nextLine()
	if err != nil || strings.Trim(line, string(d.separator)) == "" {
		return nil, err
	}
	unmarked := strings.TrimLeft(line, byteOrderMark) // concatenated files have a mark in the middle
	d.marks = strings.TrimSuffix(line, unmarked)
	return d.parse(unmarked, end)
}

func (d *csvDecoder) incompleteRow() error {
	return fmt.Errorf("the row has no key or no value; the header separates cells with %q", d.separator)
}

func (d *csvDecoder) decodeRow(row []string) (record Record, err error) {
	keyColumn, valueColumn := d.keyColumn, d.valueColumn
	if max(keyColumn, valueColumn) >= len(row) {
		return Record{}, d.incompleteRow()
	}
	if err := d.checkEdges(row); err != nil {
		return Record{}, err
	}
	if d.Cells == CellsLiteral {
		row[0] = d.marks + row[0]
	}
	for i, cell := range row {
		switch {
		case i == keyColumn:
			var key strictjson.Bytes
			key, err = d.decodeCell(cell)
			record.Key = string(key)
		case i == valueColumn:
			record.Value, err = d.decodeCell(cell)
		case i < len(d.columns) && d.columns[i] == "expires":
			record.Expires, err = d.parseExpiry(cell)
		case isBlank(cell):
		case i < len(d.columns) && d.columns[i] != "":
			err = d.checkIgnored(d.columns[i])
		case i < min(keyColumn, valueColumn): // the index that pandas and R write
			d.warn("ignored a column without a name")
		default:
			err = fmt.Errorf("cell %d has no column in the header; put text that contains %q in double quotes",
				i+1, d.separator)
		}
		if err != nil {
			return Record{}, err
		}
	}
	return record, nil
}

type csvWriter struct{ rows *csv.Writer }

// NewCSVWriter returns a Writer of CSV. The expiry is a time, because spreadsheets round 64-bit numbers.
func NewCSVWriter(output io.Writer) Writer {
	buffered := bufio.NewWriterSize(output, 64<<10)
	_, _ = buffered.WriteString(exportHeader) // it fits in the buffer
	return csvWriter{csv.NewWriter(buffered)} // it shares the buffer
}

func (w csvWriter) Write(record Record) error {
	return w.rows.Write([]string{
		encodeCell(record.Key), encodeValue(string(record.Value)), FormatExpiry(record.Expires),
	})
}

func (w csvWriter) Flush() error {
	w.rows.Flush()
	return w.rows.Error()
}
