package tree

import (
	"bytes"
	"context"
	"strings"

	"github.com/viewline/viewline/internal/renewal"
	"github.com/viewline/viewline/txn"
)

// tolerateRenewals returns the context for a transaction's reads of nodes, which renewals then do not invalidate.
func tolerateRenewals(ctx context.Context) context.Context {
	return renewal.Tolerate(ctx, sessionFormat{})
}

// sessionFormat is the renewal.Format of the keys of sessions and their nodes, in all trees. The owner is the session.
type sessionFormat struct{}

// Renewed is part of renewal.Format.
func (sessionFormat) Renewed(key string, before, after []byte) (owner string, ok bool) {
	normalize := func(e *entry) { e.expires, e.renewed = 0, false }
	before, owner = editExpiry(key, before, normalize)
	after, _ = editExpiry(key, after, normalize)
	return owner, owner != "" && bytes.Equal(before, after)
}

// Extend is part of renewal.Format.
func (sessionFormat) Extend(key string, value []byte, expiries map[string]txn.Timestamp) ([]byte, txn.Timestamp) {
	value, owner := editExpiry(key, value, func(e *entry) { e.expires = expiries[e.session] })
	return value, expiries[owner]
}

// editExpiry changes the fields that a renewal writes, and returns the new value and its session. The session is empty
// if the key belongs to none.
func editExpiry(key string, value []byte, edit func(*entry)) (edited []byte, session string) {
	parts := strings.SplitN(key, "/", 4) // tree, its name, the kind of key, and the rest
	if len(parts) < 4 || parts[0] != "tree" {
		return nil, ""
	}
	switch parts[2] {
	case "e":
		if e, err := decodeEntry(key, value); err == nil {
			edit(&e)
			return e.encode(), e.session
		}
	case "v":
		if r, err := decodeRecord(key, value); err == nil {
			edit(&r.entry)
			return r.encode(), r.session
		}
	case "o":
		if stored, err := decodeSession(key, value); err == nil {
			e := entry{session: parts[3]}
			edit(&e)
			stored.expires = e.expires
			return stored.encode(), e.session
		}
	}
	return nil, ""
}
