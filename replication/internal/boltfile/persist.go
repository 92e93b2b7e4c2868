package boltfile

import (
	"errors"
	"io"
	"os"
)

// syncedFile is the part of an os.File that persister uses.
type syncedFile interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// Persist makes the last transaction of a database durable. The caller has the database open, and no transaction may be
// in progress.
//
// After a failed fsync, Linux keeps the meta page in its cache, marked clean, and never writes it. bbolt would build on
// that transaction, and overwrite pages of the previous one, which is the last on the disk. The other pages of a
// transaction are durable before its meta page is written.
func Persist(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	status, err := file.Stat()
	if err == nil {
		err = (&persister{file: file}).persist(status.Size())
	}
	return errors.Join(err, file.Close())
}

// persister writes the newest meta page of a file again.
type persister struct {
	file syncedFile
}

func (p *persister) persist(size int64) error {
	c := checker{file: p.file, bytes: size}
	if err := c.readMetas(); err != nil {
		return err
	}
	page, offset := make([]byte, c.meta.pageBytes), int64(c.meta.transaction%2)*c.meta.pageBytes
	_, err := p.file.ReadAt(page, offset)
	if err == nil { // rule: RewriteMeta
		_, err = p.file.WriteAt(page, offset)
	}
	if err != nil {
		return err
	}
	return p.file.Sync()
}
