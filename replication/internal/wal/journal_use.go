package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	// A log uses a journal only if the free disk space is at least this multiple of the journal's size.
	journalSpaceFactor = 8
	// journalRetryInterval follows a failure to link a journal.
	journalRetryInterval = 5 * time.Second
)

// journalUse is a Log's state with respect to a Journal.
//
// Invariant: every acknowledged batch is durable in the open segment, or in the journal that the database names.
// That record is set after Load and removed by Close.
type journalUse struct {
	link   *journalLink // nil: not linked
	stored uint64       // the id that the database names, or 0
	// pending is the end of the open segment, as far as it is only in the journal.
	pending []byte
	// failedAt is the time of the last attempt to link a journal, if that has failed.
	failedAt time.Time
}

// linkJournal links the shared journal, if there is one, and returns its id or 0. A failure only costs performance.
func (l *Log) linkJournal() uint64 {
	j := &l.journal
	if j.link == nil && l.options.Journal != nil {
		err := l.owner.Admit(journalSpaceFactor * uint64(l.options.JournalBytes))
		if err == nil {
			j.link, err = l.options.Journal.link(l.options.Directory, l.options.Tuning)
		}
		if err != nil && j.failedAt.IsZero() {
			l.options.Journal.warn(l.options.Pin.Display(l.options.Directory), l.options.Pin.Explain(err))
		}
		j.failedAt = time.Time{}
		if err != nil {
			j.failedAt = time.Now()
		}
	}
	if j.link == nil {
		return 0
	}
	j.link.directory = l.options.Pin.Display(l.options.Directory)
	return j.link.id
}

// renewJournal replaces a journal that is retired or could not be linked. The open segment must have all batches.
func (l *Log) renewJournal() error {
	j := &l.journal
	usable := j.link != nil && !j.link.isRetired()
	if l.options.Journal == nil || usable || time.Since(j.failedAt) < journalRetryInterval {
		return nil
	}
	if j.link != nil {
		_ = j.link.close() // this log needs none of its records
		j.link = nil
	}
	if id := l.linkJournal(); id != j.stored {
		stored := Metadata{List: encodeSegmentList(&l.list), Journal: id, Commit: l.commitNumber}
		if err := l.owner.Record(stored); err != nil { // rule: JournalRecorded
			return err
		}
		j.stored = id
	}
	l.removeJournals()
	return nil
}

// removeJournals removes the links that the database does not name. One that remains, after an error or a crash, only
// wastes space until the next Load.
func (l *Log) removeJournals() {
	entries, _ := os.ReadDir(l.options.Directory)
	for _, entry := range entries {
		if name := entry.Name(); IsJournalName(name) && name != journalName(l.journal.stored) {
			_ = l.options.Files.Remove(filepath.Join(l.options.Directory, name))
		}
	}
}

// appendDurably makes an encoded batch durable, at the end of the open segment. It uses the journal if it can.
func (l *Log) appendDurably(batch []byte, entries int) error {
	j := &l.journal
	if j.link != nil && int64(len(j.pending)+len(batch)) <= l.options.Grow {
		length := BatchHeaderBytes + binary.LittleEndian.Uint32(batch[28:])
		if j.link.append(journalRecord{salt: l.salt, at: l.end, batch: batch[:length]}, entries, l.options.Syncs) {
			j.pending, l.end = append(j.pending, batch...), l.end+int64(len(batch))
			return nil
		}
	}
	return l.syncTail(batch, entries)
}

// syncTail writes the pending batches and then this one, if any, to the open segment, and syncs it.
func (l *Log) syncTail(batch []byte, entries int) error {
	j := &l.journal
	at, data := l.end-int64(len(j.pending)), batch
	if len(j.pending) > 0 {
		data = append(j.pending, batch...) //nolint:gocritic // pending keeps its length until the sync succeeds
	}
	if len(data) == 0 {
		return nil
	}
	end, size, err := l.writeAndSync(l.tail, data, entries, at, l.size)
	if err != nil {
		return err
	}
	l.end, l.size, j.pending = end, size, j.pending[:0]
	if j.link != nil {
		j.link.unpin()
	}
	return nil
}

// readJournal returns the records that the journal has for the open segment, from position from on.
func (l *Log) readJournal(salt uint64, from int64) (records []journalRecord, damage *DamageError, err error) {
	if l.journal.stored == 0 {
		return nil, nil, nil
	}
	path := filepath.Join(l.options.Directory, journalName(l.journal.stored))
	data, err := os.ReadFile(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, damaged(path, 0, "the file is missing"), nil
	case err != nil:
		return nil, nil, fmt.Errorf("storage: load: %w", err)
	case !bytes.HasPrefix(data, encodeJournalHeader(l.journal.stored, int64(len(data)))):
		return nil, damaged(path, 0, "the journal's header does not match its name and length"), nil
	}
	for _, record := range decodeJournalRecords(data, salt) {
		if record.at < from {
			continue
		}
		if record.at%SectorBytes != 0 || record.at > segmentBytesMax {
			return nil, damaged(path, 0, "a record for byte %d of the segment", record.at), nil
		}
		records = append(records, record)
	}
	return records, nil, nil
}

// replay copies records into the content of a segment. It returns the result, and the end of the last record.
func replay(data []byte, records []journalRecord) (replayed []byte, end int64) {
	for _, record := range records {
		last := int(record.at) + roundUp(len(record.batch), SectorBytes)
		data = append(data, zeroBytes(int64(max(last-len(data), 0)))...)
		clear(data[record.at:last])
		copy(data[record.at:], record.batch)
		end = max(end, int64(last))
	}
	return data, end
}

// persistReplayed makes the replayed part of the open segment durable. It is written even if the segment seemed to have
// it, because that may have been only in the page cache.
func (l *Log) persistReplayed(s *segment) error {
	if len(l.scan.replayed) == 0 {
		return nil
	}
	to, err := l.options.Files.Open(SegmentPath(l.options.Directory, s.id))
	if err != nil {
		return err
	}
	if _, err = to.WriteAt(l.scan.replayed, int64(s.end)); err == nil {
		l.options.Syncs.Add(1)
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}

// leaveJournal records that the log is complete without the journal, if it is healthy, and ends its use.
func (l *Log) leaveJournal(healthy bool) (err error) {
	link := l.journal.link
	if link == nil {
		return nil
	}
	if healthy && !l.failed && l.durable {
		if err = l.owner.Record(Metadata{List: encodeSegmentList(&l.list), Commit: l.commitNumber}); err == nil {
			l.journal.stored = 0
			defer l.removeJournals() // after link.close, until which other logs may link from this directory
		}
	}
	return errors.Join(err, link.close())
}
