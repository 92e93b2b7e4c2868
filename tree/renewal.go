package tree

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// tolerateRenewals returns the context for a transaction's reads of nodes, which renewals then do not invalidate.
func tolerateRenewals(ctx context.Context) context.Context {
	return callopt.TolerateRenewals(ctx, sessionFormat{})
}

// sessionFormat is the callopt.RenewalFormat of the keys of sessions and their nodes, in all trees. The owner is
// the session.
type sessionFormat struct{}

// Renewed is part of callopt.RenewalFormat. An expiry falls if the transaction has read a renewal that then aborted.
// That is a conflict, because Info.Expires must be a lower bound.
func (sessionFormat) Renewed(key string, before, after []byte) (owner string, ok bool) {
	if kind, id := splitKey(key); kind == "o" {
		return id, isRenewedSession(key, before, after)
	}
	var latest entry
	after, owner = editExpiry(key, after, func(e *entry) { latest = *e })
	before, _ = editExpiry(key, before, func(e *entry) {
		e.expires, e.renewed = max(e.expires, latest.expires), latest.renewed
	})
	return owner, owner != "" && bytes.Equal(before, after)
}

// isRenewedSession compares two records of a session. A renewal may also have pruned the locations of removed nodes. A
// transaction that writes them back does no harm, since the next renewal prunes them again.
func isRenewedSession(key string, before, after []byte) bool {
	old, errOld := decodeSession(key, before)
	renewed, errRenewed := decodeSession(key, after)
	isNew := func(at location) bool { return !slices.Contains(old.nodes, at) }
	return errOld == nil && errRenewed == nil && old.ttl == renewed.ttl && old.expires <= renewed.expires &&
		!slices.ContainsFunc(renewed.nodes, isNew)
}

// splitKey returns the kind of a tree's key and what follows it, or nothing for any other key.
func splitKey(key string) (kind, rest string) {
	parts := strings.SplitN(key, "/", 4)
	if len(parts) < 4 || parts[0] != "tree" { // the second part is the tree's name
		return "", ""
	}
	return parts[2], parts[3]
}

// Extend is part of callopt.RenewalFormat.
func (sessionFormat) Extend(key string, value []byte, expiries map[string]txn.Timestamp) ([]byte, txn.Timestamp) {
	value, owner := editExpiry(key, value, func(e *entry) { e.expires = expiries[e.session] })
	return value, expiries[owner]
}

// editExpiry changes the fields that a renewal writes, and returns the new value and its session. The session is empty
// if the key belongs to none.
func editExpiry(key string, value []byte, edit func(*entry)) (edited []byte, session string) {
	switch kind, rest := splitKey(key); kind {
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
			e := entry{session: rest}
			edit(&e)
			stored.expires = e.expires
			return stored.encode(), e.session
		}
	}
	return nil, ""
}
