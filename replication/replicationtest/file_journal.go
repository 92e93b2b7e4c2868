package replicationtest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
)

// pageBytes is the size of the files into which a fileJournal splits its snapshot.
const pageBytes = 64

var errWriteFiles = errors.New("replicationtest: injected failure of WriteFiles")

// fileJournal is a journal whose checkpoints consist of files. A journal's snapshot only grows, so each full page of it
// is a file that never changes. One more file, the tail, has the rest and changes with each checkpoint. The head lists
// the IDs.
type fileJournal struct {
	*testjournal.Journal
	tailPadding int // extra bytes in the tail

	mu       sync.Mutex          // guards the fields below
	probe    *replication.FileID // a file that the next checkpoint tries to keep
	failing  bool
	last     fileReport
	restored []int // the number of operations after each RestoreFiles
}

// fileReport describes one call of WriteFiles.
type fileReport struct {
	created, kept int // pages
	bytes         int // of the head and the created files
	tail          replication.FileID
	probeKept     bool
}

// with calls f with the fields locked.
func (j *fileJournal) with(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
}

// report returns the report of the last checkpoint.
func (j *fileJournal) report() (last fileReport) {
	j.with(func() { last = j.last })
	return last
}

// restores returns the number of operations after each RestoreFiles.
func (j *fileJournal) restores() (sizes []int) {
	j.with(func() { sizes = slices.Clone(j.restored) })
	return sizes
}

type fileSnapshot struct {
	testjournal.Snapshot
	journal *fileJournal
}

// Snapshot returns a replication.FileSnapshot.
func (j *fileJournal) Snapshot() (replication.Snapshot, error) {
	snapshot, err := j.Journal.Snapshot()
	if err != nil {
		return nil, err
	}
	return fileSnapshot{snapshot.(testjournal.Snapshot), j}, nil
}

// WriteFiles keeps every page that the storage has.
func (s fileSnapshot) WriteFiles(head io.Writer, files replication.FileWriter) error {
	var report fileReport
	var ids []byte
	create := func(content []byte) (replication.FileID, error) {
		report.bytes += len(content)
		return files.Create(func(file io.Writer) error {
			_, err := file.Write(content)
			return err
		})
	}
	data := []byte(s.Snapshot)
	for ; len(data) >= pageBytes; data = data[pageBytes:] {
		id := replication.FileID(sha256.Sum256(data[:pageBytes]))
		ids = append(ids, id[:]...)
		if files.Keep(id) {
			report.kept++
			continue
		}
		if created, err := create(data[:pageBytes]); err != nil {
			return err
		} else if created != id {
			return errors.New("replicationtest: the ID of a file is not the SHA-256 of its content")
		}
		report.created++
	}
	var err error
	unique := sha256.Sum256(s.Snapshot)
	if report.tail, err = create(slices.Concat(unique[:], make([]byte, s.journal.tailPadding), data)); err != nil {
		return err
	}
	ids = append(ids, report.tail[:]...)
	report.bytes += len(ids)
	if _, err = head.Write(ids); err != nil {
		return err
	}
	j := s.journal
	j.with(func() {
		report.probeKept = j.probe != nil && files.Keep(*j.probe)
		j.last, j.probe = report, nil
		if j.failing {
			err = errWriteFiles
		}
	})
	return err
}

// RestoreFiles replaces the operations.
func (j *fileJournal) RestoreFiles(head io.Reader, files replication.FileReader) error {
	ids, err := io.ReadAll(head)
	if err != nil {
		return err
	}
	var data []byte
	for ; len(ids) >= sha256.Size; ids = ids[sha256.Size:] {
		file, err := files.Open(replication.FileID(ids))
		if err != nil {
			return err
		}
		content, err := io.ReadAll(file)
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
		if len(ids) == sha256.Size {
			content = content[sha256.Size+j.tailPadding:]
		}
		data = append(data, content...)
	}
	if err := j.Restore(bytes.NewReader(data)); err != nil {
		return err
	}
	applied, _ := j.State()
	j.with(func() { j.restored = append(j.restored, int(applied)) })
	return nil
}
