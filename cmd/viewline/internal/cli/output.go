package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/viewline/viewline/internal/admin/backup/listing"
)

// WriteJSON prints a value as indented JSON.
func (a *App) WriteJSON(value any) error {
	encoder := json.NewEncoder(a.Out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(value)
}

// ColumnGap separates the columns of a table.
const ColumnGap = "  "

// WriteTable prints rows in aligned columns under an upper-case header.
func (a *App) WriteTable(header []string, rows [][]any) error {
	writer := table.NewWriter()
	style := table.StyleDefault
	style.Options = table.OptionsNoBordersAndSeparators
	style.Box.PaddingLeft, style.Box.PaddingRight = "", ColumnGap
	writer.SetStyle(style)
	writer.SuppressTrailingSpaces()
	head := make(table.Row, len(header))
	for i, name := range header {
		head[i] = strings.ToUpper(name)
	}
	writer.AppendHeader(head)
	writer.SetColumnConfigs(alignNumbers(rows, len(header)))
	var long longCells
	for _, row := range rows {
		writer.AppendRow(long.extract(row))
	}
	_, err := fmt.Fprintln(a.Out, long.restore(writer.Render()))
	return err
}

// longCells holds the cells that overflow their columns. Padding every row to the width of a large value would take
// gigabytes, so the table is laid out with a marker in the place of each.
type longCells []string

const (
	alignedBytesMax = 1024
	longCellMarker  = "\uFFFC"
)

func isLongCell(cell string) bool {
	return len(cell) > alignedBytesMax || strings.Contains(cell, longCellMarker)
}

// CellWidth returns the width with which WriteTable aligns a cell of printable text.
func CellWidth(cell string) int {
	switch {
	case isLongCell(cell):
		return 1 // that of the marker
	case utf8.RuneCountInString(cell) == len(cell):
		return len(cell)
	default:
		return text.StringWidthWithoutEscSequences(cell)
	}
}

func (l *longCells) extract(row []any) []any {
	row = slices.Clone(row)
	for i := range row {
		if cell, _ := row[i].(string); isLongCell(cell) {
			*l, row[i] = append(*l, cell), longCellMarker
		}
	}
	return row
}

func (l *longCells) restore(rendered string) string {
	var whole strings.Builder
	for _, cell := range *l {
		before, after, _ := strings.Cut(rendered, longCellMarker)
		whole.WriteString(before)
		whole.WriteString(cell)
		rendered = after
	}
	whole.WriteString(rendered)
	return whole.String()
}

// alignNumbers right-aligns the columns that contain only numbers and "-" placeholders.
func alignNumbers(rows [][]any, columns int) (configs []table.ColumnConfig) {
	for i := range columns {
		some, only := false, true
		for _, row := range rows {
			if i >= len(row) {
				continue
			}
			cell, isText := row[i].(string)
			some, only = some || !isText, only && (!isText || cell == "-")
		}
		if some && only {
			configs = append(configs, table.ColumnConfig{Number: i + 1, Align: text.AlignRight, AlignHeader: text.AlignRight})
		}
	}
	return configs
}

// Progress is a status line on standard error that each update overwrites. The zero value prints nothing.
type Progress struct{ to io.Writer }

// Progress returns the status line. It prints nothing unless standard error is a terminal.
func (a *App) Progress() Progress {
	if !IsTerminal(a.Err) {
		return Progress{}
	}
	return Progress{a.Err}
}

// PromptStdin tells a user at a terminal that the command is reading standard input.
func (a *App) PromptStdin(what string) {
	if IsTerminal(a.In) {
		fmt.Fprintf(a.Err, "reading %s from standard input; end with Ctrl-D\n", what)
	}
}

// barWidth is the width of a full bar in characters.
const barWidth = 30

// DefaultTree is the metadata tree of a command that needs one and has no --tree.
const DefaultTree = "default"

// ShowTree shows a progress bar for loading or verifying a directory tree with total entries.
func (p Progress) ShowTree(done listing.Report, total int) {
	// The directory may have grown since it was counted.
	share := min(1, float64(done.Entries())/float64(max(1, total)))
	full := int(share * barWidth)
	p.Show("[%s%s] %3.0f %%  %d directories, %d files", strings.Repeat("=", full), strings.Repeat(" ", barWidth-full), 100*share, done.Directories, done.Files)
}

// FormatBytes formats a number of bytes with a suitable unit.
func FormatBytes(bytes int64) string {
	switch {
	case bytes < 1000:
		return fmt.Sprintf("%d bytes", bytes)
	case bytes < 1_000_000:
		return fmt.Sprintf("%.1f kB", float64(bytes)/1e3)
	case bytes < 1_000_000_000:
		return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
	default:
		return fmt.Sprintf("%.1f GB", float64(bytes)/1e9)
	}
}

// Show replaces the status line.
func (p Progress) Show(format string, arguments ...any) {
	if p.to != nil {
		fmt.Fprintf(p.to, "\r\x1b[K"+format, arguments...)
	}
}

// Clear erases the status line. Call it before other output.
func (p Progress) Clear() {
	if p.to != nil {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
}

// OrDash returns text, or "-" for an empty table cell.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// noticeDelay is how long a command waits before it shows a notice.
const noticeDelay = 2 * time.Second

// Notice tells a user at a terminal what a slow command is waiting for.
type Notice struct {
	to    Progress
	mu    sync.Mutex
	timer *time.Timer
	shown bool
}

// Start shows a text after noticeDelay, until Stop is called. It replaces any earlier text.
func (n *Notice) Start(what string) {
	n.Stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(noticeDelay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.timer == timer {
			n.to.Show("%s; press Ctrl-C to cancel", what)
			n.shown = true
		}
	})
	n.timer = timer
}

// Stop cancels or erases the notice.
func (n *Notice) Stop() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.timer != nil {
		n.timer.Stop()
		n.timer = nil
	}
	if n.shown {
		n.to.Clear()
		n.shown = false
	}
}

// outputWriter wraps standard output. It erases the notice before each write, and records the first error, because
// cobra ignores write errors when it prints help.
type outputWriter struct {
	io.Writer
	notice  *Notice
	err     error
	onError func() // called after an error; may be nil
}

func (o *outputWriter) Write(text []byte) (int, error) {
	o.notice.Stop()
	n, err := o.Writer.Write(text)
	if o.err == nil {
		o.err = err
	}
	if err != nil && o.onError != nil {
		o.onError()
	}
	return n, err
}

// IsTerminal reports whether a stream is connected to a terminal.
func IsTerminal(stream any) bool {
	file, ok := fileOf(stream)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
