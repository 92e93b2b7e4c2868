package runner

import (
	"cmp"
	"fmt"
	"html"
	"math"
	"strings"
)

// The dimensions of a plot, in pixels.
const (
	plotWidth, plotGridLines             = 640, 5
	rowHeight, rowBarHeight, rowGroupGap = 17, 12, 10
	rowGroupLeft, rowBarLeft             = 12, 220
	rowBarWidth, rowNoteLeft             = 260, 505
	rowsTop, rowsBottom                  = 42, 24
)

// RowPlot is a chart of horizontal bars. Each has a label and a note, so it needs no legend.
type RowPlot struct {
	Title, NoteHeading string
	Footer             []string // lines
	Rows               []PlotRow
}

// PlotRow is a bar of a RowPlot. Consecutive rows with the same Group share that heading.
type PlotRow struct {
	Group, Label, Color, Note string
	Interval
}

// SVG draws the bars with their intervals, as a file for documents.
func (p RowPlot) SVG() string {
	tops, bottom, highest := make([]float64, len(p.Rows)), float64(rowsTop), 0.0
	for i, row := range p.Rows {
		if i > 0 && row.Group != p.Rows[i-1].Group {
			bottom += rowGroupGap
		}
		tops[i] = bottom
		bottom += rowHeight
		highest = max(highest, row.High, row.Median)
	}
	x := func(value float64) float64 { return rowBarLeft + rowBarWidth*value/max(highest, 1e-9) }
	c := &canvas{}
	height := int(bottom) + rowsBottom + rowHeight*len(p.Footer)
	c.add(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="12">`, plotWidth, height)
	c.add(`<rect width="%d" height="%d" fill="#ffffff"/>`, plotWidth, height)
	c.text(rowGroupLeft, 18, "start", p.Title)
	c.text(rowNoteLeft, rowsTop-8, "start", p.NoteHeading)
	for value, step := 0.0, gridStep(highest); value <= highest; value += step {
		c.add(`<line x1="%.1f" x2="%.1[1]f" y1="%d" y2="%.1f" stroke="#dddddd"/>`, x(value), rowsTop-4, bottom)
		c.text(x(value), bottom+14, "middle", Number(value))
	}
	for i, row := range p.Rows {
		middle := tops[i] + rowBarHeight/2
		if i == 0 || row.Group != p.Rows[i-1].Group {
			c.text(rowGroupLeft, middle+4, "start", row.Group)
		}
		c.text(rowBarLeft-6, middle+4, "end", row.Label)
		c.add(`<rect x="%d" y="%.1f" width="%.1f" height="%d" fill="%s"/>`,
			rowBarLeft, tops[i], x(row.Median)-rowBarLeft, rowBarHeight, colorOf(row))
		c.add(`<path d="M%.1f,%.1fv6m0,-3H%.1fm0,-3v6" fill="none" stroke="#222222"/>`,
			x(row.Low), middle-3, x(row.High))
		if row.Note != "" {
			c.text(rowNoteLeft, middle+4, "start", row.Note)
		}
	}
	for i, line := range p.Footer {
		c.text(rowGroupLeft, bottom+float64(rowsBottom+rowBarHeight+i*rowHeight), "start", line)
	}
	return c.svg.String() + "</svg>\n"
}

// canvas is an SVG file.
type canvas struct{ svg strings.Builder }

func (c *canvas) add(format string, arguments ...any) { fmt.Fprintf(&c.svg, format+"\n", arguments...) }

func (c *canvas) text(x, y float64, anchor, label string) {
	c.add(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="#222222">%s</text>`, x, y, anchor, html.EscapeString(label))
}

// colorOf returns the color of a row. A label that starts with the name of a system has the same hue in every plot.
func colorOf(row PlotRow) string {
	for system, color := range map[string]string{
		"vr": "#3b6fb6", "raft": "#d9822b", "hashicorp": "#d9822b", "etcd": "#5a9e4b", "register": "#8a5fb0",
	} {
		if strings.HasPrefix(strings.ToLower(row.Label), system) {
			return cmp.Or(row.Color, color)
		}
	}
	return cmp.Or(row.Color, "#7f7f7f")
}

// gridStep returns 1, 2 or 5 times a power of ten, such that there are about plotGridLines lines up to top.
func gridStep(top float64) float64 {
	if top <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(top/plotGridLines)))
	for _, times := range []float64{1, 2, 5} {
		if unit*times >= top/plotGridLines {
			return unit * times
		}
	}
	return unit * 10
}
