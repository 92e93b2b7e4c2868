package kvcmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/dump"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/txn"
)

// A block ends when its keys and values reach listBlockBytes, with listEntryBytes more for each entry.
const (
	listBlockBytes = 256 << 10
	listEntryBytes = 32
)

// versionDigits is the width of a timestamp until the year 2090.
const versionDigits = 18

// listEntry is a key of a list.
type listEntry struct {
	oid      string
	value    clerk.Value
	expires  txn.Timestamp
	version  txn.Timestamp
	isFolder bool
}

// entryOf returns the entry of a key that exists.
func entryOf(object clerk.Object) listEntry {
	value := clerk.Value{Present: true, Bytes: object.Value}
	return listEntry{oid: object.OID, value: value, expires: object.Expires, version: object.Version}
}

// entriesOf returns the entries of some keys, of which those in found exist.
func entriesOf(oids []string, found map[string]clerk.Object) []listEntry {
	entries := make([]listEntry, len(oids))
	for i, oid := range oids {
		entries[i].oid = oid
		if object, isPresent := found[oid]; isPresent {
			entries[i] = entryOf(object)
		}
	}
	return entries
}

// listWriter prints keys and values as WriteTable or WriteJSON would, but in blocks of whole entries. So its memory
// does not grow with the list, and a short list is printed completely or not at all. A table's first column widens at
// each block that needs it. Only finish closes the JSON array, so an incomplete list is not valid JSON.
type listWriter struct {
	out              io.Writer
	format           cli.KeyFormat
	isJSON, keysOnly bool
	// withVersions adds the versions, and ends the list with its timestamp and any next page.
	withVersions bool
	timestamp    txn.Timestamp
	nextPage     string

	block      []listEntry
	blockBytes int
	printed    int // entries
	width      int // of the first column
	text       []byte
}

func (a *app) newListWriter(out io.Writer, keysOnly bool) *listWriter {
	return &listWriter{out: out, format: a.KeyFormat, isJSON: a.Output == "json", keysOnly: keysOnly, width: len("OID")}
}

// writeEntries prints keys and values. withVersions adds their versions, and the timestamp of their read.
func (a *app) writeEntries(entries []listEntry, withVersions bool, timestamp txn.Timestamp) error {
	list := a.newListWriter(a.Out, false)
	list.withVersions, list.timestamp = withVersions, timestamp
	for _, entry := range entries {
		if err := list.add(entry); err != nil {
			return err
		}
	}
	return list.finish()
}

func (w *listWriter) add(entry listEntry) error {
	w.block = append(w.block, entry)
	w.blockBytes += len(entry.oid) + len(entry.value.Bytes) + listEntryBytes
	if w.blockBytes < listBlockBytes {
		return nil
	}
	return w.writeBlock("")
}

// finish prints the rest of a complete list.
func (w *listWriter) finish() error {
	switch {
	case !w.isJSON && w.withVersions:
		return w.writeBlock(fmt.Sprintf("as of timestamp %d\n", uint64(w.timestamp)))
	case !w.isJSON:
		return w.writeBlock("")
	}
	ending := "\n]"
	if w.printed+len(w.block) == 0 {
		ending = w.opening() + "]"
	}
	if w.withVersions && w.nextPage != "" {
		ending += `, "next": ` + strconv.Quote(w.nextPage)
	}
	if w.withVersions {
		ending += fmt.Sprintf(`, "timestamp": "%d"}`, uint64(w.timestamp))
	}
	return w.writeBlock(ending + "\n")
}

// opening returns the JSON that precedes the first entry.
func (w *listWriter) opening() string {
	if w.withVersions {
		return `{"entries": [`
	}
	return "["
}

// writeBlock prints the block, and then an ending.
func (w *listWriter) writeBlock(ending string) error {
	if w.isJSON {
		w.text = w.appendObjects(w.text[:0])
	} else {
		w.text = w.appendRows(w.text[:0])
	}
	w.printed += len(w.block)
	clear(w.block) // the entries keep their pages alive
	w.block, w.blockBytes = w.block[:0], 0
	_, err := w.out.Write(append(w.text, ending...))
	return err
}

func (w *listWriter) appendRows(to []byte) []byte {
	for i := range w.block {
		entry := &w.block[i]
		entry.oid = w.format.Display(entry.oid)
		w.width = max(w.width, cli.CellWidth(entry.oid))
	}
	if w.printed == 0 {
		to = w.appendFirstCells(to, "OID", "VERSION")
		if !w.keysOnly {
			to = append(to, "VALUE"...)
		}
		to = append(to, '\n')
	}
	for _, entry := range w.block {
		version := "-"
		if w.withVersions && !entry.isFolder {
			version = strconv.FormatUint(uint64(entry.version), 10)
		}
		to = w.appendFirstCells(to, entry.oid, version)
		switch {
		case w.keysOnly:
		case entry.isFolder:
			to = append(to, "(folder)"...)
		case entry.value.Present:
			to = appendQuoted(to, entry.value.Bytes)
		default:
			to = append(to, "(not found)"...)
		}
		to = append(to, '\n')
	}
	return to
}

// appendFirstCells appends the part of a row that precedes the value.
func (w *listWriter) appendFirstCells(to []byte, oid, version string) []byte {
	switch {
	case w.keysOnly && !w.withVersions:
		return append(to, oid...)
	case w.keysOnly:
		return append(w.appendPadded(to, oid), version...)
	case w.withVersions:
		return fmt.Appendf(w.appendPadded(to, oid), "%-*s%s", versionDigits, version, cli.ColumnGap)
	default:
		return w.appendPadded(to, oid)
	}
}

// appendPadded appends a cell of the first column, and the gap after it.
func (w *listWriter) appendPadded(to []byte, cell string) []byte {
	to = append(to, cell...)
	for range w.width - cli.CellWidth(cell) {
		to = append(to, ' ')
	}
	return append(to, cli.ColumnGap...)
}

// appendQuoted is strconv.AppendQuote, but several times as fast up to the first byte that is not printable ASCII.
func appendQuoted(to, value []byte) []byte {
	to = append(to, '"')
	copied := 0
	for i, c := range value {
		switch {
		case c == '"' || c == '\\':
			to = append(append(to, value[copied:i]...), '\\')
			copied = i
		case c < ' ' || c > '~':
			to = append(to, value[copied:i]...)
			start := len(to)
			to = strconv.AppendQuote(slices.Grow(to, len(value)), string(value[i:]))
			return slices.Delete(to, start, start+1) // the second opening quote
		}
	}
	return append(append(to, value[copied:]...), '"')
}

func (w *listWriter) appendObjects(to []byte) []byte {
	for i, entry := range w.block {
		if w.printed+i == 0 {
			to = append(to, w.opening()+"\n  {"...)
		} else {
			to = append(to, ",\n  {"...)
		}
		if key := w.format.JSON(entry.oid); key.OIDBase64 == nil {
			to, _ = strictjson.AppendString(append(to, "\n    \"oid\": "...), key.OID, strictjson.MinimalEscapes)
		} else {
			to = strictjson.AppendBase64(append(to, "\n    \"oid_base64\": "...), key.OIDBase64)
		}
		if entry.isFolder {
			to = append(to, ",\n    \"folder\": true"...)
		} else if !w.keysOnly {
			to = appendValueFields(to, entry)
		}
		if w.withVersions && !entry.isFolder {
			to = fmt.Appendf(to, ",\n    \"version\": \"%d\"", uint64(entry.version))
		}
		to = append(to, "\n  }"...)
	}
	return to
}

// appendValueFields appends the fields of a jsonEntry that follow the key, and the expiry as a timestamp and as a time.
func appendValueFields(to []byte, entry listEntry) []byte {
	const next = ",\n    "
	to = strconv.AppendBool(append(to, next+`"present": `...), entry.value.Present)
	if value := entry.value.Bytes; entry.value.Present {
		text, isValid := strictjson.AppendString(append(to, next+`"value": `...), value, strictjson.MinimalEscapes)
		if isValid {
			to = text
		}
		to = strictjson.AppendBase64(append(to, next+`"value_base64": `...), value)
	}
	if entry.expires != 0 {
		to = fmt.Appendf(to, next+`"expires": "%d"`, uint64(entry.expires))
		to = fmt.Appendf(to, next+`"expires_at": "%s"`, dump.FormatExpiry(entry.expires))
	}
	return to
}
