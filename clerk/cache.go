package clerk

import (
	"bytes"
	"container/list"
	"slices"
	"strings"
	"sync"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// cachedBytes is the memory for an object in the cache, besides its name and value.
const cachedBytes = 192

// cache has values for the functions of Update. They may be out of date: the shards compare their prints when the transaction
// commits. So it does not matter in which order several goroutines bring them. A nil cache is empty and stays so.
type cache struct {
	most int
	// old says how often values were out of date, as contended does for timestamps: so an object that others change all the time is
	// mostly read from its shard, where functions wait for their turn.
	old contended

	mu      sync.Mutex
	bytes   int                      // guarded by mu, like the rest. Invariant: at most most.
	objects map[string]*list.Element // of the list
	list    list.List                // of *readValue; the one that was used last is in front
}

func newCache(most int) *cache {
	if most == 0 {
		return nil
	}
	return &cache{most: most, objects: map[string]*list.Element{}}
}

func (r *readValue) cachedBytes() int { return cachedBytes + len(r.entry.OID) + len(r.value) }

func (c *cache) get(oid string, e env.Env) (read readValue, found bool) {
	if c == nil || !c.old.calm([]string{oid}, e) {
		return readValue{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	element := c.objects[oid]
	if element == nil {
		return readValue{}, false
	}
	c.list.MoveToFront(element)
	read = *element.Value.(*readValue)
	read.cached = true
	return read, true
}

// served notes that the reads of a transaction were true.
func (c *cache) served(reads map[string]readValue) {
	if c == nil {
		return
	}
	for oid, read := range reads {
		if read.cached {
			c.old.lower(oid)
		}
	}
}

// refused notes which reads of a transaction were not.
func (c *cache) refused(reads map[string]readValue, verdict txn.Verdict) {
	if c == nil || verdict.Reason.Retimeable() {
		return
	}
	for _, oid := range verdict.OIDs {
		if reads[oid].cached {
			c.old.raise(oid)
		}
	}
}

// put replaces what the cache has of an object. The value must have memory of its own.
func (c *cache) put(read readValue) {
	read.value = slices.Clip(read.value) // so that an append copies it
	c.mu.Lock()
	defer c.mu.Unlock()
	size := read.cachedBytes()
	if element := c.objects[read.entry.OID]; element != nil && size <= c.most {
		old := element.Value.(*readValue)
		c.bytes += size - old.cachedBytes()
		read.entry.OID = old.entry.OID
		*old = read
		c.list.MoveToFront(element)
	} else if c.remove(element); size <= c.most {
		read.entry.OID = strings.Clone(read.entry.OID) // it may be a part of something large
		c.objects[read.entry.OID] = c.list.PushFront(&read)
		c.bytes += size
	}
	for c.bytes > c.most {
		c.remove(c.list.Back())
	}
}

func (c *cache) drop(oid string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(c.objects[oid])
}

// remove removes an element, if it is not nil. The caller holds the lock.
func (c *cache) remove(element *list.Element) {
	if element != nil {
		old := c.list.Remove(element).(*readValue)
		c.bytes -= old.cachedBytes()
		delete(c.objects, old.entry.OID)
	}
}

// found takes what a shard has answered. A value that expires would soon be of no use.
func (c *cache) found(read readValue) {
	switch {
	case c == nil:
	case read.entry.Printed && read.expires == 0:
		c.put(read)
	default:
		c.drop(read.entry.OID)
	}
}

// wrote takes the writes of a transaction that has committed. What others than a put have made of an object is not known here.
func (c *cache) wrote(ts txn.Timestamp, writes []txn.WriteEntry) {
	if c == nil {
		return
	}
	for i := range writes {
		w := &writes[i]
		if w.Kind != txn.Put || w.Lasts != 0 || len(w.Value) > c.most {
			c.drop(w.OID)
			continue
		}
		c.put(readValue{
			entry:   txn.ReadEntry{OID: w.OID, Version: ts, Print: txn.WriteFingerprint(ts), Printed: true},
			present: true, value: bytes.Clone(w.Value), // which may be a part of something large too
		})
	}
}

// doubt drops all that a transaction with an unknown outcome has used.
func (c *cache) doubt(all content) {
	for i := range all.reads {
		c.drop(all.reads[i].OID)
	}
	for i := range all.writes {
		c.drop(all.writes[i].OID)
	}
}
