package wal

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// countingFiles is the real file system, which sums the entries of all synced writes to the files that it creates.
type countingFiles struct {
	OS
	entries atomic.Int64
}

type countingFile struct {
	File
	entries *atomic.Int64
}

func (c *countingFiles) Create(path string) (File, error) {
	file, err := c.OS.Create(path)
	return countingFile{file, &c.entries}, err
}

func (c countingFile) WriteAndSync(data []byte, offset int64, entries int) error {
	c.entries.Add(int64(entries))
	return writeDurably(c.File, data, offset, entries)
}

// A file that saw only single entries would stop using io_uring.
func TestFilesLearnTheSizeOfBatches(t *testing.T) {
	for name, journal := range map[string]*Journal{"segment": nil, "journal": new(Journal)} {
		t.Run(name, func(t *testing.T) {
			files, l := new(countingFiles), &archivingLog{t: t}
			tuning := Tuning{Files: files, JournalBytes: 16 * SectorBytes}
			options := Options{Directory: t.TempDir(), Syncs: new(atomic.Uint64), Journal: journal, Tuning: tuning}
			var err error
			l.Log, err = Open(l, Metadata{List: EmptyList()}, options)
			require.NoError(t, err)
			_, err = l.Load(func([]Entry) {})
			require.NoError(t, err)
			l.change(Change{AfterLoad: true, NeedsRecord: true})

			l.change(Change{Entries: []Entry{{Op: 1, Hash: 1}, {Op: 2, Hash: 2}}})
			l.change(Change{Entries: []Entry{{Op: 3, Hash: 3}, {Op: 4, Hash: 4}, {Op: 5, Hash: 5}}})
			require.Equal(t, journal != nil, l.journal.link != nil)
			require.NoError(t, l.Close(true))
			require.EqualValues(t, 5, files.entries.Load())
		})
	}
}
