package revert

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// summary identifies the content of a file. An export file has no end marker, and a key that is missing from it would
// be deleted.
type summary struct {
	Bytes int64  `json:"bytes"`
	CRC   uint32 `json:"crc32"`
}

// Write implements io.Writer.
func (s *summary) Write(data []byte) (int, error) {
	s.Bytes += int64(len(data))
	s.CRC = crc32.Update(s.CRC, crc32.IEEETable, data)
	return len(data), nil
}

// keyLine is a line of ChangedFile, DriftFile or deletedFile.
type keyLine struct {
	Key       strictjson.Bytes `json:"key"`
	Timestamp txn.Timestamp    `json:"timestamp,omitempty,string"`
}

// extend durably appends to a file, and updates its summary in the state.
func (d *directory) extend(name string, write func(io.Writer) error) error {
	file, err := os.OpenFile(d.path(name), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	content := d.state.Files[name]
	if err = write(io.MultiWriter(io.NewOffsetWriter(file, content.Bytes), &content)); err == nil {
		err = file.Truncate(content.Bytes) // a killed command may have appended more
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		d.state.Files[name] = content
	}
	return err
}

// exportFiles are open export files, by name.
type exportFiles map[string]dump.Writer

func (f exportFiles) add(name, key string, v value) error {
	if !v.present {
		return nil
	}
	return f[name].Write(dump.Record{Key: key, Value: v.bytes, Expires: v.expires})
}

// writeRecords creates export files, and calls write to fill them.
func (d *directory) writeRecords(names []string, write func(exportFiles) error) error {
	if len(names) == 0 {
		return write(exportFiles{})
	}
	return d.extend(names[0], func(file io.Writer) error {
		records := dump.NewJSONWriter(file)
		err := d.writeRecords(names[1:], func(files exportFiles) error {
			files[names[0]] = records
			return write(files)
		})
		if err != nil {
			return err
		}
		return records.Flush()
	})
}

func (d *directory) appendKeys(name string, lines []keyLine) error {
	if len(lines) == 0 {
		return nil
	}
	return d.extend(name, func(file io.Writer) error { return encodeKeys(file, lines) })
}

func encodeKeys(file io.Writer, lines []keyLine) error {
	buffered := bufio.NewWriter(file)
	encoder := json.NewEncoder(buffered)
	encoder.SetEscapeHTML(false)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

// read passes a file to consume, which must fail or read all of it, and then compares it with its summary.
func (d *directory) read(name string, consume func(io.Reader) error) error {
	want, exists := d.state.Files[name]
	if !exists {
		return nil
	}
	file, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return d.damaged(name, "is missing")
	} else if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it is only read
	content := io.Reader(file)
	if name == ChangedFile || name == deletedFile { // a killed command may have appended more
		content = io.LimitReader(file, want.Bytes)
	}
	var got summary
	switch err := consume(io.TeeReader(content, &got)); {
	case err != nil:
		return err
	case got.Bytes != want.Bytes:
		return d.damaged(name, fmt.Sprintf("has %d bytes instead of %d", got.Bytes, want.Bytes))
	case got != want:
		return d.damaged(name, "was altered")
	}
	return nil
}

func (d *directory) verify(ctx context.Context, name string) error {
	return d.read(name, func(file io.Reader) error {
		for ctx.Err() == nil {
			if _, err := io.CopyN(io.Discard, file, 1<<20); err != nil {
				return ignoreEOF(err)
			}
		}
		return ctxerr.Cause(ctx)
	})
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// changes calls do for each key of the plan, in ascending order.
func (d *directory) changes(do func(change) error) error {
	return join(d.records(oldFile), d.records(currentFile), do)
}

// entries calls do for each key that is saved or in another stream, in ascending order, with its state in that stream.
// The first sent keys of the plan may have been written.
func (d *directory) entries(sent int64, other stream, do func(entry, observation) error) error {
	var position int64
	streams := []stream{d.records(oldFile), d.records(currentFile), d.records(sameFile), d.keys(ChangedFile), other}
	return d.pin.Explain(merge(streams, func(key string, found []observation) error {
		e := entry{change: change{key: key, old: found[0].value, current: found[1].value}}
		switch {
		case !e.old.present && !e.current.present:
			e.old = found[2].value
			e.current = e.old
			return do(e, found[4])
		case found[3].present:
			e.stage = stageLeft
		case position < d.state.Done():
			e.stage = stageDone
		case position < sent:
			e.stage = stageInDoubt
		default:
			e.stage = stagePending
		}
		position++
		return do(e, found[4])
	}))
}

// records returns the content of an export file.
func (d *directory) records(name string) stream {
	return readAhead(func(emit func(clerk.Object) error) error {
		return d.read(name, func(file io.Reader) error {
			reader := dump.NewReader(name, file)
			reader.Cells = dump.CellsExport
			for {
				record, err := reader.Read()
				if err != nil {
					return ignoreEOF(err)
				}
				object := clerk.Object{OID: record.Key, Value: record.Value, Expires: record.Expires}
				if err := emit(object); err != nil {
					return err
				}
			}
		})
	})
}

// keys returns the content of a file of keyLines, with each timestamp as the Version.
func (d *directory) keys(name string) stream {
	return func(emit func(clerk.Object) error) error {
		return d.read(name, func(file io.Reader) error {
			for decoder := json.NewDecoder(file); ; {
				var line keyLine
				if err := decoder.Decode(&line); err != nil {
					return ignoreEOF(err)
				}
				if err := emit(clerk.Object{OID: string(line.Key), Version: line.Timestamp}); err != nil {
					return err
				}
			}
		})
	}
}
