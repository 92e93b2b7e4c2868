package dirpin

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Abs makes a path independent of the working directory. It is for files that must follow their path, such as
// certificates, so it keeps the path's own symbolic links. It returns "" unchanged, and also a relative path if the
// process cannot reach its working directory from the root.
func Abs(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	if runtime.GOOS == "windows" { // each drive has a working directory
		if absolute, err := filepath.Abs(path); err == nil {
			return absolute
		}
	}
	working, err := os.Getwd()
	if err == nil {
		working, err = filepath.EvalSymlinks(working) // a link in $PWD would change the meaning of ".."
	}
	if err != nil {
		return path
	}
	return filepath.Join(working, path)
}

// Join is filepath.Join for a directory that may be below a pinned path, and a relative path that may leave that.
func Join(directory, relative string) string {
	joined := filepath.Join(directory, relative)
	if root := aliasIn(directory); root != aliasIn(joined) {
		return filepath.Join(locate(root), strings.TrimPrefix(directory, root), relative)
	}
	return joined
}

// aliasIn returns the result of aliasOf with which a path begins, or "".
func aliasIn(path string) string {
	rest, found := strings.CutPrefix(path, aliasPrefix)
	parts := strings.Split(rest, "/")
	if !found || len(parts) < aliasParts {
		return ""
	}
	return aliasPrefix + strings.Join(parts[:aliasParts], "/")
}
