package tree

import (
	"context"
	"iter"
	"sync"

	"github.com/viewline/viewline/clerk"
)

// source is a transaction or a snapshot.
type source interface {
	GetMulti(ctx context.Context, oids ...string) ([]clerk.Value, error)
	Scan(ctx context.Context, within clerk.Range, options clerk.ScanOptions) iter.Seq2[clerk.Object, error]
}

// hintsMax bounds the hints of a Tree.
const hintsMax = 1 << 14

// hints caches the IDs of directories, so that a lookup can read all entries of a path in one round trip. Every hint
// is verified, so a stale one only costs another read.
type hints struct {
	mu  sync.Mutex
	ids map[location]string
}

// guess returns the locations of the first names below a parent: at least one, and one more for each hint.
func (h *hints) guess(parent string, path names) (guessed []location) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range path {
		at := locate(parent, name)
		guessed = append(guessed, at)
		if parent = h.ids[at]; parent == "" {
			break
		}
	}
	return guessed
}

func (h *hints) store(at location, id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ids == nil || len(h.ids) == hintsMax && h.ids[at] == "" {
		h.ids = map[location]string{}
	}
	h.ids[at] = id
}

// resolved is the result of a lookup.
type resolved struct {
	path names
	// chain has the location of each name, up to and including the first that does not exist.
	chain  []location
	parent entry  // zero if the parent does not exist
	node   record // zero if the node does not exist; only its entry is set unless the lookup read the record
}

func (r *resolved) exists() bool { return r.node.id != "" }

// location returns where the node is or would be stored. Its parent must exist.
func (r *resolved) location() location { return r.chain[len(r.chain)-1] }

// What a lookup reads of the last node.
const (
	entryOnly  = false
	withRecord = true
)

// lookup reads the entries of a node and of all its ancestors. In a transaction the commit validates all of them,
// which is what keeps two renames from forming a cycle.
func (r *Reader) lookup(ctx context.Context, from source, path names, readRecord bool) (*resolved, error) {
	result, current := &resolved{path: path}, entry{id: rootID}
	var guessed []location
	var values []clerk.Value // of guessed, and then of the record if guessed reaches the node
	for depth, name := range path {
		at, last := locate(current.id, name), depth == len(path)-1
		if len(guessed) == 0 || guessed[0] != at {
			guessed = r.hints.guess(current.id, path[depth:])
			var keys []string
			for _, guess := range guessed {
				keys = append(keys, r.keys.entry(guess))
			}
			if readRecord && depth+len(guessed) == len(path) {
				keys = append(keys, r.keys.record(guessed[len(guessed)-1]))
			}
			var err error
			if values, err = from.GetMulti(tolerateRenewals(ctx), keys...); err != nil {
				return nil, err
			}
		}
		result.chain = append(result.chain, at)
		if last {
			result.parent = current
		}
		if !values[0].Present {
			return result, nil
		}
		var err error
		if current, err = decodeEntry(r.keys.entry(at), values[0].Bytes); err != nil {
			return nil, err
		}
		if !last {
			r.hints.store(at, current.id)
		}
		guessed, values = guessed[1:], values[1:]
	}
	if !readRecord || len(path) == 0 {
		result.node.entry = current
		return result, nil
	}
	if _, inTxn := from.(*clerk.Txn); inTxn && !values[0].Present {
		return result, nil // a speculative or optimistic run has read across a removal, and cannot commit
	}
	if current.session != "" && !values[0].Present {
		return result, nil // its record has expired first
	}
	var err error
	result.node, err = decodeRecord(r.keys.record(result.location()), values[0].Bytes)
	return result, err
}

// find is lookup for a node that must exist.
func (r *Reader) find(ctx context.Context, from source, path names, readRecord bool) (*resolved, error) {
	found, err := r.lookup(ctx, from, path, readRecord)
	if err == nil && !found.exists() {
		return nil, path.reject(ErrNotFound)
	}
	return found, err
}

// findVacant is lookup for a path at which a node is to be stored.
func (r *Reader) findVacant(ctx context.Context, from source, path names) (*resolved, error) {
	found, err := r.lookup(ctx, from, path, entryOnly)
	switch {
	case err != nil:
		return nil, err
	case found.parent.id == "":
		return nil, path.reject(ErrNoParent)
	case found.parent.session != "":
		return nil, path.reject(ErrEphemeral)
	case found.exists():
		return nil, path.reject(ErrExists)
	default:
		return found, nil
	}
}
