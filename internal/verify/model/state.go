package model

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"strconv"
	"strings"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// cell is the value of a key.
type cell struct {
	value   string
	expires txn.Timestamp
}

// String is for messages.
func (c cell) String() string { return fmt.Sprintf("%s (expires %d)", abbreviate(c.value), c.expires) }

// abbreviate quotes a value, and replaces most of a long one with a checksum.
func abbreviate(value string) string {
	if len(value) <= 200 {
		return strconv.Quote(value)
	}
	return fmt.Sprintf("%q... (%d bytes, CRC %x)", value[:16], len(value), crc32.ChecksumIEEE([]byte(value)))
}

func describeValue(present bool, value string) string {
	if !present {
		return "absent"
	}
	return abbreviate(value)
}

// state is the model: the content of the store at a timestamp, and the events that led to it.
type state struct {
	ts   txn.Timestamp
	keys map[string]cell
	// ordered and expiring are indexes of keys, without which a long history would take quadratic time.
	ordered  btree.Set[string]
	expiring map[string]txn.Timestamp
	rows     map[int]row
	nodes    map[string]node // by path
	// rowsBefore has the rows as they were before ts.
	rowsBefore map[int]row
	// replaced has the earlier cells of the keys that were written at ts, or nil for those that were absent.
	replaced map[string]*cell
	// sessionEnds has the latest expiry of every session.
	sessionEnds map[string]txn.Timestamp
	// versions has the past of every key, and outOfBounds the errors of the bounded adds that were replayed.
	versions    map[string][]version
	outOfBounds []clerk.BoundsError
	// moments has the rest of the past, and changed the keys that have changed at ts.
	moments []moment
	changed []string
	// invalid has the first invalid operation at ts on each key. It shows when the key is read, or at the commit. But
	// the clerk knows the value of a key that was overwritten, so it returns that error at once, as immediate.
	invalid              map[string]error
	immediate            error
	overwritten, bounded map[string]bool

	events       map[eventID]event
	watchedNodes map[string]node // the children of the root, as of the last events
}

// eventID identifies an event. A later one with the same ID replaces it.
type eventID struct {
	feed    feed
	ts      txn.Timestamp
	subject string
}

func newState() *state {
	return &state{
		keys: map[string]cell{}, rows: map[int]row{}, nodes: map[string]node{"/": {version: tree.Version{ID: "root"}}},
		replaced: map[string]*cell{}, sessionEnds: map[string]txn.Timestamp{}, events: map[eventID]event{},
		versions: map[string][]version{}, expiring: map[string]txn.Timestamp{},
		invalid: map[string]error{}, overwritten: map[string]bool{}, bounded: map[string]bool{},
	}
}

// fork returns a state with the same content and no past.
func (s *state) fork() *state {
	next := newState()
	next.rows, next.nodes = maps.Clone(s.rows), maps.Clone(s.nodes)
	for key, c := range s.keys {
		next.set(key, c.value, c.expires)
	}
	next.advance(1)
	return next
}

// read returns the cell of a key. After an invalid operation, the error takes the place of the value.
func (s *state) read(key string) (c cell, present bool) {
	if err := s.invalid[key]; err != nil && !s.overwritten[key] {
		return cell{value: err.Error()}, true
	}
	c, present = s.keys[key]
	return c, present
}

// number returns the operand of an arithmetic operation, or 0 if the key is absent.
func (s *state) number(key string) int64 {
	c, present := s.read(key)
	n, err := strconv.ParseInt(c.value, 10, 64)
	if present && err != nil {
		s.invalidate(key, &clerk.UnfitError{OID: key, Found: []byte(c.value)})
	}
	return n
}

func (s *state) invalidate(key string, err error) {
	if s.overwritten[key] {
		s.immediate = cmp.Or(s.immediate, err)
	} else {
		s.invalid[key] = cmp.Or(s.invalid[key], err)
	}
}

// overwrite discards the earlier operations on a key, unless one of them has bounds.
func (s *state) overwrite(key string) {
	if !s.overwritten[key] && !s.bounded[key] {
		delete(s.invalid, key)
	}
	s.overwritten[key] = true
}

func (s *state) put(key, value string, expires txn.Timestamp) {
	s.overwrite(key)
	s.set(key, value, expires)
}

func (s *state) keysIn(within clerk.Range) (keys []string) {
	s.ordered.Ascend(within.From, func(key string) bool {
		if within.Contains(key) {
			keys = append(keys, key)
		}
		return within.Contains(key)
	})
	return keys
}

// beforeWrites returns a key as it was before the writes of the current timestamp.
func (s *state) beforeWrites(key string) (c cell, present bool) {
	old, written := s.replaced[key]
	switch {
	case !written:
		c, present = s.keys[key]
		return c, present
	case old == nil:
		return cell{}, false
	default:
		return *old, true
	}
}

func (s *state) set(key, value string, expires txn.Timestamp) {
	s.remember(key)
	s.keys[key] = cell{value, expires}
	s.ordered.Insert(key)
	delete(s.expiring, key)
	if expires != 0 {
		s.expiring[key] = expires
	}
	s.addVersion(key)
	s.emit(keyFeed, key, describeValue(true, value))
	if id, ok := strings.CutPrefix(key, sessionKey("")); ok {
		s.sessionEnds[id] = expires
	}
}

func (s *state) remove(key string) {
	s.overwrite(key)
	s.remember(key)
	s.drop(key)
	s.emit(keyFeed, key, describeValue(false, ""))
	if _, wasPresent := s.beforeWrites(key); !wasPresent {
		s.markIdle(keyFeed, key)
	}
}

// markIdle makes the last event of a subject optional, because its write has left the key as it was. A shard reports
// such a write only beside a concurrent one.
func (s *state) markIdle(name feed, subject string) {
	id := eventID{name, s.ts, subject}
	e := s.events[id]
	e.isIdle = true
	s.events[id] = e
}

func (s *state) remember(key string) {
	if c, present := s.beforeWrites(key); present {
		s.replaced[key] = &c
	} else {
		s.replaced[key] = nil
	}
}

func (s *state) drop(key string) {
	delete(s.keys, key)
	delete(s.expiring, key)
	s.ordered.Delete(key)
	s.addVersion(key)
	s.dropEphemeralNodes(key)
}

func (s *state) emit(name feed, subject, change string) {
	s.events[eventID{name, s.ts, subject}] = event{ts: s.ts, subject: subject, change: change}
}

// advance ends the current timestamp, and expires the keys up to a later one.
func (s *state) advance(to txn.Timestamp) {
	for s.ts < to {
		s.emitTreeEvents()
		s.endMoment()
		s.rowsBefore = maps.Clone(s.rows)
		clear(s.replaced)
		clear(s.overwritten)
		clear(s.bounded)
		s.ts = to
		for _, expires := range s.expiring {
			s.ts = min(s.ts, expires)
		}
		for key, expires := range s.expiring {
			if expires == s.ts {
				s.drop(key)
				expiry := event{ts: s.ts, expired: true, subject: key, change: describeValue(false, "")}
				s.events[eventID{keyFeed, s.ts, key}] = expiry
			}
		}
	}
}
