package check

import "github.com/viewline/viewline/txn"

// Replay is Serializable for a history that arrives in the claimed order: by timestamp, and a snapshot after the update
// with the same timestamp. It needs no clock, and its memory is proportional to the present keys. The zero value is an
// empty store. A Replay is not safe for concurrent use.
type Replay struct{ state replay }

// Seed adds a key that existed before the history, with the put that would create it and its expiry, or 0. It must
// precede every transaction that uses the key or scans a range.
func (r *Replay) Seed(put Write, version, expires txn.Timestamp) {
	key := r.state.key(put.OID)
	key.write(&put, version, nil)
	key.expires = expires
}

// Apply checks the next transaction, and returns a *Counterexample or nil. The Replay must not be used after an error.
func (r *Replay) Apply(t Transaction) error {
	r.state.pruneIfDoubled()
	return r.state.apply(&t, nil)
}
