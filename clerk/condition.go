package clerk

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Expect lets the transaction commit only if an object has this value then, before the transaction's own writes; or, if value is
// nil, only if the object is not there. An empty value is not nil. The object's shard looks when it decides about the
// transaction, so that takes no more time than a Put.
//
// Otherwise Commit and Update return a *ConditionError with the value that was found, and nothing happened.
func (t *Txn) Expect(oid string, value []byte) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if err := checkSizes(oid, value); err != nil {
		return t.refuse(err)
	}
	condition := txn.Condition{OID: oid, Present: value != nil, Value: bytes.Clone(value)}
	if old, again := t.conditions[oid]; again {
		if !holds(old, Value{Present: condition.Present, Bytes: value}) {
			return t.refuse(fmt.Errorf("%w: %.100q is expected to have two different values", ErrCondition, oid))
		}
		return nil
	}
	if err := t.count(oid, len(oid)+len(value)); err != nil {
		return err
	}
	if t.conditions == nil {
		t.conditions = map[string]txn.Condition{}
	}
	t.conditions[oid] = condition
	return nil
}

func holds(condition txn.Condition, found Value) bool {
	return condition.Present == found.Present && bytes.Equal(condition.Value, found.Bytes)
}

// CompareAndSet writes an object if it has the value old, and otherwise returns a *ConditionError with the value that was found.
// If old is nil, the object must not be there; if value is nil, it is deleted. An empty value is not nil.
func (c *Clerk) CompareAndSet(ctx context.Context, oid string, old, value []byte) error {
	return c.Update(ctx, func(t *Txn) error {
		if err := t.Expect(oid, old); err != nil {
			return err
		}
		if value == nil {
			return t.Delete(oid)
		}
		return t.Put(oid, value)
	})
}

// explainedMax is how many of the objects are read for which a shard has refused a transaction. There may be thousands.
const explainedMax = 8

// explain finds out what is wrong with the objects for which a shard has refused the transaction. The shard has looked at values
// that may never commit. So explain reads them as of a moment at which all that the transaction has read was true. If it finds
// nothing wrong, it returns the refusal: another try may succeed.
func (t *Txn) explain(ctx context.Context, refusal *AbortedError) error {
	timestamp, err := t.recheck(ctx)
	if err == nil && timestamp == 0 { // the transaction has read nothing
		timestamp, err = t.clerk.timestamp(ctx)
	}
	if conflict, _ := conflictIn(err); conflict != nil {
		return conflict
	}
	oids := refusal.Verdict.OIDs[:min(len(refusal.Verdict.OIDs), explainedMax)]
	var values []Value
	if err == nil {
		values, err = (&Snapshot{clerk: t.clerk, timestamp: timestamp}).GetMulti(ctx, oids...)
	}
	if err != nil {
		return unexplained(refusal, err)
	}
	for i, oid := range oids {
		if condition, ok := t.conditions[oid]; ok && !holds(condition, values[i]) {
			return &ConditionError{OID: oid, Found: values[i]}
		}
		if write, ok := t.writes[oid]; ok {
			if _, err := made(values[i], write, nil); err != nil {
				return err
			}
		}
	}
	return refusal
}

// unexplained is the error when what a refusal was for could not be read.
func unexplained(refusal *AbortedError, why error) error {
	var unknown *UnknownError
	if errors.As(why, &unknown) { // that was only the check of the reads
		why = unknown.Cause
	}
	refusal.Cause = why
	return refusal
}

// ensureKnown returns an ErrUpgrade unless the shards know the changes, conditions and expiry of a transaction. An older server
// would overlook some of them. One that answers a scan knows them, and is asked once, for a name that the transaction has: users may
// not read others. One that refuses a user knows them too, and the transaction gets the refusal that fits it.
func (c *Clerk) ensureKnown(ctx context.Context, all content) error {
	var oids []string
	ask := func(oid string) {
		if _, known := c.upgraded.Load(c.ShardOf(oid)); !known {
			oids = append(oids, oid)
		}
	}
	for i := range all.conditions {
		ask(all.conditions[i].OID)
	}
	for i := range all.writes {
		if write := &all.writes[i]; write.Kind > txn.Delete || write.Lasts > 0 || write.Until > 0 {
			ask(write.OID)
		}
	}
	err := c.readAll(ctx, oids, func(oids []string) *pb.Request {
		own := Key(oids[0])
		return &pb.Request{Body: &pb.Request_Scan{Scan: &pb.ScanRequest{From: []byte(own.From), To: []byte(own.To), NamesOnly: true, Limit: 1}}}
	}, func(p *part) error {
		c.upgraded.Store(uint32(p.shard), true)
		return nil
	})
	if errors.Is(err, route.ErrVersion) || errors.Is(err, route.ErrInvalidArgument) {
		return fmt.Errorf("%w: %w", ErrUpgrade, err)
	}
	if errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}
