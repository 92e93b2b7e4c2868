package dirpin

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	openFlags   = unix.O_RDONLY | unix.O_DIRECTORY
	aliasPrefix = "/.vol/"
	aliasParts  = 2
)

func aliasOf(handle *os.File) string {
	var status unix.Stat_t
	if unix.Fstat(int(handle.Fd()), &status) != nil {
		return ""
	}
	return fmt.Sprintf("%s%d/%d", aliasPrefix, status.Dev, status.Ino)
}

func locate(path string) string {
	directory, err := os.Open(path)
	if err != nil {
		return path
	}
	defer func() { _ = directory.Close() }() // it was only opened
	target := new([unix.PathMax]byte)
	var pinner runtime.Pinner // the call takes the address as a number
	pinner.Pin(target)
	defer pinner.Unpin()
	if _, err := unix.FcntlInt(directory.Fd(), unix.F_GETPATH, int(uintptr(unsafe.Pointer(target)))); err != nil {
		return path
	}
	return unix.ByteSliceToString(target[:])
}

func redirect(_, _ *os.File) error { return errors.ErrUnsupported }
