package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// Most keys hold lists of runs: a run writes or appends its number, in four bytes, so a value identifies the runs that
// produced it. The other keys hold decimal numbers. A run that writes a number also writes a list.

func isNumber(oid string) bool { return strings.HasPrefix(oid, "number") }

// updatePlan describes the operations of an update.
type updatePlan struct {
	reads         []string
	expects       []observation
	deletedRanges []txn.Range // deleted before the writes
	writes        []write
	// scans is the number of writes that precede a scan, or -1 for no scan.
	scans int
	// after means that the update reads its own writes at the end.
	after  bool
	stamps stampPlan
}

// write is one write of an update.
type write struct {
	kind   txn.WriteKind
	oid    string
	number int64
	ttl    time.Duration // the TTL; 0: none
	large  bool          // the value is a third of the size limit instead of the number
	within bool          // AddWithin, with bounds of plus and minus boundMost
	// bounded selects AddBounded, with the same bounds.
	bounded bool
}

const boundMost = 25

func (c *cluster) randomPlan() updatePlan {
	p, w := &c.params, updatePlan{scans: -1}
	if !c.random.Chance(p.Blind) {
		w.reads = c.randomReadKeys(p.ReadsMax)
	}
	scans := c.random.Chance(p.Scans)
	if (scans || len(w.reads) > 0) && c.random.Chance(p.ReadOnly) {
		if scans {
			w.scans = 0
		}
		return w
	}
	deletes, lists := 0, c.randomKeys(p.WritesMax)
	if c.random.Chance(p.Deletes) {
		deletes = c.random.Below(len(lists)) // at least one value is written, which identifies the run
	}
	for i, oid := range lists {
		next := write{kind: txn.Put, oid: oid}
		if i < deletes {
			next.kind = txn.Delete
		} else if c.random.Chance(p.Changes) {
			next.kind = []txn.WriteKind{txn.Put, txn.SetIfAbsent, txn.Append, txn.Append}[c.random.Below(4)]
			next.ttl = c.randomTTL(next.kind)
		}
		w.writes = append(w.writes, next)
	}
	if c.random.Chance(p.Changes) {
		w.writes = append(w.writes, c.randomNumericWrites()...)
	}
	if c.random.Chance(p.Changes / 4) {
		w.expects = append(w.expects, c.lastSeen[c.random.Below(len(c.lastSeen))])
	}
	if c.random.Chance(p.Changes / 8) {
		w.deletedRanges = append(w.deletedRanges, c.randomRange())
	}
	if scans {
		w.scans = c.random.Between(0, len(w.writes))
	}
	if scans && len(w.deletedRanges) > 0 { // a scan would not see the keys that were deleted
		w.scans = len(w.writes)
	}
	w.after = c.random.Chance(p.Changes / 4)
	return w
}

// randomReadKeys draws keys to read, sometimes including a numeric one.
func (c *cluster) randomReadKeys(most int) []string {
	oids := c.randomKeys(most)
	if len(c.numericKeys) > 0 && c.random.Below(3) == 0 {
		oids = append(oids, c.numericKeys[c.random.Below(len(c.numericKeys))])
	}
	return oids
}

// randomTTL draws the TTL of a Put or SetIfAbsent.
func (c *cluster) randomTTL(kind txn.WriteKind) time.Duration {
	if kind != txn.Put && kind != txn.SetIfAbsent || c.random.Below(2) == 0 {
		return 0
	}
	return c.random.Span(time.Millisecond, 300*time.Millisecond)
}

// randomNumericWrites draws one or two writes of one numeric key. A few of them are invalid for its value.
func (c *cluster) randomNumericWrites() (writes []write) {
	oid := c.numericKeys[c.random.Below(len(c.numericKeys))]
	for range c.random.Between(1, 5)/4 + 1 {
		next := write{oid: oid, number: int64(c.random.Between(-20, 20))}
		switch draw := c.random.Below(24); {
		case draw < 4:
			next.kind = txn.Put
		case draw == 4:
			next.kind = txn.Delete
		case draw == 5:
			next.kind = txn.Append // can produce a value such as "3-5", which is not a number
		case draw < 9:
			next.kind = txn.SetIfAbsent
		default:
			next.kind = []txn.WriteKind{txn.Add, txn.Max, txn.Min}[draw%3]
		}
		next.ttl = c.randomTTL(next.kind)
		next.within = next.kind == txn.Add && c.random.Chance(c.params.Within)
		if c.params.Limits > 0 && c.random.Chance(c.params.Limits) {
			c.nearLimit(&next)
		} else if c.params.bounded > 0 && c.random.Chance(c.params.bounded) {
			next = write{kind: txn.Add, oid: oid, number: next.number, bounded: true}
		}
		writes = append(writes, next)
	}
	return writes
}

// nearLimit changes a write so that only a few such writes fit together: the first numeric key overflows, and the
// second becomes too long.
func (c *cluster) nearLimit(w *write) {
	w.within = false
	if w.oid == c.numericKeys[0] {
		w.number = []int64{math.MaxInt64, math.MinInt64}[c.random.Below(2)] / int64(c.random.Between(1, 3))
	} else if w.kind > txn.Delete && w.kind != txn.SetIfAbsent {
		w.kind, w.large = txn.Append, true
	}
}

// execute runs the plan of an update once.
func (c *cluster) execute(ctx context.Context, tx *clerk.Txn, r *run, plan *updatePlan) error {
	if len(plan.reads) > 0 {
		get := tx.GetMulti
		if r.number%4 == 0 { // whether or not the run writes the keys
			get = tx.GetMultiForUpdate
		}
		seen, err := readWith(ctx, get, plan.reads)
		if err != nil {
			return err
		}
		r.seen = append(r.seen, seen...)
	}
	if err := plan.expect(tx); err != nil {
		return err
	}
	if err := c.putStamped(tx, r); err != nil {
		return err
	}
	for _, within := range plan.deletedRanges {
		if _, err := tx.DeleteRange(ctx, within); err != nil {
			return err
		}
	}
	var own []string
	for i := 0; i <= len(plan.writes); i++ {
		if i == plan.scans {
			seesAllWrites := i == len(plan.writes) && plan.stamps.isEmpty()
			scanned, err := c.randomScan(ctx, tx.Scan, own, seesAllWrites)
			if err != nil {
				return err
			}
			r.scans = append(r.scans, scanned)
		}
		if i < len(plan.writes) {
			own = append(own, plan.writes[i].oid)
			if err := c.write(ctx, tx, r, plan, &plan.writes[i]); err != nil {
				return err
			}
		}
	}
	if plan.after && len(own) > 0 {
		after, err := readWith(ctx, tx.GetMulti, own)
		r.after = append(r.after, after...)
		return err
	}
	return nil
}

// expect adds the conditions of the plan.
func (p *updatePlan) expect(tx *clerk.Txn) error {
	for _, seen := range p.expects {
		if err := tx.Expect(seen.oid, seen.bytes()); err != nil {
			return err
		}
	}
	return nil
}

// write does one write of an update.
func (c *cluster) write(ctx context.Context, tx *clerk.Txn, r *run, plan *updatePlan, w *write) error {
	if w.bounded && plan.writesOnce(w.oid) {
		r.bounded = append(r.bounded, w.oid)
	}
	if !w.within {
		return w.do(tx, r.number)
	}
	sum, err := tx.AddWithin(ctx, w.oid, w.number, -boundMost, boundMost)
	if !plan.writesOnce(w.oid) {
		return err
	}
	switch {
	case err == nil:
		r.after = append(r.after, observation{oid: w.oid, present: true, value: strconv.FormatInt(sum, 10)})
		if max(sum, -sum) > boundMost {
			c.problem("AddWithin returned %d for %s, which is out of bounds", sum, w.oid)
		}
	case errors.Is(err, clerk.ErrBounds):
		seen, again := readWith(ctx, tx.GetMulti, []string{w.oid})
		if again != nil {
			return again
		}
		r.outOfBounds = seen[0]
		before, _ := txn.Number(seen[0].bytes())
		if sum = before + w.number; sum >= -boundMost && sum <= boundMost {
			c.problem("AddWithin rejected the valid sum %d for %s: %v", sum, w.oid, err)
		}
		c.covered[EventBeyond]++
	}
	return err
}

// writesOnce reports whether the plan writes a key exactly once and does not delete it before.
func (p *updatePlan) writesOnce(oid string) bool {
	count := 0
	for i := range p.writes {
		if p.writes[i].oid == oid {
			count++
		}
	}
	return count == 1 && !slices.ContainsFunc(p.deletedRanges, func(r txn.Range) bool { return r.Contains(oid) })
}

func readWith(
	ctx context.Context, get func(context.Context, ...string) ([]clerk.Value, error), oids []string,
) (seen []observation, err error) {
	values, err := get(ctx, oids...)
	for i, value := range values {
		seen = append(seen, observe(oids[i], value))
	}
	return seen, err
}

func (w *write) do(tx *clerk.Txn, run int) error {
	value := binary.BigEndian.AppendUint32(nil, uint32(run))
	if isNumber(w.oid) {
		value = strconv.AppendInt(nil, w.number, 10)
	}
	if w.large {
		value = bytes.Repeat([]byte{'x'}, txn.ValueBytesMax/3)
	}
	switch {
	case w.kind == txn.Delete:
		return tx.Delete(w.oid)
	case w.kind == txn.Put && w.ttl > 0:
		return tx.PutFor(w.oid, value, w.ttl)
	case w.kind == txn.Put:
		return tx.Put(w.oid, value)
	case w.kind == txn.SetIfAbsent && w.ttl > 0:
		return tx.SetIfAbsentFor(w.oid, value, w.ttl)
	case w.kind == txn.SetIfAbsent:
		return tx.SetIfAbsent(w.oid, value)
	case w.kind == txn.Append:
		return tx.Append(w.oid, value)
	case w.kind == txn.Max:
		return tx.Max(w.oid, w.number)
	case w.kind == txn.Min:
		return tx.Min(w.oid, w.number)
	case w.bounded:
		return tx.AddBounded(w.oid, w.number, -boundMost, boundMost)
	default:
		return tx.Add(w.oid, w.number)
	}
}

// observedInError returns the value that an update's error reports for a key. The key must have had that value at some
// time during the last run.
func (c *call) observedInError(err error, plan *updatePlan) (seen observation, found bool) {
	var condition *clerk.ConditionError
	var unfit *clerk.UnfitError
	var bounds *clerk.BoundsError
	switch {
	case errors.As(err, &bounds):
		w := plan.writes[slices.IndexFunc(plan.writes, func(w write) bool { return w.oid == bounds.OID })]
		before := strconv.FormatInt(bounds.Sum-w.number, 10)
		return observation{oid: w.oid, present: true, value: before, numberOnly: true}, plan.writesOnce(w.oid)
	case errors.As(err, &condition):
		return observe(condition.OID, condition.Found), true
	case errors.As(err, &unfit):
		// With several writes, the value may come from the transaction's own writes.
		return observe(unfit.OID, clerk.Value{Present: true, Bytes: unfit.Found}), plan.writesOnce(unfit.OID)
	case errors.Is(err, clerk.ErrBounds):
		seen = c.runs[len(c.runs)-1].outOfBounds
		return seen, seen.oid != ""
	default:
		return observation{}, false
	}
}

// observation is a value that was read.
type observation struct {
	oid     string
	present bool
	value   string
	// keyOnly means that the value was not read.
	keyOnly bool
	// numberOnly means that only the value's number is known. An absent key has the number 0.
	numberOnly bool
}

// allows reports whether the observation can come from a key in this state.
func (o *observation) allows(present bool, value string) bool {
	if !o.numberOnly {
		return present == o.present && value == o.value
	}
	number, isNumber := txn.Number([]byte(value))
	return (isNumber || !present) && strconv.FormatInt(number, 10) == o.value
}

func observe(oid string, value clerk.Value) observation {
	return observation{oid: oid, present: value.Present, value: string(value.Bytes)}
}

// bytes returns the value, which is nil only if the key is absent.
func (o *observation) bytes() []byte {
	if !o.present {
		return nil
	}
	return append([]byte{}, o.value...)
}

// writer returns the number of the last run that has written or appended a value; 0 if there is none.
func (o *observation) writer() int {
	if isNumber(o.oid) || len(o.value) < 4 {
		return 0
	}
	return int(binary.BigEndian.Uint32([]byte(o.value[len(o.value)-4:])))
}

// String formats the observation for the trace.
func (o observation) String() string {
	switch {
	case !o.present:
		return o.oid + ":absent"
	case o.keyOnly:
		return o.oid
	case isNumber(o.oid):
		return fmt.Sprintf("%s:%.40s", o.oid, o.value)
	}
	text, sign := o.oid, ":"
	for rest := []byte(o.value); len(rest) >= 4; rest = rest[4:] {
		text, sign = text+fmt.Sprintf("%srun%d", sign, binary.BigEndian.Uint32(rest)), "+"
	}
	return text
}

// scan is the part of the key space that a caller has scanned.
type scan struct {
	covers []txn.Range // up to the last key returned
	seen   []observation
	after  bool // the scan followed all writes of the transaction, and saw them
}

// String formats the scan for messages.
func (s scan) String() string { return fmt.Sprintf("%q=%v", s.covers, s.seen) }

// scanner is the method Scan of a snapshot or a transaction.
type scanner func(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]

// randomRange draws a key range, usually from one key to another.
func (c *cluster) randomRange() txn.Range {
	first, last := c.randomKeys(1)[0], c.randomKeys(1)[0]
	switch {
	case c.random.Below(4) == 0:
		return txn.Range{}
	case first == last:
		return txn.Prefix(first)
	case c.random.Below(4) == 0:
		return txn.Range{From: first}
	default:
		return txn.Range{From: min(first, last), To: max(first, last)}
	}
}

// randomScan scans a random range, or a prefix of it. It excludes the transaction's own keys, unless all of its writes
// precede the scan.
func (c *cluster) randomScan(ctx context.Context, scanner scanner, own []string, all bool) (s scan, err error) {
	s.after = all
	if all {
		own = nil
	}
	within := c.randomRange()
	options := clerk.ScanOptions{Limit: c.random.Below(4), Reverse: c.random.Below(2) == 0, KeysOnly: c.random.Below(4) == 0}
	stop, covers, count := c.random.Between(1, 8), within, 0
	for object, err := range scanner(ctx, within, options) {
		if err != nil {
			return scan{}, err
		}
		if !slices.Contains(own, object.OID) {
			s.seen = append(s.seen, observeScanned(object, options.KeysOnly))
		}
		count++
		if count != options.Limit && count != stop {
			continue
		}
		if options.Reverse {
			covers.From = object.OID
		} else {
			covers.To = txn.Successor(object.OID)
		}
		break
	}
	s.covers = subtractKeys(covers, own)
	c.covered[EventScan]++
	return s, nil
}

func observeScanned(object clerk.Object, keyOnly bool) observation {
	if keyOnly {
		return observation{oid: object.OID, present: true, keyOnly: true}
	}
	return observe(object.OID, clerk.Value{Present: true, Bytes: object.Value})
}

// subtractKeys returns the parts of a range that remain without the given keys.
func subtractKeys(r txn.Range, oids []string) (left []txn.Range) {
	for _, oid := range slices.Sorted(slices.Values(oids)) {
		if !r.Contains(oid) {
			continue
		}
		if oid > r.From {
			left = append(left, txn.Range{From: r.From, To: oid})
		}
		if r.From = txn.Successor(oid); r.To != "" && r.From >= r.To {
			return left
		}
	}
	return append(left, r)
}

// addScans adds scans to the reads of a transaction.
func (chk *checker) addScans(t *check.Transaction, scans []scan, after bool) {
	for i := range scans {
		if scans[i].after == after {
			t.Reads = append(t.Reads, chk.reads(scans[i].seen)...)
			t.Ranges = append(t.Ranges, scans[i].covers...)
		}
	}
}

// addHookReads adds the reads that a hook reported for a transaction, so that they are checked too.
func addHookReads(t *check.Transaction, reads []clerk.Read, ranges []txn.Range) {
	for i := range reads {
		seen := observe(reads[i].OID, reads[i].Value)
		t.Reads = append(t.Reads, check.Read{OID: seen.oid, Present: seen.present, Version: reads[i].Version, Bytes: new(seen.bytes())})
	}
	t.Ranges = append(t.Ranges, ranges...)
}
