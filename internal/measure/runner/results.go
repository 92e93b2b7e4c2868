package runner

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/viewline/viewline/internal/measure/ratio"
)

// Results are the summarized figures of a comparison.
type Results struct {
	Notes      []string // how, when and on what the runs were measured
	Parameters []string
	Rows       []Row
}

// Row has the figures of one setting, or the ratios between two.
type Row struct {
	Setting []string // a value for each parameter
	Figures []Figure
}

// Figure is a measured quantity. Runs is 0 if it was not measured.
type Figure struct {
	Name string
	Interval
	// Estimate is zero unless the figure is a ratio. The files of release 1.3.0 and earlier have none.
	Estimate ratio.Estimate
	// IsLowerBound is set for a latency of calls that had not ended.
	IsLowerBound bool
}

const (
	// LowerBoundMark precedes a lower bound in a table.
	LowerBoundMark = "≥"
	// lowerBoundSuffix names the CSV record that follows that of a lower bound.
	lowerBoundSuffix = " is a lower bound"
)

// Published returns the interval to show: that of the Estimate, with its mean in place of the median, if there is one.
// With too few pairs for a verdict, it is the range of the ratios.
func (f Figure) Published() Interval {
	switch e := f.Estimate; {
	case e.Pairs == 0:
		return f.Interval
	case e.Pairs < ratio.PairsMin:
		return Interval{Runs: e.Pairs, Median: e.Mean, Low: f.Low, High: f.High}
	default:
		return Interval{Runs: e.Pairs, Median: e.Mean, Low: e.Low, High: e.High, Confidence: confidence}
	}
}

// Verdict returns what the Published interval of a ratio allows one to claim, as in ratio.Estimate.
func (f Figure) Verdict() string {
	if f.Estimate.Pairs > 0 {
		return f.Estimate.Verdict
	}
	return ratio.VerdictOfMedian(f.Runs, f.Low, f.High)
}

// Text formats the Published interval, after the mark of an Estimate or a lower bound.
func (f Figure) Text() string {
	if f.IsLowerBound {
		return LowerBoundMark + f.Interval.Text()
	}
	return f.Estimate.Mark() + f.Published().Text()
}

// Versus is the value that a row of ratios has for the compared parameter.
func Versus(first, second string) string { return first + " : " + second }

// Ratio returns the Figure for the ratios of a quantity.
func Ratio(name string, ratios Interval) Figure {
	return Figure{Name: "ratio of " + name, Interval: ratios}
}

// RatioOf is Ratio with an Estimate. It takes one ratio for each round.
func RatioOf(name string, ratios []float64) Figure {
	f := Ratio(name, Summarize(ratios))
	f.Estimate = ratio.Of(ratios)
	return f
}

// BracketsNote explains the intervals in tables.
const BracketsNote = "Figures are medians. The brackets are 95 % confidence intervals with six runs or more, and otherwise the minimum and " +
	"the maximum. Ratios are between runs of the same round."

// EstimatesNote replaces BracketsNote if the ratios have an Estimate.
const EstimatesNote = BracketsNote + " They are geometric means, with a 95 % t interval from three rounds (" +
	ratio.Legend + ")."

// Tables returns a table for each set of figures that the rows have. The first line of a table is its header.
func (r Results) Tables() (tables [][][]string) {
	for _, row := range r.Rows {
		header, cells := slices.Clone(r.Parameters), slices.Clone(row.Setting)
		for _, f := range row.Figures {
			header, cells = append(header, f.Name), append(cells, f.Text())
		}
		i := slices.IndexFunc(tables, func(table [][]string) bool { return slices.Equal(table[0], header) })
		if i < 0 {
			i, tables = len(tables), append(tables, [][]string{header})
		}
		tables[i] = append(tables[i], cells)
	}
	return tables
}

// Text returns the tables with aligned columns, for a terminal.
func (r Results) Text() string {
	var text strings.Builder
	aligned := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, table := range r.Tables() {
		for _, row := range table {
			fmt.Fprintln(aligned, strings.Join(row, "\t"))
		}
		fmt.Fprintln(aligned)
	}
	_ = aligned.Flush() // a strings.Builder never fails
	return text.String()
}

// Markdown returns the notes as a list, followed by the tables.
func (r Results) Markdown() string {
	var text strings.Builder
	for _, note := range r.Notes {
		text.WriteString("- " + escape(note) + "\n")
	}
	for _, table := range r.Tables() {
		text.WriteString("\n" + MarkdownTable(table[0], table[1:]))
	}
	return text.String()
}

// MarkdownTable formats a table.
func MarkdownTable(header []string, rows [][]string) string {
	var text strings.Builder
	for _, row := range slices.Concat([][]string{header, slices.Repeat([]string{"---"}, len(header))}, rows) {
		for _, cell := range row {
			text.WriteString("| " + strings.ReplaceAll(escape(cell), "|", `\|`) + " ")
		}
		text.WriteString("|\n")
	}
	return text.String()
}

// escape keeps text from becoming HTML or starting a new line.
func escape(text string) string {
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", "\n", " ").Replace(text)
}

// ReplaceBlock replaces the text between the lines "<!-- begin NAME -->" and "<!-- end NAME -->" of a Markdown document.
func ReplaceBlock(document []byte, name, text string) ([]byte, error) {
	begin, end := []byte("<!-- begin "+name+" -->\n"), []byte("<!-- end "+name+" -->")
	before, rest, found := bytes.Cut(document, begin)
	_, after, closed := bytes.Cut(rest, end)
	if !found || !closed {
		return nil, fmt.Errorf("it needs the lines %q and %q", bytes.TrimSpace(begin), end)
	}
	return slices.Concat(before, begin, []byte(text), end, after), nil
}

// WithBlocks returns the Markdown document at path after ReplaceBlock, for each name and text of blocks.
func WithBlocks(path string, blocks map[string]string) (string, error) {
	document, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	for name, text := range blocks {
		if document, err = ReplaceBlock(document, name, text); err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
	}
	return string(document), nil
}

// CSV returns the notes as comment lines that start with #, and then a record for each measured figure.
func (r Results) CSV() string {
	var text strings.Builder
	for _, note := range r.Notes {
		text.WriteString("# " + strings.ReplaceAll(note, "\n", " ") + "\n")
	}
	header := slices.Concat(r.Parameters, []string{"figure", "runs", "median", "low", "high"})
	if r.hasEstimates() {
		header = append(header, "geometric_mean", "mean_low", "mean_high", "log_deviation")
	}
	records := [][]string{header}
	for _, row := range r.Rows {
		for _, f := range row.Figures {
			for _, stored := range f.records() {
				record := make([]string, len(header))
				copy(record, slices.Concat(row.Setting, stored.fields()))
				records = append(records, record)
			}
		}
	}
	_ = csv.NewWriter(&text).WriteAll(records) // a strings.Builder never fails
	return text.String()
}

func (r Results) hasEstimates() bool {
	return slices.ContainsFunc(r.Rows, func(row Row) bool {
		return slices.ContainsFunc(row.Figures, func(f Figure) bool { return f.Estimate.Pairs > 0 })
	})
}

// records returns what a CSV file has for a figure.
func (f Figure) records() []Figure {
	switch {
	case f.Runs == 0:
		return nil
	case f.IsLowerBound:
		flag := Interval{Runs: f.Runs, Median: 1, Low: 1, High: 1}
		return []Figure{f, {Name: f.Name + lowerBoundSuffix, Interval: flag}}
	}
	return []Figure{f}
}

// fields returns the figure's part of a CSV record.
func (f Figure) fields() []string {
	numbers := []float64{f.Median, f.Low, f.High}
	if e := f.Estimate; e.Pairs > 0 {
		numbers = append(numbers, e.Mean, e.Low, e.High, e.Deviation)
	}
	fields := []string{f.Name, strconv.Itoa(f.Runs)}
	for _, number := range numbers {
		fields = append(fields, fmt.Sprintf("%.6g", number))
	}
	return fields
}

// roundingMax bounds the relative error of an interval that is computed from the six digits of a CSV file.
const roundingMax = 1e-4

// parseFigure reads what Figure.fields wrote.
func parseFigure(fields []string) (Figure, error) {
	f := Figure{Name: fields[0]}
	numbers := strings.NewReader(strings.TrimSpace(strings.Join(fields[1:], " ")))
	if _, err := fmt.Fscan(numbers, &f.Runs, &f.Median, &f.Low, &f.High); err != nil || numbers.Len() == 0 {
		return f, err
	}
	e := ratio.Estimate{Pairs: f.Runs}
	_, err := fmt.Fscan(numbers, &e.Mean, &e.Low, &e.High, &e.Deviation)
	f.Estimate = e.Among(1) // adds the verdict
	if widened := e.WithResolution(e.High/e.Mean - 1); widened.High > f.Estimate.High*(1+roundingMax) {
		f.Estimate = widened
	}
	return f, err
}

// ParseCSV reads what Results.CSV wrote.
func ParseCSV(text string) (r Results, err error) {
	for line := range strings.Lines(text) {
		if note, found := strings.CutPrefix(line, "# "); found {
			r.Notes = append(r.Notes, strings.TrimSpace(note))
		}
	}
	reader := csv.NewReader(strings.NewReader(text))
	reader.Comment = '#'
	records, err := reader.ReadAll()
	if err != nil {
		return Results{}, err
	}
	if len(records) == 0 || !slices.Contains(records[0], "figure") {
		return Results{}, errors.New("there is no column of figures")
	}
	n := slices.Index(records[0], "figure")
	r.Parameters = records[0][:n]
	for _, record := range records[1:] {
		f, err := parseFigure(record[n:])
		if err != nil {
			return Results{}, fmt.Errorf("%q: %w", record, err)
		}
		if len(r.Rows) == 0 || !slices.Equal(r.Rows[len(r.Rows)-1].Setting, record[:n]) {
			r.Rows = append(r.Rows, Row{Setting: record[:n]})
		}
		row := &r.Rows[len(r.Rows)-1]
		if last := len(row.Figures) - 1; last >= 0 && f.Name == row.Figures[last].Name+lowerBoundSuffix {
			row.Figures[last].IsLowerBound = true
			continue
		}
		row.Figures = append(row.Figures, f)
	}
	return r, nil
}

// FindFigure returns a figure of a setting, or the zero value.
func (r Results) FindFigure(figure string, setting ...string) Figure {
	for _, row := range r.Rows {
		for _, f := range row.Figures {
			if f.Name == figure && slices.Equal(row.Setting, setting) {
				return f
			}
		}
	}
	return Figure{}
}

// Text formats the median with its interval.
func (i Interval) Text() string {
	switch {
	case i.Runs == 0:
		return "-"
	case i.Low == i.High:
		return Number(i.Median)
	}
	return fmt.Sprintf("%s [%s, %s]", Number(i.Median), Number(i.Low), Number(i.High))
}

// Number formats a value with three significant digits, or from 100 on as an integer with commas.
func Number(value float64) string {
	size := math.Abs(value)
	switch {
	case size == 0:
		return "0"
	case size < 100:
		text := strconv.FormatFloat(value, 'f', max(0, 2-int(math.Floor(math.Log10(size)))), 64)
		if strings.Contains(text, ".") {
			text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
		}
		return text
	}
	digits := strconv.FormatFloat(size, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	if value < 0 {
		return "-" + digits
	}
	return digits
}
