package tree

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

const (
	rootID  = "root"
	idBytes = 16
)

func newID() string {
	var id [idBytes]byte
	_, _ = rand.Read(id[:]) // it never fails
	return hex.EncodeToString(id[:])
}

func isID(text string) bool {
	id, err := hex.DecodeString(text)
	return err == nil && len(id) == idBytes
}

// location is where a node is stored: its parent's ID, a slash and its name.
type location string

func locate(parent, name string) location { return location(parent + "/" + name) }

// keyspace is the prefix of all keys of a tree. docs/internals/FORMATS.md describes them.
type keyspace string

func (k keyspace) entry(at location) string  { return string(k) + "e/" + string(at) }
func (k keyspace) record(at location) string { return string(k) + "v/" + string(at) }
func (k keyspace) sequence(id string) string { return string(k) + "s/" + id }
func (k keyspace) session(id string) string  { return string(k) + "o/" + id }
func (k keyspace) trash(id string) string    { return string(k) + "t/" + id }

// entries returns the range of the entries of a node's children.
func (k keyspace) entries(id string) clerk.Range { return clerk.Prefix(k.entry(locate(id, ""))) }

// records returns the range of the records of a node's children.
func (k keyspace) records(id string) clerk.Range { return clerk.Prefix(k.record(locate(id, ""))) }

// lastName returns the part of a key after its last slash.
func lastName(key string) string { return key[strings.LastIndexByte(key, '/')+1:] }

// entry links a node to its parent. Set does not write it, so it does not conflict with operations on descendants.
type entry struct {
	id string
	// The other fields are set only for an ephemeral node.
	session string
	expires txn.Timestamp
	renewed bool // a renewal wrote the entry, so watches ignore the write
}

// record is a node's value. It repeats the entry, so that one scan lists the children of a node.
type record struct {
	entry
	revision uint64
	value    []byte
}

func (e entry) encode() []byte {
	if e.session == "" {
		return []byte(e.id)
	}
	return fmt.Appendf(nil, "%s %s %d %t", e.id, e.session, uint64(e.expires), e.renewed)
}

func (r record) encode() []byte {
	return append(fmt.Appendf(nil, "%d %s\n", r.revision, r.entry.encode()), r.value...)
}

func corrupt(key string, data []byte) error {
	return fmt.Errorf("%w: %q is %.80q", ErrCorrupt, key, data)
}

func decodeEntry(key string, data []byte) (entry, error) {
	fields := strings.SplitN(string(data), " ", 4)
	if len(fields) == 1 && isID(fields[0]) {
		return entry{id: fields[0]}, nil
	}
	if len(fields) == 4 && isID(fields[0]) && isID(fields[1]) {
		expires, badTime := strconv.ParseUint(fields[2], 10, 64)
		renewed, badFlag := strconv.ParseBool(fields[3])
		if badTime == nil && badFlag == nil {
			return entry{id: fields[0], session: fields[1], expires: txn.Timestamp(expires), renewed: renewed}, nil
		}
	}
	return entry{}, corrupt(key, data)
}

func decodeRecord(key string, data []byte) (record, error) {
	header, value, complete := bytes.Cut(data, []byte("\n"))
	number, rest, _ := bytes.Cut(header, []byte(" "))
	revision, err := strconv.ParseUint(string(number), 10, 64)
	if !complete || err != nil {
		return record{}, corrupt(key, data)
	}
	e, err := decodeEntry(key, rest)
	return record{entry: e, revision: revision, value: value}, err
}

func (r record) node(path string) Node {
	value := slices.Clip(bytes.Clone(r.value)) // so that two appends do not overwrite each other
	return Node{Path: path, Value: value, Version: Version{ID: r.id, Revision: r.revision}, Session: r.session}
}

// put writes one of the node's keys. All keys of a session expire at the same timestamp.
func (e entry) put(tx *clerk.Txn, key string, data []byte) error {
	if e.session == "" {
		return tx.Put(key, data)
	}
	return tx.PutUntil(key, data, e.expires)
}

func (k keyspace) putNode(tx *clerk.Txn, at location, r record) error {
	return errors.Join(r.put(tx, k.entry(at), r.entry.encode()), r.put(tx, k.record(at), r.encode()))
}

func (k keyspace) deleteNode(tx *clerk.Txn, at location) error {
	return errors.Join(tx.Delete(k.entry(at)), tx.Delete(k.record(at)))
}
