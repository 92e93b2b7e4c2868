package pebblerows

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

const indexFormat = 1

// index is the file of a checkpoint that describes a store. The keys of its maps are Pebble's file names.
type index struct {
	Format   int                   `json:"format"`
	Rows     int64                 `json:"rows"`
	RowBytes int64                 `json:"row_bytes"`
	Metadata map[string][]byte     `json:"metadata"`
	Tables   map[string]savedTable `json:"tables"`
}

type savedTable struct {
	SHA256 []byte `json:"sha256"`
	Bytes  int64  `json:"bytes"`
}

func readAll(file io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(file)
	return data, errors.Join(err, file.Close())
}

func readIndex(id replication.FileID, files replication.FileReader) (*index, error) {
	data, err := readAll(files.Open(id))
	if err != nil {
		return nil, err
	}
	var saved index
	if err := json.Unmarshal(data, &saved); err != nil {
		return nil, err
	}
	if saved.Format != indexFormat {
		return nil, fmt.Errorf("it has format %d, and this release reads format %d", saved.Format, indexFormat)
	}
	for name, t := range saved.Tables {
		if len(t.SHA256) != sha256.Size {
			return nil, fmt.Errorf("table %q has an invalid checksum", name)
		}
	}
	return &saved, nil
}

// extract fills the store's file system from a checkpoint.
func (s *store) extract(saved *index, files replication.FileReader) error {
	if err := s.fs.MkdirAll(databaseDirectory, 0o700); err != nil {
		return err
	}
	for name, content := range saved.Metadata {
		if err := s.fs.writeFile(path.Join(databaseDirectory, name), content); err != nil {
			return err
		}
	}
	for name, listed := range saved.Tables {
		t := s.fs.newTable()
		t.id, t.size = replication.FileID(listed.SHA256), listed.Bytes
		t.saved.Store(true)
		t.complete.Store(true)
		if err := filelink.Extract(files, t.id, t.path); err != nil {
			return err
		}
		if err := s.fs.addName(path.Join(databaseDirectory, name), t); err != nil {
			return err
		}
		s.diskBytes.Add(t.size)
	}
	s.rows.Store(saved.Rows)
	s.rowBytes.Store(saved.RowBytes)
	return nil
}

// Save implements rowfiles.Store.
func (s *store) Save(files replication.FileWriter) (replication.FileID, error) {
	// The names in savedDirectory keep the tables on disk while compactions continue.
	defer func() { _ = s.fs.RemoveAll(savedDirectory) }() // it cannot fail in memory
	pinned := s.fs.pinnedBytes.Load()
	if err := s.use(func() error { return s.db.Checkpoint(savedDirectory) }); err != nil {
		return replication.FileID{}, err
	}
	saved, err := s.linkTables(files)
	if errors.Is(err, filelink.ErrDamaged) {
		s.fail(err)
	}
	if err := cmp.Or(s.err(), err); err != nil {
		return replication.FileID{}, err
	}
	id, err := saved.write(files)
	if err == nil {
		s.fs.pinnedBytes.Add(-pinned)
		s.signalChange()
	}
	return id, err
}

// linkTables adds the tables in savedDirectory to a checkpoint, and returns their index.
func (s *store) linkTables(files replication.FileWriter) (*index, error) {
	saved := &index{
		Format: indexFormat, Rows: s.rows.Load(), RowBytes: s.rowBytes.Load(),
		Metadata: map[string][]byte{}, Tables: map[string]savedTable{},
	}
	names, err := s.fs.List(savedDirectory)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if t := s.fs.lookup(path.Join(savedDirectory, name)); t != nil {
			t.saved.Store(true)
			saved.Tables[name], err = savedTable{SHA256: t.id[:], Bytes: t.size}, filelink.Add(files, t.id, t.path)
		} else if strings.HasPrefix(name, "MANIFEST-") || strings.HasPrefix(name, "marker.") {
			saved.Metadata[name], err = s.savedMetadata(name)
		}
		if err != nil {
			return nil, err
		}
	}
	return saved, nil
}

// savedMetadata returns a file of savedDirectory. Pebble copies only as much of the MANIFEST as it has written since
// Open. Without a WAL, that is nothing until the tables first change, and until then the opened file is still current.
func (s *store) savedMetadata(name string) ([]byte, error) {
	content, err := readAll(s.fs.Open(path.Join(savedDirectory, name)))
	if opened, ok := s.opened[name]; ok && len(content) == 0 {
		content = opened
	}
	return content, err
}

func (i *index) write(files replication.FileWriter) (replication.FileID, error) {
	data, err := json.Marshal(i)
	if err != nil {
		return replication.FileID{}, err
	}
	if id := sha256.Sum256(data); files.Keep(id) {
		return id, nil
	}
	return files.Create(func(out io.Writer) error {
		_, err := out.Write(data)
		return err
	})
}
