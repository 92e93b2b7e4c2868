package dump

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
)

// cellsMax is the number of columns of a spreadsheet.
const cellsMax = 16384

const quotingAdvice = "put the cell in double quotes, and double the quotes inside it"

// rowParser splits a row into cells. Package csv cannot do this: it either rejects a quote within an unquoted cell or
// accepts an unclosed one, and it changes CRLF in a cell.
type rowParser struct {
	separator byte
	// padded is set if the white space around a cell is padding, and not part of it.
	padded  bool
	quoting Quotes
	// more returns the next line, for a quoted cell with a line break.
	more func() (line, end string, err error)

	rest, end string // the unread part of the current line, and its line end
	bytes     int    // of the current row
	spaced    []int  // the columns of the last row that begin or end with white space outside quotes
}

// parse returns the cells of the row that begins with a line.
func (p *rowParser) parse(line, end string) (cells []string, err error) {
	p.rest, p.end, p.bytes, p.spaced = line, end, len(line), p.spaced[:0]
	for len(cells) < cellsMax {
		cell, err := p.cell(len(cells))
		if err != nil {
			return nil, err
		}
		cells = append(cells, cell)
		if p.rest == "" {
			return cells, nil
		}
		p.rest = p.rest[1:]
	}
	return nil, fmt.Errorf("the row has more than %d cells", cellsMax)
}

// cell reads up to the next separator or the end of the row.
func (p *rowParser) cell(column int) (cell string, err error) {
	start := strings.TrimLeft(p.rest, " ")
	if p.padded {
		start = strings.TrimLeftFunc(start, p.isSpace)
	}
	if !strings.HasPrefix(start, `"`) || p.quoting == QuotesLiteral {
		return p.unquoted(column), nil
	}
	cell, err = p.quotedCell(column, start)
	if p.quoting == QuotesAuto {
		err = checkQuoted(column, cell, err)
	}
	return cell, err
}

// quotedCell reads a cell that has a quote after its padding. start is the rest of the line from that quote on.
func (p *rowParser) quotedCell(column int, start string) (cell string, err error) {
	indented := start != p.rest
	if indented && !p.padded {
		return "", fmt.Errorf("cell %d has spaces before a quote; remove them, or %s", column+1, quotingAdvice)
	}
	p.rest = start
	cell, err = p.quoted()
	if err != nil {
		return "", err
	}
	after := p.rest
	if p.padded {
		p.rest = strings.TrimLeftFunc(after, p.isSpace)
	}
	if p.rest != "" && p.rest[0] != p.separator {
		return "", fmt.Errorf("cell %d has text after its closing quote; %s", column+1, quotingAdvice)
	}
	if indented || after != p.rest {
		p.spaced = append(p.spaced, column)
	}
	return cell, nil
}

func (p *rowParser) isSpace(r rune) bool { return unicode.IsSpace(r) && r != rune(p.separator) }

// unquoted reads a cell that does not begin with a quote.
func (p *rowParser) unquoted(column int) string {
	end := strings.IndexByte(p.rest, p.separator)
	if end < 0 {
		end = len(p.rest)
	}
	cell := p.rest[:end]
	p.rest = p.rest[end:]
	trimmed := strings.TrimSpace(cell)
	if trimmed != cell {
		p.spaced = append(p.spaced, column)
	}
	if p.padded {
		return trimmed
	}
	return cell
}

// quoted reads from an opening quote to the closing one.
func (p *rowParser) quoted() (_ string, err error) {
	var cell strings.Builder
	for p.rest = p.rest[1:]; ; {
		text, rest, found := strings.Cut(p.rest, `"`)
		cell.WriteString(text)
		if found {
			if p.rest, found = strings.CutPrefix(rest, `"`); !found {
				return cell.String(), nil
			}
			cell.WriteByte('"')
			continue
		}
		cell.WriteString(p.end)
		p.rest, p.end, err = p.more()
		p.bytes += len(p.rest) + len(p.end)
		switch {
		case errors.Is(err, io.EOF):
			return "", errors.New("a quote is not closed: the file is truncated, or else " + quotingAdvice)
		case err != nil:
			return "", err
		case p.bytes > recordBytesMax:
			return "", fmt.Errorf("%w, or a quote is not closed", errTooLong)
		}
	}
}
