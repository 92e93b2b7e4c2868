package historyfile

import (
	"encoding/binary"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// flags packs booleans into a number, the first into the lowest bit.
func flags(bits ...bool) (packed uint64) {
	for i, set := range bits {
		if set {
			packed |= 1 << i
		}
	}
	return packed
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, number := range numbers {
		b = binary.AppendUvarint(b, number)
	}
	return b
}

func appendString(b []byte, text string) []byte {
	return append(appendNumbers(b, uint64(len(text))), text...)
}

func appendSeed(b []byte, s Seed) []byte {
	return appendNumbers(appendWrite(b, s.Put), uint64(s.Version), uint64(s.Expires))
}

func appendWrite(b []byte, w check.Write) []byte {
	bounded := w.Entry != nil && w.Entry.Bounds != nil
	b = appendNumbers(appendString(b, w.OID), w.Value, flags(w.Delete, w.Entry != nil, bounded))
	if e := w.Entry; e != nil {
		b = appendString(appendNumbers(b, uint64(e.Kind), e.Lasts), string(e.Value))
	}
	if bounded {
		b = appendNumbers(b, uint64(w.Entry.Bounds.Lower), uint64(w.Entry.Bounds.Upper))
	}
	return b
}

func appendTransaction(b []byte, t *check.Transaction) []byte {
	b = appendNumbers(b, uint64(t.TS), flags(t.Snapshot), uint64(len(t.Reads)))
	for _, r := range t.Reads {
		b = appendNumbers(appendString(b, r.OID), uint64(r.Version), r.Value, flags(r.Present, r.AnyVersion))
	}
	b = appendNumbers(b, uint64(len(t.Ranges)))
	for _, within := range t.Ranges {
		b = appendString(appendString(b, within.From), within.To)
	}
	b = appendNumbers(b, uint64(len(t.Writes)))
	for _, w := range t.Writes {
		b = appendWrite(b, w)
	}
	return b
}

// decoder reads the body of a record. Its results do not refer to the body.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) isComplete() bool { return !d.failed && len(d.rest) == 0 }

func (d *decoder) number() uint64 {
	number, size := binary.Uvarint(d.rest)
	d.rest, d.failed = d.rest[max(size, 0):], d.failed || size <= 0
	return number
}

func (d *decoder) flags() (first, second, third bool) {
	packed := d.number()
	return packed&1 != 0, packed&2 != 0, packed&4 != 0
}

func (d *decoder) text() (text string) {
	size := d.number()
	if d.failed = d.failed || size > uint64(len(d.rest)); !d.failed {
		text, d.rest = string(d.rest[:size]), d.rest[size:]
	}
	return text
}

func decodeList[T any](d *decoder, element func() T) (list []T) {
	for count := d.number(); count > 0 && !d.failed; count-- {
		list = append(list, element())
	}
	return list
}

func (d *decoder) seed() Seed {
	return Seed{Put: d.write(), Version: txn.Timestamp(d.number()), Expires: txn.Timestamp(d.number())}
}

func (d *decoder) write() check.Write {
	w := check.Write{OID: d.text(), Value: d.number(), Hashed: true}
	deletes, hasEntry, bounded := d.flags()
	w.Delete = deletes
	if hasEntry {
		w.Entry = &txn.WriteEntry{
			OID: w.OID, Kind: txn.WriteKind(d.number()), Lasts: d.number(), Value: []byte(d.text()),
		}
	}
	if hasEntry && bounded {
		w.Entry.Bounds = &txn.Bounds{Lower: int64(d.number()), Upper: int64(d.number())}
	}
	return w
}

func (d *decoder) read() check.Read {
	r := check.Read{OID: d.text(), Version: txn.Timestamp(d.number()), Value: d.number()}
	r.Present, r.AnyVersion, _ = d.flags()
	return r
}

func (d *decoder) transaction() check.Transaction {
	t := check.Transaction{TS: txn.Timestamp(d.number())}
	t.Snapshot, _, _ = d.flags()
	t.Reads = decodeList(d, d.read)
	t.Ranges = decodeList(d, func() txn.Range { return txn.Range{From: d.text(), To: d.text()} })
	t.Writes = decodeList(d, d.write)
	return t
}
