package dump

import (
	"errors"
	"fmt"
	"strings"
)

// Quotes says what a double quote at the start of a cell means. Between commas and semicolons, it always quotes the
// cell. Between tabs, spreadsheets do the same, but the clients of databases write a quote like any other character.
// It implements pflag.Value.
type Quotes int

const (
	// QuotesAuto is QuotesCSV, but a quoted cell between tabs is an error unless the file shows what it means.
	QuotesAuto Quotes = iota
	// QuotesCSV removes the quotes around a cell, and halves those inside it.
	QuotesCSV
	// QuotesLiteral keeps every quote.
	QuotesLiteral
)

// String implements pflag.Value.
func (q Quotes) String() string { return []string{"auto", "csv", "literal"}[q] }

// Type implements pflag.Value.
func (Quotes) Type() string { return "mode" }

// Set implements pflag.Value.
func (q *Quotes) Set(text string) error {
	for _, quotes := range []Quotes{QuotesAuto, QuotesCSV, QuotesLiteral} {
		if strings.EqualFold(text, quotes.String()) {
			*q = quotes
			return nil
		}
	}
	return errors.New("must be auto, csv or literal")
}

// quotingOf returns how to read the rows below a header. It is QuotesAuto only if the header leaves that in doubt.
func (o *Options) quotingOf(header string, separator byte) Quotes {
	isQuoted := separator != '\t' || strings.Contains(header, `"`) || o.Cells == CellsExport
	if o.Quotes == QuotesAuto && isQuoted {
		return QuotesCSV
	}
	return o.Quotes
}

// checkQuoted gets the result of reading a cell as a quoted one, and fails if its quotes may be data. They cannot be if
// the cell has a line break but no tab, because one of its lines would then be an incomplete row.
func checkQuoted(column int, cell string, err error) error {
	switch {
	case err != nil:
		return fmt.Errorf("%w; if the quotes are data, pass --quotes literal", err)
	case strings.ContainsAny(cell, "\r\n") && !strings.Contains(cell, "\t"):
		return nil
	default:
		return fmt.Errorf("cell %d is in quotes; pass --quotes csv to remove them, as for a spreadsheet, or "+
			"--quotes literal to keep them, as for sqlite3 or psql", column+1)
	}
}
