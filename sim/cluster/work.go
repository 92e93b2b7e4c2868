package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Most objects have lists of runs: what a run writes or appends is its number, in four bytes. So the values tell which runs made
// them. The others have numbers as text. A run that writes one of these also writes a list.

func isNumber(oid string) bool { return strings.HasPrefix(oid, "number") }

// work is what an update does.
type work struct {
	reads   []string
	expects []sight
	clears  []txn.Range // that it deletes before it writes
	writes  []write
	// scans is how many of the writes come before a scan; -1: there is none.
	scans int
	// after: it reads again what it has written.
	after bool
}

// write is one write of an update.
type write struct {
	kind   txn.WriteKind
	oid    string
	number int64
	lasts  time.Duration // 0: for ever
	large  bool          // the value is a third of the largest one, and not the number
	within bool          // the sum must be from -boundMost to boundMost
}

const boundMost = 25

func (c *cluster) someWork() work {
	p, w := &c.params, work{scans: -1}
	if !c.random.Chance(p.Blind) {
		w.reads = c.someRead(p.ReadsMax)
	}
	scans := c.random.Chance(p.Scans)
	if (scans || len(w.reads) > 0) && c.random.Chance(p.ReadOnly) {
		if scans {
			w.scans = 0
		}
		return w
	}
	deletes, lists := 0, c.some(p.WritesMax)
	if c.random.Chance(p.Deletes) {
		deletes = c.random.Below(len(lists)) // at least one value is written, which names the run
	}
	for i, oid := range lists {
		does := write{kind: txn.Put, oid: oid}
		if i < deletes {
			does.kind = txn.Delete
		} else if c.random.Chance(p.Changes) {
			does.kind = []txn.WriteKind{txn.Put, txn.SetIfAbsent, txn.Append, txn.Append}[c.random.Below(4)]
			does.lasts = c.someTime(does.kind)
		}
		w.writes = append(w.writes, does)
	}
	if c.random.Chance(p.Changes) {
		w.writes = append(w.writes, c.someNumbers()...)
	}
	if c.random.Chance(p.Changes / 4) {
		w.expects = append(w.expects, c.lastSeen[c.random.Below(len(c.lastSeen))])
	}
	if c.random.Chance(p.Changes / 8) {
		w.clears = append(w.clears, c.someRange())
	}
	if scans {
		w.scans = c.random.Between(0, len(w.writes))
	}
	if scans && len(w.clears) > 0 { // it would not see what it has deleted
		w.scans = len(w.writes)
	}
	w.after = c.random.Chance(p.Changes / 4)
	return w
}

// someRead draws objects, also numbers.
func (c *cluster) someRead(most int) []string {
	oids := c.some(most)
	if len(c.numbers) > 0 && c.random.Below(3) == 0 {
		oids = append(oids, c.numbers[c.random.Below(len(c.numbers))])
	}
	return oids
}

// someTime draws how long a put or a SetIfAbsent lasts.
func (c *cluster) someTime(kind txn.WriteKind) time.Duration {
	if kind != txn.Put && kind != txn.SetIfAbsent || c.random.Below(2) == 0 {
		return 0
	}
	return c.random.Span(time.Millisecond, 300*time.Millisecond)
}

// someNumbers draws one or two writes of one number. Few do not fit.
func (c *cluster) someNumbers() (writes []write) {
	oid := c.numbers[c.random.Below(len(c.numbers))]
	for range c.random.Between(1, 5)/4 + 1 {
		does := write{oid: oid, number: int64(c.random.Between(-20, 20))}
		switch draw := c.random.Below(24); {
		case draw < 4:
			does.kind = txn.Put
		case draw == 4:
			does.kind = txn.Delete
		case draw == 5:
			does.kind = txn.Append // "3-5" is no number
		case draw < 9:
			does.kind = txn.SetIfAbsent
		default:
			does.kind = []txn.WriteKind{txn.Add, txn.Max, txn.Min}[draw%3]
		}
		does.lasts = c.someTime(does.kind)
		does.within = does.kind == txn.Add && c.random.Chance(c.params.Within)
		if c.params.Limits > 0 && c.random.Chance(c.params.Limits) {
			c.nearLimit(&does)
		}
		writes = append(writes, does)
	}
	return writes
}

// nearLimit turns a write into one of which few fit together. The first number overflows, and the second becomes too long.
func (c *cluster) nearLimit(w *write) {
	w.within = false
	if w.oid == c.numbers[0] {
		w.number = []int64{math.MaxInt64, math.MinInt64}[c.random.Below(2)] / int64(c.random.Between(1, 3))
	} else if w.kind > txn.Delete && w.kind != txn.SetIfAbsent {
		w.kind, w.large = txn.Append, true
	}
}

// run does the work of an update once.
func (c *cluster) run(ctx context.Context, tx *clerk.Txn, r *run, does *work) (err error) {
	if len(does.reads) > 0 {
		if r.seen, err = c.readIn(ctx, tx, does.reads); err != nil {
			return err
		}
	}
	for _, seen := range does.expects {
		if err := tx.Expect(seen.oid, seen.bytes()); err != nil {
			return err
		}
	}
	for _, within := range does.clears {
		if _, err := tx.DeleteRange(ctx, within); err != nil {
			return err
		}
	}
	var own []string
	for i := 0; i <= len(does.writes); i++ {
		if i == does.scans {
			scanned, err := c.through(ctx, tx.Scan, own, i == len(does.writes))
			if err != nil {
				return err
			}
			r.scans = append(r.scans, scanned)
		}
		if i < len(does.writes) {
			own = append(own, does.writes[i].oid)
			if err := c.write(ctx, tx, r, does, &does.writes[i]); err != nil {
				return err
			}
		}
	}
	if does.after && len(own) > 0 {
		after, err := c.readIn(ctx, tx, own)
		r.after = append(r.after, after...)
		return err
	}
	return nil
}

// write does one write of an update.
func (c *cluster) write(ctx context.Context, tx *clerk.Txn, r *run, does *work, w *write) error {
	if !w.within {
		return w.do(tx, r.number)
	}
	sum, err := tx.AddWithin(ctx, w.oid, w.number, -boundMost, boundMost)
	if !does.isOnly(w.oid) {
		return err
	}
	switch {
	case err == nil:
		r.after = append(r.after, sight{oid: w.oid, present: true, value: strconv.FormatInt(sum, 10)})
		if max(sum, -sum) > boundMost {
			c.problem("AddWithin made %d of %s", sum, w.oid)
		}
	case errors.Is(err, clerk.ErrBounds):
		seen, again := c.readIn(ctx, tx, []string{w.oid})
		if again != nil {
			return again
		}
		r.beyond = seen[0]
		before, _ := txn.Number(seen[0].bytes())
		if sum = before + w.number; sum >= -boundMost && sum <= boundMost {
			c.problem("AddWithin refused to make %d of %s: %v", sum, w.oid, err)
		}
		c.covered[EventBeyond]++
	}
	return err
}

// isOnly reports whether an update has one write of an object and does not delete it before.
func (w *work) isOnly(oid string) bool {
	count := 0
	for i := range w.writes {
		if w.writes[i].oid == oid {
			count++
		}
	}
	return count == 1 && !slices.ContainsFunc(w.clears, func(r txn.Range) bool { return r.Contains(oid) })
}

func (c *cluster) readIn(ctx context.Context, tx *clerk.Txn, oids []string) (seen []sight, err error) {
	values, err := tx.GetMulti(ctx, oids...)
	for i, value := range values {
		seen = append(seen, sightOf(oids[i], value))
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
	case w.kind == txn.Put && w.lasts > 0:
		return tx.PutFor(w.oid, value, w.lasts)
	case w.kind == txn.Put:
		return tx.Put(w.oid, value)
	case w.kind == txn.SetIfAbsent && w.lasts > 0:
		return tx.SetIfAbsentFor(w.oid, value, w.lasts)
	case w.kind == txn.SetIfAbsent:
		return tx.SetIfAbsent(w.oid, value)
	case w.kind == txn.Append:
		return tx.Append(w.oid, value)
	case w.kind == txn.Max:
		return tx.Max(w.oid, w.number)
	case w.kind == txn.Min:
		return tx.Min(w.oid, w.number)
	default:
		return tx.Add(w.oid, w.number)
	}
}

// refusal returns what the error of an update says about an object, which is true of some moment during its last run.
func (u *call) refusal(err error, does *work) (seen sight, found bool) {
	var condition *clerk.ConditionError
	var unfit *clerk.UnfitError
	switch {
	case errors.As(err, &condition):
		return sightOf(condition.OID, condition.Found), true
	case errors.As(err, &unfit):
		// Otherwise it was found in the transaction's own writes.
		return sightOf(unfit.OID, clerk.Value{Present: true, Bytes: unfit.Found}), does.isOnly(unfit.OID)
	case errors.Is(err, clerk.ErrBounds):
		seen = u.runs[len(u.runs)-1].beyond
		return seen, seen.oid != ""
	default:
		return sight{}, false
	}
}

// sight is a value that was read.
type sight struct {
	oid     string
	present bool
	value   string
	// nameOnly: only the name was read.
	nameOnly bool
}

func sightOf(oid string, value clerk.Value) sight {
	return sight{oid: oid, present: value.Present, value: string(value.Bytes)}
}

// bytes returns the value, which is nil only if the object is absent.
func (s *sight) bytes() []byte {
	if !s.present {
		return nil
	}
	return append([]byte{}, s.value...)
}

// writer returns the number of the last run that has written or appended a value; 0 if there is none.
func (s *sight) writer() int {
	if isNumber(s.oid) || len(s.value) < 4 {
		return 0
	}
	return int(binary.BigEndian.Uint32([]byte(s.value[len(s.value)-4:])))
}

// String is for the trace.
func (s sight) String() string {
	switch {
	case !s.present:
		return s.oid + ":absent"
	case s.nameOnly:
		return s.oid
	case isNumber(s.oid):
		return fmt.Sprintf("%s:%.40s", s.oid, s.value)
	}
	text, sign := s.oid, ":"
	for rest := []byte(s.value); len(rest) >= 4; rest = rest[4:] {
		text, sign = text+fmt.Sprintf("%srun%d", sign, binary.BigEndian.Uint32(rest)), "+"
	}
	return text
}
