package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// contradictionFile marks the directory of a replica that contradicts its group. Its first line is the cause, and the
// rest describes it.
const contradictionFile = "CONTRADICTION"

// HasContradiction reports whether a directory has, or may have, the mark of MarkContradiction.
func HasContradiction(data string) bool { return Exists(data, contradictionFile) }

// MarkContradiction durably records that a replica contradicts its group.
func MarkContradiction(data, cause, description string) error {
	return WriteFile(filepath.Join(data, contradictionFile), []byte(cause+"\n"+description+"\n"))
}

// ReadContradiction returns what MarkContradiction has recorded. Without a mark, the error is an fs.ErrNotExist.
func ReadContradiction(data string) (cause, description string, err error) {
	text, err := os.ReadFile(filepath.Join(data, contradictionFile))
	cause, description, _ = strings.Cut(strings.ToValidUTF8(string(text), ""), "\n")
	return cause, strings.TrimSpace(description), err
}

// UnmarkContradiction durably removes the mark, if there is one.
func UnmarkContradiction(data string) error {
	if err := os.Remove(filepath.Join(data, contradictionFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsutil.SyncDir(data)
}
