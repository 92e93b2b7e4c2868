package dump

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Options decide what a file leaves ambiguous. With the zero value, an ambiguous record is an error that names the flag
// of the deciding option.
type Options struct {
	Cells  Cells
	Rows   Rows
	Quotes Quotes
	// IgnoredColumns names columns that are no expiry, although their names suggest it.
	IgnoredColumns []string
}

// Rows says what becomes of a CSV row that may be a header, a note, or the rest of a record that was cut off. It
// implements pflag.Value.
type Rows int

// The values of Rows.
const (
	RowsRefuse Rows = iota
	RowsSkip
	RowsImport
)

// String implements pflag.Value.
func (r Rows) String() string { return []string{"refuse", "skip", "import"}[r] }

// Type implements pflag.Value.
func (Rows) Type() string { return "action" }

// Set implements pflag.Value.
func (r *Rows) Set(text string) error {
	for _, rows := range []Rows{RowsRefuse, RowsSkip, RowsImport} {
		if strings.EqualFold(text, rows.String()) {
			*r = rows
			return nil
		}
	}
	return errors.New("must be refuse, skip or import")
}

// isRecord reports whether to import a row, or fails if that is for the user to decide.
func (d *csvDecoder) isRecord(row []string, afterEmptyRow bool) (bool, error) {
	if d.Rows == RowsImport {
		return true, nil
	}
	var doubt string
	switch {
	case d.repeatsHeader(row):
		doubt = "the row repeats the header"
	case hasName(row, "key") && hasName(row, "value") && !(d.isExport && len(row) == len(d.columns)):
		return false, errors.New("the row looks like a header with other columns; import each table separately, or " +
			"pass --doubtful-rows import if it is a record")
	case d.mayBeCut(row):
		doubt = "the last row lacks a cell and its line break, so the file may be truncated"
	case d.mayBeNote(row, afterEmptyRow):
		doubt = "the row looks like a note"
	default:
		return true, nil
	}
	if d.Rows == RowsRefuse {
		return false, fmt.Errorf("%s; pass --doubtful-rows skip to leave it out, or --doubtful-rows import if it is a "+
			"whole record", doubt)
	}
	d.warn(skippedText)
	return false, nil
}

func (d *csvDecoder) repeatsHeader(row []string) bool {
	return len(row) >= len(d.columns) && slices.EqualFunc(row[:len(d.columns)], d.columns, isName)
}

// hasName reports whether a row, read as a header, has a column.
func hasName(row []string, name string) bool {
	return slices.ContainsFunc(row, func(cell string) bool { return isName(cell, name) })
}

func isName(cell, name string) bool { return strings.EqualFold(strings.TrimSpace(cell), name) }

// mayBeCut reports whether the file may end within a row. Some spreadsheets omit the last line break, so that alone is
// no evidence. But an export has one, so its empty last cell may have lost an expiry.
func (d *csvDecoder) mayBeCut(row []string) bool {
	if d.end != "" {
		return false
	}
	return len(row) < len(d.columns) || (d.hasExportColumns || d.Cells == CellsExport) && row[len(row)-1] == ""
}

func (d *csvDecoder) mayBeNote(row []string, afterEmptyRow bool) bool {
	if max(d.keyColumn, d.valueColumn) >= len(row) {
		return false // it cannot be a record
	}
	if afterEmptyRow && (row[d.valueColumn] == "" || len(row) < len(d.columns)) {
		return true
	}
	return strings.HasPrefix(row[d.keyColumn], "# ") && !d.isExport && d.Cells != CellsExport
}

// checkIgnored fails if a cell that is not imported may be the record's expiry.
func (d *csvDecoder) checkIgnored(column string) error {
	suggestsExpiry := d.expiryName.MatchString(column)
	if !suggestsExpiry || hasName(d.IgnoredColumns, column) {
		return nil
	}
	return fmt.Errorf("the column %.50q may be an expiry; put times into a column named expires, or pass "+
		"--ignore-columns %.50[1]q", column)
}

// expiryNamePattern matches the names that other stores and their users give to a key's lifetime, in lower case.
const expiryNamePattern = `(^|[^a-z])(p?ttl|exp($|[^a-z]))|expir|time.?to.?live|lifetime|valid.?(until|to)|max.?age`

// checkEdges fails if white space or a byte-order mark around the key or value may or may not belong to it.
func (d *csvDecoder) checkEdges(row []string) error {
	spaced := slices.Contains(d.spaced, d.keyColumn) || slices.Contains(d.spaced, d.valueColumn)
	if spaced && d.padded {
		d.warn("removed the spaces around a cell, because the header has them too; to keep them, quote the cell")
	}
	switch {
	case d.Cells != CellsAuto:
	case d.marks != "":
		return errors.New("the row begins with a byte-order mark (U+FEFF); pass --cells export to remove it, or " +
			"--cells literal to keep it")
	case spaced && !d.padded && !d.isExport:
		return errors.New("a cell has spaces around it; pass --cells literal to keep them, or add a space after a " +
			"separator in the header to remove them")
	case d.quotedPadding && (hasOuterSpace(row[d.keyColumn]) || hasOuterSpace(row[d.valueColumn])):
		return errors.New("a quoted cell has spaces around it, as the header has; remove them, or pass " +
			"--cells literal to keep them")
	}
	return nil
}

func hasOuterSpace(text string) bool { return text != strings.TrimSpace(text) }
