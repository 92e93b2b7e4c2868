package history

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"

	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/txn"
)

// Hash returns a hash of the whole replicated state. It is equal on all replicas that have applied the same operations.
// It takes time linear in the state; Snapshot().Hash() returns the same and may run concurrently with other methods.
func (s *State) Hash() [sha256.Size]byte {
	d := s.snapshotData()
	d.order = s.objects.order.copyLeaves()
	return d.hash()
}

// Hash returns the State's Hash at the time of the snapshot.
func (snap *Snapshot) Hash() [sha256.Size]byte { return snap.data.hash() }

func (d *snapshotData) hash() [sha256.Size]byte {
	sum := digest{hash: sha256.New()}
	// The digest takes every record and cannot fail.
	_ = d.each(func(r Record) error {
		sum.record(r)
		return nil
	})
	return [sha256.Size]byte(sum.hash.Sum(nil))
}

// digest hashes records in an unambiguous encoding: fields cannot run into each other.
type digest struct {
	hash   hash.Hash
	buffer []byte
}

func (d *digest) record(r Record) {
	d.buffer = d.buffer[:0]
	switch r := r.(type) {
	case Header:
		d.header(r)
	case Object:
		d.object(r)
	case Prepared:
		d.numbers('P', uint64(r.Op))
		d.transaction(r.Txn)
	case Decision:
		d.numbers('D', uint64(r.Status), uint64(r.Reason), uint64(r.Op), flag(r.Ended), flag(r.Closed))
		d.attempt(r.Attempt)
		d.shards(r.Participants)
	case ReadStamp:
		d.numbers('R', uint64(r.TS))
		d.text(r.OID)
	}
	d.hash.Write(d.buffer)
}

func (d *digest) header(h Header) {
	d.numbers('H', uint64(h.Shard), uint64(h.Applied), h.LeadNumber, h.LeadView, uint64(h.Floor), uint64(h.Threshold),
		uint64(h.VersionHorizon), uint64(h.RecordHorizon), uint64(h.ReadStampLow), flag(h.Owned), h.MapVersion,
		h.InvariantBreaks, uint64(len(h.Slots)))
	if h.Format > formatFirst {
		d.numbers(uint64(h.Format), h.Commits)
	}
	if m := &h.Move; h.Format >= FormatMoves {
		d.numbers(uint64(h.ImportHorizon), m.Number, uint64(m.Phase), uint64(m.Horizon), uint64(m.Cut),
			uint64(m.Position.UpTo), uint64(m.Position.KeyUpTo), flag(m.Position.AllKeys))
		d.text(m.Position.Key)
	}
	if h.Format > FormatMoves {
		d.numbers(flag(h.MovesEnabled))
	}
	if h.Format >= formatLineage {
		d.lineage(h.Lineage)
		d.lineage(h.CopyLineage)
	}
	d.buffer = slices.Grow(d.buffer, 8*len(h.Slots))
	for _, slot := range h.Slots {
		d.numbers(uint64(slot))
	}
	if h.Plan.ByHash() {
		return
	}
	if h.Plan.Tags {
		d.numbers('T')
	}
	d.numbers(uint64(len(h.Plan.Splits)))
	for _, split := range h.Plan.Splits {
		d.text(split)
	}
	for _, pin := range h.Plan.Pins {
		d.numbers(uint64(pin.Slot))
		d.text(pin.OID)
	}
}

func (d *digest) lineage(spans lineage.Lineage) {
	d.numbers(uint64(len(spans)))
	for _, span := range spans {
		d.numbers(span.Term, uint64(span.After), uint64(span.UpTo))
	}
}

func (d *digest) object(o Object) {
	d.numbers('O', uint64(len(o.Versions)))
	d.text(o.OID)
	for _, v := range o.Versions {
		d.numbers(uint64(v.TS), uint64(v.Installed))
		d.kind(v.Kind, uint64(v.Expires), v.Print)
		d.text(string(v.Value))
	}
}

func (d *digest) transaction(t *txn.Transaction) {
	d.attempt(t.Attempt)
	d.shards(t.Participants)
	d.numbers(t.MapVersion, uint64(len(t.Reads)), uint64(len(t.Writes)))
	for _, r := range t.Reads {
		d.numbers(uint64(r.Version), uint64(r.At), uint64(r.Shard))
		d.text(r.OID)
	}
	for _, w := range t.Writes {
		d.kind(w.Kind, w.Lasts, 0)
		d.text(w.OID)
		d.text(string(w.Value))
	}
	for _, attempt := range t.Dependencies {
		d.numbers('A')
		d.attempt(attempt)
	}
}

// kind hashes a write's kind. It includes the expiry and fingerprint only if one is set, so that plain writes hash as
// in older releases.
func (d *digest) kind(kind txn.WriteKind, expires, fingerprint uint64) {
	if expires|fingerprint == 0 {
		d.numbers(uint64(kind))
	} else {
		d.numbers(uint64(kind)|1<<8, expires, fingerprint)
	}
}

func (d *digest) attempt(a txn.Attempt) {
	d.buffer = append(d.buffer, a.ID.Clerk[:]...)
	d.numbers(a.ID.Sequence, uint64(a.ID.Home), uint64(a.Number), uint64(a.TS))
}

func (d *digest) shards(shards []txn.ShardID) {
	d.numbers(uint64(len(shards)))
	for _, shard := range shards {
		d.numbers(uint64(shard))
	}
}

func (d *digest) numbers(numbers ...uint64) {
	for _, n := range numbers {
		d.buffer = binary.BigEndian.AppendUint64(d.buffer, n)
	}
}

func (d *digest) text(s string) {
	d.numbers(uint64(len(s)))
	d.buffer = append(d.buffer, s...)
}

func flag(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
