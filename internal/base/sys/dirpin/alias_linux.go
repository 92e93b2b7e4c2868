package dirpin

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	openFlags = unix.O_PATH | unix.O_DIRECTORY
	// An alias consists of aliasPrefix, and aliasParts further names.
	aliasPrefix = "/proc/self/fd/"
	aliasParts  = 1
)

// aliasOf returns a path that follows an open directory. The caller checks that it works.
func aliasOf(handle *os.File) string { return aliasPrefix + strconv.Itoa(int(handle.Fd())) }

// locate returns the ordinary path for an alias, and any other pinned path unchanged. It does not access the disk.
func locate(path string) string {
	if aliasIn(path) == path {
		if target, err := os.Readlink(path); err == nil {
			return strings.TrimSuffix(target, " (deleted)")
		}
	}
	return path
}

func redirect(handle, to *os.File) error {
	return os.NewSyscallError("dup3", unix.Dup3(int(to.Fd()), int(handle.Fd()), unix.O_CLOEXEC))
}
