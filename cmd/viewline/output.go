package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/viewline/viewline/internal/testkit/tree"
)

func (a *App) WriteJSON(value any) error {
	encoder := json.NewEncoder(a.Out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(value)
}

// WriteTable prints rows below a header, in columns.
func (a *App) WriteTable(header []string, rows [][]any) error {
	writer := table.NewWriter()
	style := table.StyleDefault
	style.Options = table.OptionsNoBordersAndSeparators
	style.Box.PaddingLeft, style.Box.PaddingRight = "", "  "
	writer.SetStyle(style)
	writer.SuppressTrailingSpaces()
	head := make(table.Row, len(header))
	for i, name := range header {
		head[i] = strings.ToUpper(name)
	}
	writer.AppendHeader(head)
	writer.SetColumnConfigs(alignNumbers(rows, len(header)))
	for _, row := range rows {
		writer.AppendRow(row)
	}
	_, err := fmt.Fprintln(a.Out, writer.Render())
	return err
}

// alignNumbers aligns columns of numbers to the right, also where "-" says that there is none.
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

// Progress shows the progress of a long command on one line that is overwritten, if the output is a terminal.
type Progress struct{ to io.Writer }

func (a *App) Progress() Progress {
	if !IsTerminal(a.Err) {
		return Progress{}
	}
	return Progress{a.Err}
}

// PromptStdin tells a user at a terminal that the command is reading standard input.
func (a *App) PromptStdin(what string) {
	if IsTerminal(a.In) {
		fmt.Fprintf(a.Err, "reading %s from here; end it with Ctrl-D\n", what)
	}
}

// barWidth is the width of a full bar in characters.
const barWidth = 30

// ShowTree shows the progress of a load or a verification.
func (p Progress) ShowTree(done tree.Report, total int) {
	// The directory may change meanwhile.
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

func (p Progress) Show(format string, arguments ...any) {
	if p.to != nil {
		fmt.Fprintf(p.to, "\r\x1b[K"+format, arguments...)
	}
}

func (p Progress) Clear() {
	if p.to != nil {
		fmt.Fprint(p.to, "\r\x1b[K")
	}
}
