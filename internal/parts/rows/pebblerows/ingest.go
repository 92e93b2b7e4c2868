package pebblerows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/rows"
)

const (
	// Adjacent deletes of rangeDeleteMin rows or blocks become a range delete, which a scan skips in one step.
	rangeDeleteMin = 32
	// compactionPollInterval is how often a waiting Ingest looks at level 0.
	compactionPollInterval = 20 * time.Millisecond
)

var errOrder = errors.New("rows: the keys of a batch do not ascend")

// Ingest implements rows.Store.
func (s *store) Ingest(batch rows.Batch) error {
	if err := cmp.Or(s.awaitCompactions(), s.fs.MkdirAll(batchDirectory, 0o700)); err != nil {
		return err
	}
	tables, err := s.listTables()
	if err != nil {
		return err
	}
	w := &batchWriter{store: s, tables: tables}
	defer w.discard()
	if err := cmp.Or(batch(w.add), w.err); err != nil {
		return err
	}
	if err := w.finishTable(); err != nil || len(w.names) == 0 {
		return cmp.Or(err, s.err())
	}
	s.sizing.Lock()
	defer s.sizing.Unlock()
	err = s.cache.change(w.hashes, func() error {
		return s.use(func() error { return s.db.Ingest(s.ctx, w.names) })
	})
	if err != nil {
		return err
	}
	s.batches.Add(1)
	s.diskBytes.Add(w.diskBytes)
	s.rows.Store(max(s.rows.Load()+w.rows, 0))
	s.rowBytes.Store(max(s.rowBytes.Load()+w.rowBytes, 0))
	s.signalChange()
	return nil
}

// ingestMarker ingests a table that covers a span, and changes nothing: it deletes range keys, which no store has.
func (s *store) ingestMarker(keys span) error {
	defer func() { _ = s.fs.Remove(markerName) }() // unless the database has taken it
	table, err := s.createTable(markerName)
	if err != nil {
		return err
	}
	if err := cmp.Or(table.RangeKeyDelete([]byte(keys.from), []byte(keys.to)), table.Close()); err != nil {
		return err
	}
	return s.use(func() error { return s.db.Ingest(s.ctx, []string{markerName}) })
}

func (s *store) createTable(name string) (table *sstable.Writer, err error) {
	err = s.whileOpen(func() error {
		file, err := s.fs.Create(name, batchCategory)
		if err != nil {
			return err
		}
		file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: syncBytes})
		options := s.options.MakeWriterOptions(0, s.db.TableFormat())
		table = sstable.NewWriter(objstorageprovider.NewFileWritable(file), options)
		return nil
	})
	return table, err
}

// awaitCompactions waits while level 0 is deep, because Pebble never stalls an ingestion. It does not wait for
// compactions that lack space: the batch may have the deletes that free some. Nor does it wait unless one is
// running, because Pebble starts them by the overlap of tables, which can be small in many sublevels.
func (s *store) awaitCompactions() error {
	for {
		var behind bool
		err := s.use(func() error {
			metrics := s.db.Metrics()
			behind = metrics.Levels[0].Sublevels > sublevelsMax && metrics.Compact.NumInProgress > 0
			return nil
		})
		if err != nil || !behind || s.fs.starved.Load() {
			return err
		}
		env.Pause(s.ctx, compactionPollInterval)
	}
}

// batchWriter writes a batch as tables that do not overlap.
type batchWriter struct {
	store  *store
	tables levels   // before the batch
	err    error    // the first one
	key    []byte   // the last one
	hashes []uint64 // of the changed keys, up to changedKeysMax
	// The changes of the store's sizes. An overwritten row counts as a new one.
	diskBytes, rows, rowBytes int64

	names []string
	table *sstable.Writer // the last of names, or nil if that is complete
	// The table ends before the key end, or when weight, the size of its entries, reaches that of a table.
	end    string
	weight int64

	// stored is nil until the first delete. It is at the first stored key after the last delete.
	stored *pebble.Iterator
	// run has adjacent deletes that are not written yet. Of a long run, it has the first keys and the last.
	run      []deletedRow
	runBytes int64
}

type deletedRow struct {
	key  string
	size int64 // of the key and the value
}

func (w *batchWriter) add(key string, value []byte) error {
	if w.err == nil {
		w.err = w.write(key, value)
	}
	return w.err
}

func (w *batchWriter) write(key string, value []byte) error {
	if key <= string(w.key) {
		return errOrder
	}
	if tableBytes := w.store.engine.options.tableBytes; w.weight >= tableBytes || key >= w.end {
		if err := w.finishTable(); err != nil {
			return err
		}
		w.end = w.tables.tableEnd(key, baseLevelTables*tableBytes)
	}
	w.key = append(w.key[:0], key...)
	if len(w.hashes) < changedKeysMax {
		w.hashes = append(w.hashes, w.store.cache.hash(key))
	}
	if value == nil {
		return w.delete(key)
	}
	if err := cmp.Or(w.endRun(), w.startTable()); err != nil {
		return err
	}
	size := int64(len(key) + len(value))
	w.weight, w.rows, w.rowBytes = w.weight+size, w.rows+1, w.rowBytes+size
	return w.table.Set(w.key, value)
}

// delete adds a key to the run, if the store has it.
func (w *batchWriter) delete(key string) error {
	size, skipped, err := w.passStored()
	if err == nil && skipped { // rule: Adjacent
		err = w.endRun()
	}
	if err != nil || size == 0 {
		return err
	}
	w.weight, w.runBytes, w.rows, w.rowBytes = w.weight+int64(len(key)), w.runBytes+size, w.rows-1, w.rowBytes-size
	w.run = append(w.run[:min(len(w.run), rangeDeleteMin-1)], deletedRow{key, size})
	return nil
}

// passStored moves stored past key. It returns the size of that row, or 0, and whether it may have passed others.
func (w *batchWriter) passStored() (size int64, skipped bool, err error) {
	if skipped = w.stored == nil; skipped {
		if w.stored, err = w.store.newIterator(w.store.db, nil); err != nil {
			return 0, false, err
		}
	}
	err = w.store.use(func() error {
		if skipped = skipped || w.stored.Valid() && bytes.Compare(w.stored.Key(), w.key) < 0; skipped {
			w.stored.SeekGE(w.key)
		}
		if w.stored.Valid() && bytes.Equal(w.stored.Key(), w.key) {
			value := w.stored.LazyValue()
			size = int64(len(w.key) + value.Len())
			w.stored.Next()
		}
		return w.stored.Error()
	})
	return size, skipped, err
}

// endRun writes the deletes of the run.
func (w *batchWriter) endRun() error {
	run, runBytes := w.run, w.runBytes
	w.run, w.runBytes = run[:0], 0
	if len(run) == 0 {
		return nil
	}
	if err := w.startTable(); err != nil {
		return err
	}
	if len(run) == rangeDeleteMin || runBytes >= rangeDeleteMin*blockBytes {
		return w.table.DeleteRange([]byte(run[0].key), []byte(run[len(run)-1].key+"\x00"))
	}
	for _, row := range run { // without the size, Pebble assumes that a delete frees an average row
		key := pebble.MakeInternalKey([]byte(row.key), 0, pebble.InternalKeyKindDeleteSized)
		if err := w.table.Raw().Add(key, binary.AppendUvarint(nil, uint64(row.size)), false); err != nil {
			return err
		}
	}
	return nil
}

// startTable starts a table, unless one is being written.
func (w *batchWriter) startTable() error {
	if w.table != nil {
		return nil
	}
	name := fmt.Sprintf("%s/%d%s", batchDirectory, len(w.names), tableSuffix)
	table, err := w.store.createTable(name)
	if err == nil {
		w.names, w.table = append(w.names, name), table
	}
	return err
}

func (w *batchWriter) finishTable() error {
	if err := w.endRun(); err != nil || w.table == nil {
		return err
	}
	err := w.table.Close()
	w.table, w.weight = nil, 0
	w.diskBytes += w.store.fs.lookup(w.names[len(w.names)-1]).size
	return err
}

// discard frees all that the database has not taken.
func (w *batchWriter) discard() {
	if w.table != nil {
		_ = w.table.Close() // the content is not needed
	}
	w.store.closeHandle(w.stored)
	_ = w.store.fs.RemoveAll(batchDirectory) // it cannot fail in memory
}
