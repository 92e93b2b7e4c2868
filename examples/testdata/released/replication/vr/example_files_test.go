package vr_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// pageBytes is the size of a page of a book. Real files should have megabytes, since each costs an fsync.
const pageBytes = 8

// book is a text that only grows. Each full page is a file, which never changes. The head lists the IDs of the pages,
// and ends with the incomplete page.
type book struct {
	text  []byte
	pages []replication.FileID
}

func (b *book) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	b.add(bytes.Join(operations, nil))
	return make([][]byte, len(operations))
}

func (b *book) add(text []byte) {
	for b.text = append(b.text, text...); len(b.pages) < len(b.text)/pageBytes; {
		b.pages = append(b.pages, sha256.Sum256(b.page(len(b.pages))))
	}
}

func (b *book) page(i int) []byte { return b.text[i*pageBytes:][:pageBytes] }

// Snapshot shares the slices, which are only appended to.
func (b *book) Snapshot() (replication.Snapshot, error) { return &book{b.text, b.pages}, nil }

func (b *book) Release() {}

// WriteFiles implements replication.FileSnapshot.
func (b *book) WriteFiles(head io.Writer, files replication.FileWriter) error {
	var list []byte
	for i, id := range b.pages {
		if list = append(list, id[:]...); files.Keep(id) {
			continue
		}
		if _, err := files.Create(func(w io.Writer) error { _, err := w.Write(b.page(i)); return err }); err != nil {
			return err
		}
	}
	_, err := head.Write(append(list, b.text[len(b.pages)*pageBytes:]...))
	return err
}

// RestoreFiles implements replication.FileRestorer.
func (b *book) RestoreFiles(head io.Reader, files replication.FileReader) error {
	list, err := io.ReadAll(head)
	if err != nil {
		return err
	}
	*b = book{}
	for part := range slices.Chunk(list, sha256.Size) {
		if len(part) == sha256.Size { // an ID; the incomplete page is shorter
			file, err := files.Open(replication.FileID(part))
			if err != nil {
				return err
			}
			part, err = io.ReadAll(file)
			if err = errors.Join(err, file.Close()); err != nil {
				return err
			}
		}
		b.add(part)
	}
	return nil
}

// WriteTo and Restore serve storages without files, and checkpoints from before the state machine had them.
func (b *book) WriteTo(w io.Writer) (int64, error) { return bytes.NewReader(b.text).WriteTo(w) }

func (b *book) Restore(r io.Reader) error {
	text, err := io.ReadAll(r)
	*b = book{}
	b.add(text)
	return err
}

// A state machine whose checkpoints consist of files. Each checkpoint writes only the new pages, even after a restart.
func ExampleFileStorage() {
	disk := storage.NewMemory()
	for _, text := range []string{"Written once and ", "kept for later"} {
		machine := &book{}
		replica, err := vr.Open(vr.Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: disk, StateMachine: machine})
		if err != nil {
			panic(err)
		}
		event := <-replica.Events()
		for !event.Leading {
			event = <-replica.Events()
		}
		ctx := context.Background()
		if err := errors.Join(replication.Propose(ctx, replica, event.View, []byte(text)).Err, replica.Checkpoint(ctx), replica.Close()); err != nil {
			panic(err)
		}
		counts := replica.Measure().Values
		fmt.Printf("%q: %d files created, %d kept\n", machine.text, counts["checkpoint_files_created"], counts["checkpoint_files_kept"])
	}
	// Output:
	// "Written once and ": 2 files created, 0 kept
	// "Written once and kept for later": 1 files created, 2 kept
}
