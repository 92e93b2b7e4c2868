package boltfile

import (
	"errors"
	"os"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// CheckFile runs Check under a shared lock, so that no other process writes to the file. broken describes any damage.
// err means that the file could not be checked, and is bbolt's errors.ErrTimeout if another process held the lock for
// the whole timeout. The check runs even if bbolt cannot open the file, because it describes the damage better.
func CheckFile(path string, timeout time.Duration) (broken, err error) {
	holder, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: max(timeout, 1), ReadOnly: true, NoStatistics: true}) // 0: no timeout
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, err
	}
	broken, unread := walkFile(path)
	if broken != nil || unread != nil {
		err = unread
	}
	if holder != nil {
		err = errors.Join(err, holder.Close())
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
		_, broken = Check(file, status.Size())
	}
	return broken, errors.Join(err, file.Close())
}
