package runner

// The dimensions of a RowPlot, in pixels.
const (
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
	c.begin(int(bottom) + rowsBottom + rowHeight*len(p.Footer))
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
			rowBarLeft, tops[i], x(row.Median)-rowBarLeft, rowBarHeight, row.Color)
		c.add(`<path d="M%.1f,%.1fv6m0,-3H%.1fm0,-3v6" fill="none" stroke="#222222"/>`,
			x(row.Low), middle-3, x(row.High))
		if row.Note != "" {
			c.text(rowNoteLeft, middle+4, "start", row.Note)
		}
	}
	for i, line := range p.Footer {
		c.text(rowGroupLeft, bottom+float64(rowsBottom+rowBarHeight+i*rowHeight), "start", line)
	}
	return c.finish()
}
