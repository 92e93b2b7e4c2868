package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/txn"
)

type commitRequest struct {
	Seen   []*readSet  `json:"seen"`
	Expect []condition `json:"expect"`
	Writes []write     `json:"writes"`
	Raw    bool        `json:"raw"`
}

type commitResponse struct {
	At timestamp `json:"at"`
}

// condition requires a key to have a value, or to be absent if the value is null.
type condition struct {
	Key   strictjson.Bytes `json:"key"`
	Value nullableBytes    `json:"value"`
}

// require adds the condition to a transaction that has no writes yet.
func (c condition) require(ctx context.Context, tx *clerk.Txn) error {
	contradiction := tx.Expect(string(c.Key), c.Value.bytes)
	if !errors.Is(contradiction, clerk.ErrCondition) {
		return contradiction
	}
	values, err := tx.GetMulti(ctx, string(c.Key))
	if err != nil {
		return err
	}
	return conditionError(string(c.Key), values[0], contradiction.Error())
}

type write struct {
	Op     string           `json:"op"`
	Key    strictjson.Bytes `json:"key"`
	Value  strictjson.Bytes `json:"value"`
	Number json.Number      `json:"number"`
	Lower  json.Number      `json:"lower"`
	Upper  json.Number      `json:"upper"`
	TTL    duration         `json:"ttl"`
	keyRange
}

// step is a part of a transaction.
type step func(context.Context, *clerk.Txn) error

// compile validates a write, and returns the step that performs it.
func (w *write) compile() (step, error) {
	var hasValue, hasNumber, allowsTTL bool
	var fields string
	switch w.Op {
	case "put", "set_if_absent":
		fields, hasValue, allowsTTL = "key, value and optionally ttl", true, true
	case "append":
		fields, hasValue = "key and value", true
	case "add":
		fields, hasNumber = "key, number and optionally lower and upper", true
	case "min", "max":
		fields, hasNumber = "key and number", true
	case "delete":
		fields = "key"
	case "delete_range":
		fields = "prefix, or from and to"
	default:
		return nil, refusef("op is %.50q; it must be put, delete, delete_range, add, min, max, append or set_if_absent", w.Op)
	}
	ranged := w.Op == "delete_range"
	if (w.Key != nil) == ranged || w.isSet() != ranged || (w.Value != nil) != hasValue ||
		(w.Number != "") != hasNumber || w.TTL != 0 && !allowsTTL || w.Lower+w.Upper != "" && w.Op != "add" {
		return nil, refusef("%s takes exactly these fields: %s", w.Op, fields)
	}
	if ranged && (w.From == nil) != (w.To == nil) { // a forgotten bound would delete to the end of the key space
		return nil, errorf(codeInvalid, `delete_range needs both from and to; "" means no bound`)
	}
	if ranged {
		return func(ctx context.Context, tx *clerk.Txn) error {
			_, err := tx.DeleteRange(ctx, w.bounds())
			return err
		}, w.validate()
	}
	n, err := w.Number.Int64()
	if hasNumber && err != nil {
		return nil, errorf(codeInvalid, "number %.50s is not a 64-bit integer", w.Number)
	}
	bounds, err := script.ParseBounds(cmp.Or(string(w.Lower), script.NoBound), cmp.Or(string(w.Upper), script.NoBound))
	if err != nil {
		return nil, errorf(codeInvalid, "%v", err)
	}
	return func(_ context.Context, tx *clerk.Txn) error { return w.apply(tx, n, bounds) }, validateKey(w.Key)
}

// apply performs a valid write of one key.
func (w *write) apply(tx *clerk.Txn, n int64, bounds *txn.Bounds) error {
	switch key, ttl := string(w.Key), time.Duration(w.TTL); {
	case w.Op == "put" && ttl > 0:
		return tx.PutFor(key, w.Value, ttl)
	case w.Op == "put":
		return tx.Put(key, w.Value)
	case w.Op == "set_if_absent" && ttl > 0:
		return tx.SetIfAbsentFor(key, w.Value, ttl)
	case w.Op == "set_if_absent":
		return tx.SetIfAbsent(key, w.Value)
	case w.Op == "append":
		return tx.Append(key, w.Value)
	case w.Op == "add" && bounds != nil:
		return tx.AddBounded(key, n, bounds.Lower, bounds.Upper)
	case w.Op == "add":
		return tx.Add(key, n)
	case w.Op == "min":
		return tx.Min(key, n)
	case w.Op == "max":
		return tx.Max(key, n)
	default:
		return tx.Delete(key)
	}
}

// compile validates the request, and returns the steps that follow the validation of its reads.
func (r *commitRequest) compile() (steps []step, err error) {
	if slices.Contains(r.Seen, nil) {
		return nil, errorf(codeInvalid, "%v", errReadSet)
	}
	for i, c := range r.Expect {
		if err := validateKey(c.Key); err != nil {
			return nil, fmt.Errorf("expect[%d]: %w", i, err)
		}
		if !c.Value.set {
			return nil, errorf(codeInvalid, "expect[%d]: the value is missing; null requires the key to be absent", i)
		}
		steps = append(steps, c.require)
	}
	for i := range r.Writes {
		s, err := r.Writes[i].compile()
		if err != nil {
			return nil, fmt.Errorf("writes[%d]: %w", i, err)
		}
		steps = append(steps, s)
	}
	if len(steps)+len(r.Seen) == 0 {
		return nil, errorf(codeInvalid, "the commit has no seen, expect or writes")
	}
	return steps, nil
}

func (c *call) commit() error {
	var request commitRequest
	body, err := c.readBody(bodyBytesMax)
	if err != nil {
		return err
	}
	if err := decodeRequest(body, &request); err != nil {
		return err
	}
	if len(request.Seen) > txn.TxnScansMax {
		return errorf(codeLimit, "seen has %d strings; the limit is %d", len(request.Seen), txn.TxnScansMax)
	}
	var needs footprint
	if c.client != nil {
		if c.r.Header[idempotencyHeader] == nil { // the client may have to repeat the request
			return refusef("a commit with %s needs an %s", callHeader, idempotencyHeader)
		}
		slot, err := c.recordSlot()
		if err != nil {
			return err
		}
		// A job must end before the record of another copy or of a cancellation can expire.
		c.timeout, needs = min(c.timeout, slot.ttl/2), request.footprint(slot)
	}
	at, err := c.await(body, needs, func(ctx context.Context, c *call) (any, error) {
		return c.runCommit(ctx, &request, body)
	})
	if err != nil {
		return err
	}
	return c.sendJSON(http.StatusOK, commitResponse{At: at.(timestamp)})
}

func (c *call) runCommit(ctx context.Context, request *commitRequest, body []byte) (timestamp, error) {
	c.takeCommitTurn(request)
	steps, err := request.compile()
	if err != nil {
		return 0, err
	}
	written := request.written()
	refusal := c.checkLinked(ctx, request.Raw, written.keys, written.ranges...)
	identity := []string{"commit"}
	validated, err := c.openCommitTurn(ctx, request)
	if err != nil {
		return c.rejectBesideTurn(ctx, identity, body, err)
	}
	return c.execute(ctx, identity, body, func(ctx context.Context, tx *clerk.Txn) error {
		if tx != validated {
			if err := c.validateReads(ctx, tx, request); err != nil {
				return err
			}
		}
		if refusal != nil {
			return refusal
		}
		for _, s := range steps {
			if err := s(ctx, tx); err != nil {
				return err
			}
		}
		return nil
	})
}

// validateReads repeats the reads of a commit. It must precede the writes, which the reads would otherwise see.
func (c *call) validateReads(ctx context.Context, tx *clerk.Txn, request *commitRequest) error {
	if slices.ContainsFunc(request.Seen, (*readSet).isToken) {
		return errorf(codeConflict, "the turn has ended, or belongs to another gateway; commit without it")
	}
	var keys []string
	for _, seen := range request.Seen {
		keys = append(keys, seen.keys...)
	}
	if err := c.prefetch(ctx, tx, keys); err != nil {
		return err
	}
	for _, seen := range request.Seen {
		scanned, err := seen.validate(ctx, tx)
		c.retained += scanned
		if err != nil {
			return err
		}
	}
	return nil
}

// prefetchBytesMax limits the values that one commit holds while it validates its read sets.
const prefetchBytesMax = bufferedBytesMax / 2

// prefetch reads keys into a transaction: in one round trip, or in smaller batches if the values exceed a response.
func (c *call) prefetch(ctx context.Context, tx *clerk.Txn, keys []string) error {
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys) > txn.TxnKeysMax {
		return &txn.LimitError{Name: "keys of a transaction", Limit: txn.TxnKeysMax, Actual: uint64(len(keys))}
	}
	for size, bytes := len(keys), 0; len(keys) > 0; {
		size = min(size, len(keys))
		values, err := tx.GetMulti(callopt.WithSplitReads(ctx, false), keys[:size]...)
		if errors.Is(err, txn.ErrLimit) && size > 1 {
			size /= 2
			continue
		}
		if err != nil {
			return err
		}
		for i, value := range values {
			bytes += len(value.Bytes)
			c.retained += len(keys[i]) + len(value.Bytes) + keyOverheadBytes
		}
		if bytes > prefetchBytesMax {
			return errorf(codeLimit, "the values of the keys in seen exceed the limit of %d bytes", prefetchBytesMax)
		}
		if bytes > c.prefetched { // a retry replaces the values of the previous run
			if err := c.reserve(bytes - c.prefetched); err != nil {
				return err
			}
			c.prefetched = bytes
		}
		keys = keys[size:]
	}
	return nil
}

// update runs a transaction and returns its timestamp.
func (c *call) update(ctx context.Context, run step) (timestamp, error) {
	if c.turn.isOpen() {
		if !c.turn.hasToken { // a conflict needs a record, whose key the turn may have reserved by now
			defer c.endTurn()
		}
		return c.turn.commit(ctx, run)
	}
	var last *clerk.Txn
	err := c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		last = tx
		return run(ctx, tx)
	})
	if err != nil {
		return 0, err
	}
	return timestamp(last.Timestamp()), nil
}
