package shell

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
)

const (
	defaultHistoryFile = "~/.viewline_history"
	historyLinesMax    = 1000
	// historyTrimBytes is the size above which the file is rewritten with only the last lines.
	historyTrimBytes = 1 << 20
	// historyFileBytesMax exceeds historyLinesMax lines of the maximum length.
	historyFileBytesMax = 32 << 20
)

// history is the term.History of a console. Lines are appended to a file, which concurrent shells may share.
type history struct {
	lines    []string // oldest first
	file     string   // "" if lines are not saved
	optional bool     // it is the default file
	warnings io.Writer
}

// openHistory loads a history file. After an error it warns, and keeps the history only in memory.
func openHistory(file string, warnings io.Writer) *history {
	h := &history{file: file, optional: file == defaultHistoryFile, warnings: warnings}
	if file != "" {
		h.check(h.load())
	}
	return h
}

// check stops saving after an error. It does not warn if the default file cannot be created, because containers and
// service accounts usually have no writable home directory.
func (h *history) check(err error) {
	if err == nil {
		return
	}
	if _, missing := os.Lstat(h.file); missing == nil || !h.optional {
		fmt.Fprintf(h.warnings, "warning: the history is not saved: %v\n", err)
	}
	h.file = ""
}

func (h *history) load() error {
	if name, found := strings.CutPrefix(h.file, "~/"); found {
		home, err := os.UserHomeDir()
		if err != nil {
			return err
		}
		h.file = filepath.Join(home, name)
	}
	info, err := os.Stat(h.file)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && !info.Mode().IsRegular():
		return nil
	case err != nil:
		return err
	case info.Size() > historyFileBytesMax:
		return fmt.Errorf("%s is too large for a history file", h.file)
	}
	data, err := os.ReadFile(h.file)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(data)) {
		h.remember(strings.TrimRight(line, "\r\n"))
	}
	if len(data) <= historyTrimBytes {
		return nil
	}
	return os.WriteFile(h.file, []byte(strings.Join(h.lines, "\n")+"\n"), 0o600)
}

// remember adds a line unless it is empty, repeats the last one, starts with a space, or is unsafe to display.
func (h *history) remember(line string) bool {
	unsafe := func(r rune) bool { return r != '\t' && unicode.IsControl(r) }
	if line == "" || line[0] == ' ' || h.Len() > 0 && line == h.At(0) || strings.ContainsFunc(line, unsafe) {
		return false
	}
	h.lines = append(h.lines, line)
	h.lines = h.lines[max(0, len(h.lines)-historyLinesMax):]
	return true
}

// record adds a line and saves it.
func (h *history) record(line string) {
	if !h.remember(line) || h.file == "" {
		return
	}
	file, err := os.OpenFile(h.file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteString(line + "\n")
		err = errors.Join(err, file.Close())
	}
	h.check(err)
}

// Add does nothing: the editor would also add truncated lines, so the console calls record instead.
func (*history) Add(string) {}

// Len returns the number of lines.
func (h *history) Len() int { return len(h.lines) }

// At returns a line; 0 is the newest.
func (h *history) At(index int) string { return h.lines[len(h.lines)-1-index] }
