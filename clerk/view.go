package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Snapshot reads all objects as of one timestamp. It must be used by one goroutine.
type Snapshot struct {
	clerk     *Clerk
	timestamp txn.Timestamp
	anywhere  bool   // any replica may answer; see ViewAgo
	estimated bool   // the timestamp may not have been issued
	reads     []Read // only for Hooks.Viewed, like ranges
	ranges    []Range
}

// View runs a read-only function on one snapshot, taken after View was called. The snapshot contains every commit
// that was acknowledged before the call. View never conflicts with other transactions. The function runs once, and
// its error is returned unchanged.
func (c *Clerk) View(ctx context.Context, read func(*Snapshot) error) error {
	began := c.env.Now()
	timestamp, err := c.timestamp(ctx)
	if err != nil {
		return err
	}
	return c.viewAt(began, &Snapshot{clerk: c, timestamp: timestamp}, read)
}

// ViewAt is View at an earlier timestamp: that of a transaction (Txn.Timestamp) or of another View (Snapshot.Timestamp).
// The snapshot contains that transaction and all that come before it in the order of all transactions.
//
// It returns ErrFutureTimestamp at once if the timestamp was not issued yet. The reads return ErrSnapshotTooOld if the
// shards do not keep any more what they need for it; the error says for how long they keep it.
func (c *Clerk) ViewAt(ctx context.Context, timestamp txn.Timestamp, read func(*Snapshot) error) error {
	began := c.env.Now()
	newest, err := c.timestamp(ctx)
	switch {
	case err != nil:
		return err
	case timestamp > newest:
		return fmt.Errorf("%w: %d; the newest one is %d", ErrFutureTimestamp, timestamp, newest)
	case timestamp == 0:
		return fmt.Errorf("%w: 0 is before every transaction", ErrSnapshotTooOld)
	}
	return c.viewAt(began, &Snapshot{clerk: c, timestamp: timestamp}, read)
}

// Snapshot returns a snapshot of now, from which the transaction can read what others may change before it commits. Its reads
// cause no conflicts, so it is for what need not be true any more then, such as a list to choose from. It does not see the
// transaction's own writes. The transaction comes after the snapshot in the order of all transactions.
func (t *Txn) Snapshot(ctx context.Context) (*Snapshot, error) {
	if err := t.enter(); err != nil {
		return nil, err
	}
	defer t.leave()
	began := t.clerk.env.Now()
	timestamp, err := t.clerk.timestamp(ctx)
	if err != nil {
		return nil, err
	}
	t.snapshotted = true
	s := &Snapshot{clerk: t.clerk, timestamp: timestamp}
	if t.clerk.options.Hooks.Viewed != nil {
		t.snapshots = append(t.snapshots, func() { s.viewed(began) })
	}
	return s, nil
}

func (c *Clerk) viewAt(began time.Time, snapshot *Snapshot, read func(*Snapshot) error) error {
	if err := read(snapshot); err != nil {
		return err
	}
	snapshot.viewed(began)
	return nil
}

// viewed tells the hook what was read.
func (s *Snapshot) viewed(began time.Time) {
	if viewed := s.clerk.options.Hooks.Viewed; viewed != nil {
		viewed(Viewed{Timestamp: s.timestamp, Reads: s.reads, Ranges: s.ranges, Began: began, Answered: s.clerk.env.Now()})
	}
}

// Timestamp returns the snapshot's place in the order of all transactions.
func (s *Snapshot) Timestamp() txn.Timestamp { return s.timestamp }

// Get returns the value of an object in the snapshot, or ErrNotFound if it has none. The value must not be changed.
func (s *Snapshot) Get(ctx context.Context, oid string) ([]byte, error) {
	values, err := s.GetMulti(ctx, oid)
	if err != nil {
		return nil, err
	}
	if !values[0].Present {
		return nil, fmt.Errorf("%w: %.100q", ErrNotFound, oid)
	}
	return values[0].Bytes, nil
}

// GetMulti returns the values of several objects in the snapshot, in the order of oids. It returns a
// *txn.LimitError for an invalid oid, and when one shard would have to read more than 10,000 objects or answer with
// more than 16 MiB; read the objects in smaller batches then, from the same snapshot.
func (s *Snapshot) GetMulti(ctx context.Context, oids ...string) ([]Value, error) {
	places := make(map[string]int, len(oids))
	different := make([]string, 0, len(oids))
	for _, oid := range oids {
		if err := txn.CheckOID(oid); err != nil {
			return nil, err
		}
		if _, twice := places[oid]; !twice {
			places[oid] = len(different)
			different = append(different, oid)
		}
	}
	found := make([]Value, len(different))
	if err := s.fetch(ctx, different, func(oid string, value *pb.Value) {
		found[places[oid]] = valueOf(value.GetPresent(), value.GetValue())
	}); err != nil {
		return nil, err
	}
	values := make([]Value, len(oids))
	for i, oid := range oids {
		values[i] = found[places[oid]]
	}
	return values, nil
}

// Objects returns those of some objects that exist in the snapshot, by their names. It says more about each than GetMulti, and returns the
// same errors.
func (s *Snapshot) Objects(ctx context.Context, oids ...string) (map[string]Object, error) {
	different := slices.Compact(slices.Sorted(slices.Values(oids)))
	for _, oid := range different {
		if err := txn.CheckOID(oid); err != nil {
			return nil, err
		}
	}
	found := make(map[string]Object, len(different))
	err := s.fetch(ctx, different, func(oid string, value *pb.Value) {
		if value.GetPresent() {
			found[oid] = objectOf(oid, value)
		}
	})
	return found, err
}

func (s *Snapshot) fetch(ctx context.Context, oids []string, take func(oid string, value *pb.Value)) error {
	return s.clerk.readAll(ctx, oids, func(part []string) *pb.Request {
		return &pb.Request{Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{
			Timestamp: uint64(s.timestamp), Oids: oidBytes(part), Anywhere: s.anywhere, Estimated: s.estimated,
		}}}
	}, func(p *part) error {
		part, values := p.oids, p.response.GetSnapshot().GetValues()
		if len(values) != len(part) {
			return fmt.Errorf("%w: %d values for %d objects", ErrRefused, len(values), len(part))
		}
		for i, value := range values {
			take(part[i], value)
			if s.clerk.options.Hooks.Viewed != nil {
				s.reads = append(s.reads, Read{
					OID: part[i], Version: txn.Timestamp(value.GetVersion()), Value: valueOf(value.GetPresent(), value.GetValue()),
				})
			}
		}
		return nil
	})
}

// Get reads one object. It is a View of one key, and so strictly serializable.
func (c *Clerk) Get(ctx context.Context, oid string) ([]byte, error) {
	values, err := c.GetMulti(ctx, oid)
	if err != nil {
		return nil, err
	}
	if !values[0].Present {
		return nil, fmt.Errorf("%w: %.100q", ErrNotFound, oid)
	}
	return values[0].Bytes, nil
}

// GetMulti reads several objects from one snapshot. If the snapshot becomes too old meanwhile, GetMulti begins
// again with a new one. For more objects than Snapshot.GetMulti allows, use View.
func (c *Clerk) GetMulti(ctx context.Context, oids ...string) (values []Value, err error) {
	for {
		err = c.View(ctx, func(s *Snapshot) (err error) {
			values, err = s.GetMulti(ctx, oids...)
			return err
		})
		if !errors.Is(err, ErrSnapshotTooOld) || ctx.Err() != nil {
			return values, err
		}
	}
}

// GetLatest reads one object from its shard's primary, without a timestamp. It is linearizable for that object, but
// not part of the order of all transactions: two GetLatest calls for two objects may see two transactions in an
// order that no transaction sees.
func (c *Clerk) GetLatest(ctx context.Context, oid string) ([]byte, error) {
	if err := txn.CheckOID(oid); err != nil {
		return nil, err
	}
	var found *pb.Value
	err := c.readAll(ctx, []string{oid}, func(part []string) *pb.Request {
		return &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Mode: pb.ReadMode_READ_MODE_LATEST, Oids: oidBytes(part)}}}
	}, func(p *part) error {
		if values := p.response.GetRead().GetValues(); len(values) == 1 {
			found = values[0]
			return nil
		}
		return fmt.Errorf("%w: no value", ErrRefused)
	})
	if err != nil {
		return nil, err
	}
	if !found.GetPresent() {
		return nil, fmt.Errorf("%w: %.100q", ErrNotFound, oid)
	}
	return valueOf(true, found.GetValue()).Bytes, nil
}
