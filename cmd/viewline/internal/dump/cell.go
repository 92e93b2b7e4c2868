package dump

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
)

// Cells says whether the cells of a CSV file have the escapes of an export: the formula guard, base64, and LF for every
// line break. It implements pflag.Value.
type Cells int

const (
	// CellsAuto undoes the escapes in a file that begins exactly as an export does. In any other file, a cell that could
	// have one is an error.
	CellsAuto Cells = iota
	// CellsExport undoes all escapes.
	CellsExport
	// CellsLiteral undoes none.
	CellsLiteral
)

// String implements pflag.Value.
func (c Cells) String() string { return []string{"auto", "export", "literal"}[c] }

// Type implements pflag.Value.
func (Cells) Type() string { return "mode" }

// Set implements pflag.Value.
func (c *Cells) Set(text string) error {
	for _, cells := range []Cells{CellsAuto, CellsExport, CellsLiteral} {
		if strings.EqualFold(text, cells.String()) {
			*c = cells
			return nil
		}
	}
	return errors.New("must be auto, export or literal")
}

// formulaSigns are the characters with which a spreadsheet formula can begin.
const formulaSigns = "=+-@＝＋－＠"

// mapFormulas applies change to each part of a cell that a spreadsheet could take for a formula. A part also begins
// after a semicolon, tab or line break, because a spreadsheet that expects another separator splits the text there.
// Leading apostrophes are skipped, so that adding one and removing one are inverse.
func mapFormulas(cell string, change func(part string) string) string {
	var result strings.Builder
	for cell != "" {
		end := len(cell)
		if i := strings.IndexAny(cell, ";\t\n"); i >= 0 {
			end = i + 1
		}
		part := cell[:end]
		first, _ := utf8.DecodeRuneInString(strings.TrimLeftFunc(part, func(r rune) bool {
			return r == '\'' || r == '"' || unicode.IsSpace(r)
		}))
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
	if isPlainCell(text) {
		return text
	}
	return escapeCell(text)
}

// isPlainCell reports whether a text is printable ASCII that begins with a letter or digit, and has only one part. It
// then needs no escape.
func isPlainCell(text string) bool {
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == ';' {
			return false
		}
	}
	return text == "" || unicode.IsLetter(rune(text[0])) || unicode.IsDigit(rune(text[0]))
}

func escapeCell(text string) string {
	unsafe := func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' || r == '\ufeff' }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unsafe) ||
		text != "" && isBlank(text) || isBase64Cell(text) {
		return strictjson.FormatBase64([]byte(text))
	}
	return mapFormulas(text, func(part string) string { return "'" + part })
}

// encodeValue is encodeCell, but leaves a number as it is. A key needs the guard even then: it begins the row, which is
// a single cell to a spreadsheet that expects another separator.
func encodeValue(text string) string {
	if strings.HasPrefix(text, "-") && text == strings.TrimSpace(text) && json.Valid([]byte(text)) {
		return text
	}
	return encodeCell(text)
}

// decodeCell returns the key or value in a cell. For an export, it is the inverse of encodeCell.
func (d *csvDecoder) decodeCell(cell string) (data strictjson.Bytes, err error) {
	if d.Cells == CellsLiteral {
		return strictjson.Bytes(cell), nil
	}
	if d.Cells == CellsAuto {
		if err := d.checkEscapes(cell); err != nil {
			return nil, err
		}
	}
	if isBase64Cell(cell) {
		err = data.UnmarshalJSON([]byte(cell))
		return data, err
	}
	if d.Cells == CellsExport && strings.Contains(cell, "\r") {
		cell = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(cell)
	}
	unguarded := removeGuard(cell)
	if unguarded != cell && d.Cells == CellsAuto { // another program can write the same header
		d.warn("removed the apostrophe that export puts before = + - or @; if this is no export, pass --cells literal")
	}
	return strictjson.Bytes(unguarded), nil
}

// checkEscapes fails if a cell could mean two things, and the header does not decide which.
func (d *csvDecoder) checkEscapes(cell string) error {
	var doubt string
	switch {
	case d.isExport:
		return nil
	case d.separator == '\t' && hasCopyEscape(cell):
		return fmt.Errorf("the cell %.50q has a backslash; if that is an escape of PostgreSQL, use COPY ... "+
			"(FORMAT csv, HEADER), and otherwise pass --cells literal", cell)
	case isBase64Cell(cell):
		doubt = "may be binary data in base64; pass --cells export to decode it"
	case removeGuard(cell) != cell:
		doubt = "has an apostrophe that export puts before = + - or @; pass --cells export to remove it"
	case strings.Contains(cell, "\r") && !strings.ContainsAny(strings.ReplaceAll(cell, d.lineEnd, ""), "\r\n"):
		doubt = "has a line break that may have been converted with the file; pass --cells export to store it as LF"
	default:
		return nil
	}
	return fmt.Errorf("the cell %.50q %s, or --cells literal to keep it as it is", cell, doubt)
}

// hasCopyEscape reports whether a cell has an escape of the text format of PostgreSQL's COPY.
func hasCopyEscape(cell string) bool {
	contains := func(escape string) bool { return strings.Contains(cell, escape) }
	return cell == `\N` || slices.ContainsFunc([]string{`\\`, `\n`, `\r`, `\t`}, contains)
}

func removeGuard(cell string) string {
	if !strings.Contains(cell, "'") {
		return cell
	}
	return mapFormulas(cell, func(part string) string { return strings.TrimPrefix(part, "'") })
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }
