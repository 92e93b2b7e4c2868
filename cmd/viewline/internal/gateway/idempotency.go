package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

const (
	idempotencyHeader      = "Idempotency-Key"
	idempotencyTTLHeader   = "Idempotency-TTL"
	idempotencyKeyBytesMax = 255
	// recordLookupTimeout limits how long checkRecord delays an error.
	recordLookupTimeout = time.Second
)

// record is the stored result of a request with an idempotency key; see docs/internals/FORMATS.md. The version of its
// key is the timestamp of the commit.
type record struct {
	// Request is the fingerprint of the request, or cancelledRequest.
	Request string `json:"request"`
	// Error is the rejection of a request that did not commit.
	Error *apiError `json:"error,omitempty"`
}

// parseRecord decodes the value of a record's key. It returns nil if that is empty or a placeholder.
func parseRecord(stored []byte) *record {
	if len(bytes.TrimLeft(stored, " ")) == 0 {
		return nil
	}
	var parsed record
	if json.Unmarshal(stored, &parsed) != nil {
		return &record{} // it belongs to no request, but may have replaced a commit's
	}
	return &parsed
}

// isCommit reports whether a record, which may be nil, is that of a request that has committed.
func (r *record) isCommit() bool { return r != nil && r.Request != cancelledRequest && r.Error == nil }

// rejects reports whether the code is a rejection that may depend on the data. A rejection must be recorded before it is
// returned: otherwise the data could change, and a delayed copy of the request could commit.
func (c code) rejects() bool {
	return c == codeConflict || c == codeCondition || c == codeOperation || c == codeBounds || c == codeLimit
}

// recordSlot is where a request's record is stored, and for how long.
type recordSlot struct {
	key string
	ttl time.Duration
}

// recordSlot returns the slot of the request's idempotency key. A client may extend the record's lifetime, and then
// knows how long its retries are safe, whatever the settings of the gateways that it reaches.
func (c *call) recordSlot() (recordSlot, error) {
	keys := c.r.Header[idempotencyHeader]
	if keys == nil {
		return recordSlot{}, refusef("send one %s of 1 to %d bytes", idempotencyHeader, idempotencyKeyBytesMax)
	}
	if len(keys[0]) > idempotencyKeyBytesMax {
		return recordSlot{}, uncommittedError{errorf(codeInvalid, "send one %s of 1 to %d bytes",
			idempotencyHeader, idempotencyKeyBytesMax)}
	}
	ttl, err := c.durationHeader(idempotencyTTLHeader)
	return recordSlot{c.recordPrefix() + keys[0], max(ttl, c.options.IdempotencyTTL)}, err
}

func (c *call) recordPrefix() string {
	return c.options.IdempotencyPrefix + cmp.Or(c.user, "anonymous") + "/"
}

// execute commits a transaction, at most once if the request has an idempotency key. identity and body together
// distinguish the request from all others.
func (c *call) execute(ctx context.Context, identity []string, body []byte, run step) (timestamp, error) {
	if c.r.Header[idempotencyHeader] == nil {
		return c.update(ctx, run)
	}
	slot, err := c.recordSlot()
	if err != nil {
		return 0, err
	}
	own := newRecord(identity, body)
	earlier, at, err := c.once(ctx, slot, own, run)
	switch {
	case earlier != nil:
		return c.replay(ctx, slot.key, own, earlier, at)
	// A conflict that leaves a turn open needs no record. It has used up the token, without which no copy can commit.
	case err == nil, c.turn.isOpen():
		return at, err
	default:
		return c.reject(ctx, slot, own, err)
	}
}

func newRecord(identity []string, body []byte) record {
	f := newFingerprint()
	f.addItem(fmt.Sprintf("%q", identity), body, true)
	sum := f.sum()
	return record{Request: hex.EncodeToString(sum[:])}
}

// reject returns a failure, after recording it if it is a rejection. An earlier copy of the request may have caused the
// rejection. Its record then takes precedence.
func (c *call) reject(ctx context.Context, slot recordSlot, own record, failure error) (timestamp, error) {
	rejection, _ := classify(failure)
	if !rejection.Code.rejects() {
		return 0, failure
	}
	rejection.truncateValue()
	own.Error = &rejection
	earlier, at, err := c.once(ctx, slot, own, doNothing)
	switch {
	case err != nil:
		return 0, copyError{err}
	case earlier != nil:
		return c.replay(ctx, slot.key, own, earlier, at)
	default:
		return 0, uncommittedError{failure}
	}
}

// checkRecord returns the result of a request. If that is a definite failure that does not come from the record of
// its idempotency key, it first reads the record: the request may be a changed retry of one that has committed.
func (c *call) checkRecord(failure error) error {
	if failure == nil || c.r.Header[idempotencyHeader] == nil || errors.As(failure, new(uncommittedError)) {
		return failure
	}
	if described, _ := classify(failure); c.copyMayCommit(failure, described.Code) {
		return failure
	}
	switch earlier, err := c.lookUpRecord(); {
	case err != nil:
		return failure
	case !earlier.isCommit():
		return uncommittedError{failure}
	case isConflict(failure): // the client would run its transaction again
		return keyCommittedError()
	default:
		return fmt.Errorf("%w; an earlier request with this %s has committed", failure, idempotencyHeader)
	}
}

// lookUpRecord returns the record of the request's idempotency key, or nil. Like a cancellation, it does not queue
// behind new transactions, which may be waiting for the request's turn.
func (c *call) lookUpRecord() (*record, error) {
	slot, err := c.recordSlot()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), min(recordLookupTimeout, c.options.Timeout))
	defer cancel()
	stored, err := c.clerk.GetLatest(callopt.MarkRenewal(ctx), slot.key)
	if errors.Is(err, clerk.ErrNotFound) {
		return nil, nil
	}
	return parseRecord(stored), err
}

func keyCommittedError() error {
	return copyError{errorf(codeKeyReused, "a different request with this %s has committed; "+
		"if this is its retry, send the same bytes to get its result", idempotencyHeader)}
}

func doNothing(context.Context, *clerk.Txn) error { return nil }

// replay returns the result in an earlier record, which was read at a timestamp, if it is that of the same request.
func (c *call) replay(ctx context.Context, key string, own record, earlier *record, at timestamp) (timestamp, error) {
	switch {
	case earlier.Request == cancelledRequest:
		return 0, uncommittedError{errorf(codeKeyReused, "this %s was cancelled; use a new one", idempotencyHeader)}
	case earlier.Request != own.Request && earlier.isCommit():
		return 0, keyCommittedError()
	case earlier.Request != own.Request:
		return 0, uncommittedError{errorf(codeKeyReused, "this %s was used for a different request; "+
			"use a new one for each request, and the same bytes for each retry", idempotencyHeader)}
	}
	c.header.Set("Idempotent-Replayed", "true")
	if earlier.Error != nil {
		return 0, uncommittedError{earlier.Error}
	}
	err := c.clerk.ViewAt(ctx, txn.Timestamp(at), func(s *clerk.Snapshot) error {
		objects, err := s.Objects(ctx, key)
		at = timestamp(objects[key].Version)
		return err
	})
	if err != nil {
		return 0, copyError{err}
	}
	return at, nil
}

// once commits run together with a record, unless the slot already has one. It then returns that earlier record.
func (c *call) once(ctx context.Context, slot recordSlot, own record, run step) (*record, timestamp, error) {
	encoded, err := json.Marshal(own)
	if err != nil {
		return nil, 0, err
	}
	var stored *record
	runOnce := func(ctx context.Context, tx *clerk.Txn) (err error) {
		stored, err = readRecord(ctx, tx, slot.key)
		if errors.Is(err, clerk.ErrDenied) && !errors.Is(err, clerk.ErrUnauthenticated) {
			return fmt.Errorf("%w: a request with an %s needs the grant write:%s",
				clerk.ErrDenied, idempotencyHeader, c.recordPrefix())
		}
		if stored != nil || err != nil {
			return err
		}
		if err := run(ctx, tx); err != nil {
			return err
		}
		return tx.PutFor(slot.key, encoded, slot.ttl)
	}
	at, err := c.update(ctx, runOnce)
	full := errors.Is(err, txn.ErrMemory) || errors.Is(err, txn.ErrDiskFull)
	if full && c.allocateRecord(ctx, slot.key, len(encoded)) == nil {
		at, err = c.update(ctx, runOnce)
	}
	if err != nil {
		return nil, at, err
	}
	return stored, at, nil
}

// readRecord returns the record at a key, or nil if there is none or only a placeholder.
func readRecord(ctx context.Context, tx *clerk.Txn, key string) (*record, error) {
	values, err := tx.GetMulti(ctx, key)
	if err != nil {
		return nil, err
	}
	return parseRecord(values[0].Bytes), nil
}

// allocateRecord makes room for a record on a full shard, with a placeholder of spaces that lasts as long as a request.
// The request then only overwrites it, and so fails only if its own writes do not fit. The delete of an unused key
// admits the placeholder to the shard's reserve.
func (c *call) allocateRecord(ctx context.Context, key string, size int) error {
	return c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		if stored, err := readRecord(ctx, tx, key); stored != nil || err != nil {
			return err
		}
		placeholder := bytes.Repeat([]byte(" "), size)
		return errors.Join(tx.Delete(c.recordPrefix()), tx.PutFor(key, placeholder, c.options.Timeout))
	})
}
