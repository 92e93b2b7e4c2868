package clerk

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/text/keytext"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Expect makes the commit conditional: the key must have this value before the transaction's own writes, or be absent
// if value is nil. An empty value is not nil. The shard evaluates the condition during validation, so it costs no extra
// round trip.
//
// If the condition fails, the transaction has no effect, and Commit and Update return a *ConditionError with the actual
// value.
func (t *Txn) Expect(oid string, value []byte) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if err := checkSizes(oid, value); err != nil {
		return t.poison(err)
	}
	condition := txn.Condition{OID: oid, Present: value != nil, Value: bytes.Clone(value)}
	if old, again := t.conditions[oid]; again {
		if !holds(old, Value{Present: condition.Present, Bytes: value}) {
			return t.poison(fmt.Errorf("%w: %s is expected to have two different values",
				ErrCondition, keytext.Quote(oid)))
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

// CompareAndSet writes a key if its value is old, and otherwise returns a *ConditionError with the actual value. A nil
// old requires the key to be absent, and a nil value deletes it. An empty value is not nil.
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

// checkFeatures returns ErrUpgrade unless the shards support the transaction's atomic operations, conditions and
// expiry, which an older server would silently ignore. A server that supports scans supports those too. Each shard is
// probed once, with a scan of one of the transaction's own keys, since the user may not read others. A server that
// denies access supports them as well, and the commit then gets the proper error.
func (c *Clerk) checkFeatures(ctx context.Context, all content) error {
	if err := c.checkFormatLimits(ctx, all); err != nil {
		return err
	}
	var oids []string
	probe := func(oid string) {
		if _, known := c.upgraded.Load(c.ShardOf(oid)); !known {
			oids = append(oids, oid)
		}
	}
	if c.options.ConsistentReads && len(all.writes)+len(all.conditions) > 0 {
		for i := range all.reads { // a value from a snapshot can be validated only by its fingerprint
			probe(all.reads[i].OID)
		}
	}
	for i := range all.conditions {
		probe(all.conditions[i].OID)
	}
	for i := range all.writes {
		if write := &all.writes[i]; write.Kind > txn.Delete || write.Lasts > 0 || write.Until > 0 {
			probe(write.OID)
		}
	}
	err := c.readAll(ctx, oids, featureProbe, func(p *readPart) error {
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

// featureProbe returns a scan of the first key, whose response shows what a shard supports. Any shard serves it.
func featureProbe(oids []string) *pb.Request {
	own := Key(oids[0])
	scan := &pb.ScanRequest{From: []byte(own.From), To: []byte(own.To), NamesOnly: true, Limit: 1}
	return &pb.Request{Body: &pb.Request_Scan{Scan: scan}}
}
