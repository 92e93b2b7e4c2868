package boltfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// CheckFile runs Check under a shared lock, so that no other process writes to the file. broken describes any damage.
// err means that the file could not be checked, and is bbolt's errors.ErrTimeout if another process held the lock for
// the whole timeout. The check runs even if bbolt cannot open the file, because it describes the damage better.
func CheckFile(path string, timeout time.Duration) (broken, err error) {
	// bbolt reads the meta pages through its mapping, where a failed read would end the process.
	if _, err := lastTransaction(path); fsutil.IsIOError(err) {
		return nil, err
	}
	var locked *os.File
	options := &bbolt.Options{Timeout: max(timeout, 1), ReadOnly: true, NoStatistics: true} // 0: no timeout
	options.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		locked, err = os.OpenFile(name, flag, mode)
		return locked, err
	}
	holder, err := bbolt.Open(path, 0o600, options)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, err
	}
	broken, unread := walkFile(path)
	if broken != nil || unread != nil {
		err = unread
	}
	if holder != nil { // bbolt does not unlock a read-only file, and the caller is about to lock it
		err = errors.Join(err, fsutil.PrepareClose(locked), holder.Close())
	}
	return broken, err
}

func walkFile(path string) (broken, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	status, err := file.Stat()
	if err == nil {
		broken, err = findDamage(file, status.Size())
	}
	return broken, errors.Join(err, file.Close())
}

// findDamage is Check, but separates a failed read from damage.
func findDamage(file io.ReaderAt, size int64) (broken, err error) {
	if _, err = Check(file, size); fsutil.IsIOError(err) {
		return nil, err
	}
	return err, nil
}

// memoryFault is the runtime.Error of debug.SetPanicOnFault.
type memoryFault interface{ Addr() uintptr }

// FailedRead returns an I/O error if a recovered panic is a memory fault, and otherwise nil. bbolt maps its file, so
// that is how it meets a failed read. A truncated file has the same effect, which IsBroken tells apart.
func FailedRead(cause any) error {
	if _, fault := cause.(memoryFault); !fault {
		return nil
	}
	return fsutil.AsIOError(fmt.Errorf("cannot read the mapped database: %v", cause))
}

// IsBroken reports whether Check finds damage in a database that the caller has open.
func IsBroken(path string) bool {
	broken, _ := walkFile(path)
	return broken != nil
}
