package model

import (
	"cmp"
	"context"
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

const (
	ballastPrefix = "m/"
	ballastBytes  = 8 << 10
	// quotaWindowMax lets several windows of a quota end in one phase.
	quotaWindowMax = 300 * time.Millisecond
	// The keys of RunAlone do not expire while it runs.
	longTTL       = 1000 * time.Hour
	distantMillis = 1 << 42
)

// plainKeys returns the keys that transactions write directly. The second letter after the prefix says whether a key
// holds a number or text. Those that end with e may expire.
func plainKeys(prefix string) (keys []string) {
	for _, name := range []string{"an", "bt", "cne", "dte", "hn", "it", "jne", "kte"} {
		keys = append(keys, prefix+name)
	}
	return keys
}

func prefixOf(key string) string { return key[:len(strings.TrimSuffix(key, "e"))-2] }

// holdsText reports whether to treat a key as text. RunAlone also applies operations that do not fit.
func (r *run) holdsText(key string) bool {
	if r.w.alone {
		return r.w.below(4) == 0
	}
	return key[len(prefixOf(key))+1] == 't'
}

func mayExpire(key string) bool { return strings.HasSuffix(key, "e") }

func isQuotaKey(key string) bool { return strings.HasSuffix(key, "ne") }

func (w *Workload) expiringKeys() []string {
	return slices.DeleteFunc(slices.Clone(w.keys), func(key string) bool { return !mayExpire(key) })
}

// BallastKey returns the key of a large value. These keys follow the plain ones, and precede those of the tree.
func BallastKey(n int) string { return fmt.Sprintf("%s%04d", ballastPrefix, n) }

func (r *run) key() string { return pick(r.w, r.mix.keys...) }

// keyRange returns a random range without the keys of libraries, whose writes the model learns only after a commit.
func (r *run) keyRange() clerk.Range {
	key, all := r.key(), clerk.Range{}
	if r.w.options.Libraries || r.w.load != nil {
		all = clerk.Range{From: prefixOf(key) + "a", To: prefixOf(key) + "l"}
	}
	return pick(r.w, clerk.Range{From: key, To: all.To}, clerk.Range{From: all.From, To: key}, clerk.Key(key))
}

func (r *run) get(ctx context.Context) error {
	keys := []string{r.key(), r.key()}[:1+r.w.below(2)]
	if ballast := r.w.options.Ballast; ballast > 0 && r.w.below(8) == 0 {
		keys = append(keys, pick(r.w, leaseName, BallastKey(r.w.below(ballast))))
	}
	read := r.reader.GetMulti
	if r.tx != nil && r.w.below(8) == 0 {
		read = r.tx.GetMultiForUpdate
	} else if len(keys) == 1 && r.w.below(2) == 0 {
		read = r.getOne
	}
	values, err := read(ctx, keys...)
	for i, v := range values {
		r.addGet(keys[i], v.Present, string(v.Bytes))
	}
	return err
}

func (r *record) addGet(key string, present bool, value string) {
	r.addRead("get", clerk.Key(key), key, describeValue(present, value), func(s *state) any {
		c, present := s.read(key)
		return describeValue(present, c.value)
	})
}

// getOne is GetMulti for one key, by way of Get and ErrNotFound.
func (r *run) getOne(ctx context.Context, keys ...string) ([]clerk.Value, error) {
	value, err := r.reader.Get(ctx, keys[0])
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return nil, err
	}
	return []clerk.Value{{Present: err == nil, Bytes: value}}, nil
}

func (r *run) scan(ctx context.Context) error {
	within, most := r.keyRange(), 1+r.w.below(8)
	options := clerk.ScanOptions{Limit: r.w.below(4), Reverse: r.w.below(2) == 0, KeysOnly: r.w.below(3) == 0}
	describe := func(key string, c cell) string {
		return fmt.Sprint(key, "=", c.value, " ", r.w.alone && c.expires != 0)
	}
	var got []string
	for object, err := range r.reader.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
		got = append(got, describe(object.OID, cell{string(object.Value), object.Expires}))
		if len(got) == most {
			break
		}
	}
	r.addRead("scan", within, fmt.Sprintf("%q %+v", within, options), got, func(s *state) any {
		var want []string
		for _, key := range s.keysIn(within) {
			var c cell
			if !options.KeysOnly {
				c, _ = s.read(key)
			}
			want = append(want, describe(key, c))
		}
		return page(want, options.Reverse, min(most, cmp.Or(options.Limit, most)))
	})
	return nil
}

// page applies the order and the limit of a query. A limit of 0 is none.
func page[T any](items []T, reverse bool, limit int) []T {
	if reverse {
		slices.Reverse(items)
	}
	return items[:min(len(items), cmp.Or(limit, len(items)))]
}

func (r *run) expect(ctx context.Context) error {
	key := r.key()
	value, _ := r.client.GetLatest(ctx, key) // any value will do
	if r.w.alone {
		value = pick(r.w, value, value, nil, []byte(r.text(0)))
	}
	r.add("expect", key, describeValue(value != nil, string(value)), func(s *state) any {
		c, present := s.beforeWrites(key)
		return describeValue(present, c.value)
	})
	r.expected[key] = append(r.expected[key], describeValue(value != nil, string(value)))
	return r.tx.Expect(key, value)
}

// noteWrite records that the run writes a key, and reports whether that is the first time.
func (r *run) noteWrite(key string) (first bool) {
	first = !r.wrote[key]
	r.wrote[key] = true
	if !first && mayExpire(key) {
		r.addWrite("write an expiring key again", key, func(*state) {})
	}
	return first
}

// ttlFor returns a random TTL for a key that may expire, and otherwise 0. In RunAlone, any key may get a long one.
func (r *run) ttlFor(key string) time.Duration {
	if r.w.alone {
		return pick(r.w, 0, longTTL)
	}
	if r.plain || !mayExpire(key) {
		return 0
	}
	return time.Duration(1+r.w.below(pick(r.w, 20, 300, 8000, 60_000, 60_000))) * time.Millisecond
}

// text formats a number. RunAlone also writes other values.
func (r *run) text(n int) string {
	if r.w.alone && r.w.below(3) == 0 {
		return pick(r.w, "", "x")
	}
	return strconv.Itoa(n)
}

// write puts or deletes a key.
func (r *run) write(context.Context) error {
	key, value := r.key(), r.text(r.w.below(2000)-1000)
	first := r.noteWrite(key)
	switch choice := r.w.below(6); {
	case choice == 0:
		r.addWrite("delete", key, func(s *state) { s.remove(key) })
		return r.tx.Delete(key)
	case choice == 1 && !r.plain:
		r.startsIfAbsent[key] = r.startsIfAbsent[key] || first
		return r.setIfAbsent(key, value, r.ttlFor(key))
	case choice == 2 && r.w.alone:
		r.addWrite("put with an expiry", key+" "+value, func(s *state) { s.put(key, value, txn.TimestampAt(distantMillis)) })
		return r.tx.PutUntil(key, []byte(value), txn.TimestampAt(distantMillis))
	default:
		return r.put(key, value, r.ttlFor(key))
	}
}

// change applies an atomic operation to a key.
func (r *run) change(ctx context.Context) error {
	if r.plain {
		return r.write(ctx)
	}
	key, n := r.key(), int64(r.w.below(2000)-1000)
	isText := r.holdsText(key)
	if isText && mayExpire(key) && r.startsIfAbsent[key] {
		return nil // the clerk would send a put, which keeps the expiry only to the millisecond
	}
	r.noteWrite(key)
	switch choice := r.w.below(6); {
	case isText:
		text := r.text(int(n))
		r.addWrite("append", key+" "+text, func(s *state) { s.set(key, s.keys[key].value+text, s.keys[key].expires) })
		return r.tx.Append(key, []byte(text))
	case choice == 0:
		r.addArithmetic("max", key, n, func(old int64) int64 { return max(old, n) })
		return r.tx.Max(key, n)
	case choice == 1:
		r.addArithmetic("min", key, n, func(old int64) int64 { return min(old, n) })
		return r.tx.Min(key, n)
	case choice < 4:
		return r.addBounded(key, n, txn.Bounds{Lower: -1000, Upper: 1000})
	default:
		r.addArithmetic("add", key, n, func(old int64) int64 { return old + n })
		return r.tx.Add(key, n)
	}
}

// useQuota takes a request from a quota with a window, or returns one, as docs/guide/TRANSACTIONS.md shows.
func (r *run) useQuota(ctx context.Context) error {
	key := r.key()
	if r.plain || !isQuotaKey(key) {
		return r.change(ctx)
	}
	r.noteWrite(key)
	if r.w.below(6) == 0 {
		return r.addBounded(key, -1, txn.Bounds{Upper: math.MaxInt64})
	}
	r.addWrite("use a quota", key, func(*state) {})
	window := r.w.between(time.Millisecond, quotaWindowMax).Truncate(time.Millisecond)
	limit := pick[int64](r.w, 1, 3, 10, 1000)
	return errors.Join(r.setIfAbsent(key, "0", window), r.addBounded(key, 1, txn.Bounds{Upper: limit}))
}

func (r *run) addBounded(key string, n int64, bounds txn.Bounds) error {
	r.addBoundedStep(key, n, bounds)
	return r.tx.AddBounded(key, n, bounds.Lower, bounds.Upper)
}

// addBoundedStep adds a step that the model rejects if the sum is out of bounds, because the run must not commit then.
func (r *run) addBoundedStep(key string, n int64, bounds txn.Bounds) {
	r.add("bounded add", []any{key, n, bounds}, nil, func(s *state) any {
		sum := s.number(key) + n
		s.bounded[key] = true
		s.set(key, strconv.FormatInt(sum, 10), s.keys[key].expires)
		if sum < bounds.Lower || sum > bounds.Upper {
			failed := clerk.BoundsError{OID: key, Sum: sum, Bounds: bounds}
			s.outOfBounds = append(s.outOfBounds, failed)
			s.invalidate(key, &failed)
			return clerk.ErrBounds
		}
		return nil
	})
}

func (r *run) put(key, value string, ttl time.Duration) error {
	if ttl == 0 {
		r.addWrite("put", key+" "+abbreviate(value), func(s *state) { s.put(key, value, 0) })
		return r.tx.Put(key, []byte(value))
	}
	r.addWrite("put with a TTL", []any{key, abbreviate(value), ttl}, func(s *state) { s.put(key, value, s.after(ttl)) })
	return r.tx.PutFor(key, []byte(value), ttl)
}

func (r *run) addSetIfAbsentStep(key, value string, ttl time.Duration) {
	r.addWrite("set if absent", []any{key, value, ttl}, func(s *state) {
		c, present := s.keys[key]
		if !present {
			c = cell{value, s.after(ttl)}
		}
		last, isWritten := s.events[eventID{keyFeed, s.ts, key}]
		s.set(key, c.value, c.expires)
		if present && (!isWritten || last.isIdle) {
			s.markIdle(keyFeed, key)
		}
	})
}

func (r *run) setIfAbsent(key, value string, ttl time.Duration) error {
	r.addSetIfAbsentStep(key, value, ttl)
	if ttl == 0 {
		return r.tx.SetIfAbsent(key, []byte(value))
	}
	return r.tx.SetIfAbsentFor(key, []byte(value), ttl)
}

// addArithmetic adds the step of an atomic operation that makes an absent key n.
func (r *run) addArithmetic(kind, key string, n int64, apply func(old int64) int64) {
	r.addWrite(kind, []any{key, n}, func(s *state) {
		c, present := s.keys[key]
		result := n
		if present {
			result = apply(s.number(key))
		}
		s.set(key, strconv.FormatInt(result, 10), c.expires)
	})
}

// readAndWrite makes a write that depends on a read.
func (r *run) readAndWrite(ctx context.Context) error {
	if key := r.key(); !r.holdsText(key) {
		return r.addWithin(ctx, key)
	}
	if r.w.below(4) > 0 {
		return nil // the keys should mostly exist
	}
	within := r.keyRange()
	deleted, err := r.tx.DeleteRange(ctx, within)
	r.add("delete a range", within, deleted, func(s *state) any {
		keys := s.keysIn(within)
		for _, key := range keys {
			s.remove(key)
		}
		return len(keys)
	})
	return err
}

func (r *run) addWithin(ctx context.Context, key string) error {
	const bound = 1000
	r.noteWrite(key)
	n := int64(r.w.below(2*bound) - bound)
	sum, err := r.tx.AddWithin(ctx, key, n, -bound, bound)
	if errors.Is(err, clerk.ErrUnfit) {
		r.addWrite("add to text", key, func(s *state) { s.number(key) })
	}
	return r.addResult("add within bounds", []any{key, n}, sum, err, func(s *state) any {
		want := s.number(key) + n
		if want < -bound || want > bound {
			return clerk.ErrBounds
		}
		s.set(key, strconv.FormatInt(want, 10), s.keys[key].expires)
		return want
	})
}

func (w *Workload) loadBallast(ctx context.Context) error {
	for n := range w.options.Ballast {
		if err := w.putBallast(ctx, w.clients[0], n, 0); err != nil {
			return fmt.Errorf("loading the ballast: %w", err)
		}
	}
	return nil
}

// writeBallast overwrites a large value. Some of them expire, so that copies meet keys that disappear and return.
func (w *Workload) writeBallast(ctx context.Context, c *client, n int) {
	ttl := time.Duration(0)
	if w.below(8) == 0 {
		ttl = time.Duration(1+w.below(10_000)) * time.Millisecond
	}
	w.Tolerate("a large put", w.putBallast(ctx, c, n, ttl))
}

func (w *Workload) putBallast(ctx context.Context, c *client, n int, ttl time.Duration) error {
	value := strings.Repeat(fmt.Sprintf("%07d ", w.below(1e7)), ballastBytes/8)
	return w.update(ctx, c, func(r *run) error { return r.put(BallastKey(n), value, ttl) })
}

// after returns the expiry of a key that is written now, or 0 without a TTL.
func (s *state) after(ttl time.Duration) txn.Timestamp {
	if ttl == 0 {
		return 0
	}
	return s.ts + txn.TimestampAt(uint64(ttl.Milliseconds()))
}
