package bench

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// operationsPerSecondMax is more than a run is expected to reach. It sizes the key space for inserts.
const operationsPerSecondMax = 200_000

// YCSB describes a core workload of YCSB. The shares of the operations add up to 1.
type YCSB struct {
	Records         int          `json:"records"`
	Fields          int          `json:"fields"`
	FieldBytes      int          `json:"field_bytes"`
	Read            float64      `json:"read"`
	Update          float64      `json:"update"`
	Insert          float64      `json:"insert"`
	Scan            float64      `json:"scan,omitempty"`
	ReadModifyWrite float64      `json:"read_modify_write"`
	Distribution    Distribution `json:"distribution"`
	// Skew replaces YCSB's constant of 0.99 if Distribution is Zipfian or Latest.
	Skew *float64 `json:"skew,omitempty"`
	// HotRecords and HotOperations are the parameters of Hotspot and Exponential, from 0 to 1.
	HotRecords    float64 `json:"hot_records,omitempty"`
	HotOperations float64 `json:"hot_operations,omitempty"`
	// A scan returns ScanMin to ScanMax records. ScanLengths is Zipfian, or empty for uniform.
	ScanMin     int          `json:"scan_min,omitempty"`
	ScanMax     int          `json:"scan_max,omitempty"`
	ScanLengths Distribution `json:"scan_lengths,omitempty"`
	// If FieldLengths is Uniform or Zipfian, a field has FieldBytesMin to FieldBytes bytes. If it is empty, all have FieldBytes.
	FieldLengths  Distribution `json:"field_lengths,omitempty"`
	FieldBytesMin int          `json:"field_bytes_min,omitempty"`
	// Ordered makes the keys ascend with the records' numbers. By default they are scattered.
	Ordered bool `json:"ordered,omitempty"`
}

// theta returns the skew of the distribution, or 0 if it is not a Zipfian one.
func (y *YCSB) theta() float64 {
	switch {
	case !y.isZipfian():
		return 0
	case y.Skew != nil:
		return *y.Skew
	default:
		return zipfianTheta
	}
}

func (y *YCSB) isZipfian() bool { return y.Distribution == Zipfian || y.Distribution == Latest }

// insertKeys returns how many keys a run of YCSB reserves for inserts: twice as many as it can be expected to need, and some more
// for a short run. Beyond that, inserts overwrite the oldest inserted records.
func (o Options) insertKeys() int {
	if o.YCSB == nil || !(o.YCSB.Insert > 0) {
		return 0
	}
	rate := cmp.Or(o.Rate, o.Offered, operationsPerSecondMax)
	measured := rate * o.Duration.Seconds()
	if o.Operations > 0 {
		measured = min(measured, float64(o.Operations))
	}
	operations := min(rate*o.WarmUp.Seconds()+measured, float64(o.RecordMax), keysMax)
	return 100 + int(min(2*o.YCSB.Insert, 1)*operations)
}

// ycsb runs a core workload of YCSB. A record is one key with all its fields, so an update writes them all.
type ycsb struct {
	keys    *Keyspace
	options YCSB
	records *recordChooser
}

func newYCSB(options Options, keys *Keyspace) *ycsb {
	// A run of a fixed duration has no operation count. YCSB's standard files have as many operations as records.
	operations := min(cmp.Or(options.Operations, options.YCSB.Records), options.RecordMax)
	return &ycsb{keys: keys, options: *options.YCSB, records: newRecordChooser(*options.YCSB, operations)}
}

func (w *ycsb) initial(key int) []byte { return w.value(rand.New(rand.NewPCG(uint64(key), 0))) }

// value returns a record of random bytes.
func (w *ycsb) value(random *rand.Rand) []byte {
	size := w.options.Fields * w.options.FieldBytes
	if w.options.FieldLengths != "" {
		size = 0
		for range w.options.Fields {
			size += w.options.FieldLengths.length(random, w.options.FieldBytesMin, w.options.FieldBytes)
		}
	}
	return benchload.Value(random, size)
}

func (w *ycsb) operation(ctx context.Context, c *caller) error {
	share := c.random.Float64()
	share -= w.options.Insert
	if share < 0 {
		c.outcome.typeName = "Insert"
		record := w.records.beginInsert()
		defer w.records.endInsert(record)
		return w.put(ctx, c, w.oid(record))
	}
	oid := w.oid(w.records.choose(c.random))
	share -= w.options.Update
	if share < 0 {
		c.outcome.typeName = "Update"
		return w.put(ctx, c, oid)
	}
	share -= w.options.Scan
	if share < 0 {
		c.outcome.typeName = "Scan"
		return w.scan(ctx, c, oid)
	}
	if share < w.options.ReadModifyWrite {
		c.outcome.typeName = "ReadModifyWrite"
		return w.readModifyWrite(ctx, c, oid)
	}
	c.outcome.typeName = "Read"
	return ignoreMissing(c.get(ctx, oid))
}

// ignoreMissing accepts a record whose insert has failed, or is newer than a stale snapshot. The check of the history
// finds those that are wrongly missing.
func ignoreMissing(err error) error {
	if errors.Is(err, clerk.ErrNotFound) {
		return nil
	}
	return err
}

func (w *ycsb) oid(record uint64) string {
	if loaded, names := uint64(w.options.Records), uint64(w.keys.names); record >= names {
		record = loaded + (record-loaded)%(names-loaded)
	}
	return w.keys.oid(int(record))
}

// put writes a record without reading it.
func (w *ycsb) put(ctx context.Context, c *caller, oid string) error {
	return c.put(ctx, oid, w.value(c.random))
}

// scan reads the records from one on in the order of their names, in a snapshot.
func (w *ycsb) scan(ctx context.Context, c *caller, from string) error {
	within := clerk.Prefix(w.keys.prefix + "/")
	within.From = from
	limit := w.options.ScanLengths.length(c.random, w.options.ScanMin, w.options.ScanMax)
	return c.view(ctx, func(s *clerk.Snapshot) error {
		for _, err := range s.Scan(ctx, within, clerk.ScanOptions{Limit: limit}) {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *ycsb) readModifyWrite(ctx context.Context, c *caller, oid string) error {
	value := w.value(c.random)
	return c.update(ctx, func(tx *clerk.Txn) error {
		if _, err := c.getToWrite(ctx, tx, oid); ignoreMissing(err) != nil {
			return err
		}
		return tx.Put(oid, value)
	})
}

func (*ycsb) final(int, []byte) {}

// audit has nothing to add to the check of the history, which covers the final values too.
func (*ycsb) audit() error { return nil }
