package linked

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
)

// Tables and trees have numbers that must never repeat or decrease: the revision of a node, the sequence number of a
// parent, and a table's version and last index ID. A command that brings old values back uses this file to keep that.

// The kinds of keys that have such numbers.
const (
	kindRecord   = "v"
	kindSequence = "s"
	kindSchema   = "schema"
)

// cutRevision splits the record of a node into its revision and the rest.
func cutRevision(value []byte) (revision uint64, rest []byte, isRecord bool) {
	number, rest, found := bytes.Cut(value, []byte(" "))
	revision, err := strconv.ParseUint(string(number), 10, 64)
	return revision, rest, found && err == nil
}

// Revision returns the revision in the value of a key, or 0 unless that is the record of a node.
func Revision(key string, value []byte) uint64 {
	if _, kind := parse(key); kind != kindRecord {
		return 0
	}
	if revision, _, isRecord := cutRevision(value); isRecord {
		return revision
	}
	return 0
}

// Content returns the part of a value that a revert or an import restores: all but the revision of a node.
func Content(key string, value []byte) []byte {
	if Revision(key, value) == 0 {
		return value
	}
	_, rest, _ := cutRevision(value)
	return rest
}

// Revise gives the record of a node a revision above both its own and a floor, and returns any other value as it is.
//
// The floor must include a new timestamp. That exceeds every revision that the node has had, even if it was renamed or
// removed since, because timestamps grow faster than a node can be set.
func Revise(key string, value []byte, floor uint64) []byte {
	revision := Revision(key, value)
	if revision == 0 {
		return value
	}
	revised := strconv.AppendUint(nil, max(revision, floor)+1, 10)
	revised = append(revised, ' ')
	return append(revised, Content(key, value)...)
}

// KeepsSequence reports whether a key has a sequence number that an old value, which may be nil, would lower.
func KeepsSequence(key string, old, current []byte) bool {
	if _, kind := parse(key); kind != kindSequence {
		return false
	}
	before, _ := strconv.ParseUint(string(old), 10, 64) // 0 if it is absent
	number, err := strconv.ParseUint(string(current), 10, 64)
	return err == nil && number > before
}

// definition is the schema of a table, with its members in the order in which package table writes them.
type definition struct {
	Format     int             `json:"version"`
	RowVersion int             `json:"row_version,omitempty"`
	Codec      string          `json:"codec"`
	Key        json.RawMessage `json:"key"`
	LastID     int             `json:"last_id"`
	Indexes    json.RawMessage `json:"indexes,omitempty"`
}

// formatVersioned is the format of a schema that has a RowVersion.
const formatVersioned = 2

func parseDefinition(value []byte) (d definition, isDefinition bool) {
	err := json.Unmarshal(value, &d)
	return d, err == nil && d.Format > 0 && strings.HasPrefix(string(d.Key), "[")
}

// RaiseSchema returns an old schema with a version and a last index ID that are at least those of the current one. It
// returns any other value as it is.
func RaiseSchema(key string, old, current []byte) []byte {
	if _, kind := parse(key); kind != kindSchema {
		return old
	}
	d, isOldValid := parseDefinition(old)
	floor, isCurrentValid := parseDefinition(current)
	isLower := d.RowVersion < floor.RowVersion || d.LastID < floor.LastID
	if !isOldValid || !isCurrentValid || !isLower || d.Format > formatVersioned {
		return old
	}
	d.RowVersion = max(d.RowVersion, floor.RowVersion)
	d.LastID = max(d.LastID, floor.LastID)
	if d.RowVersion > 0 {
		d.Format = formatVersioned
	}
	raised, _ := json.Marshal(d) // its raw members have just been parsed
	return raised
}
