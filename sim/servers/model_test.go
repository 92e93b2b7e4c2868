// All features at once, under faults and upgrades, compared with a model of the documented behaviour.

package servers_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// The second letter says what a key holds: a number or text. Those that end with e may expire.
var modelOIDs = []string{"an", "bt", "cne", "dte", "hn", "it", "jne", "kte"}

type cell struct {
	value   string
	expires txn.Timestamp
}

// model is the state while a transaction is replayed; before is the state at its beginning.
type model struct {
	now, before map[string]cell
	ts          txn.Timestamp
	written     map[string]bool
}

// replay records one run of a transaction function. Each step repeats an action on the model, and describes any
// difference.
type replay struct {
	ts         txn.Timestamp
	view, past bool
	start, end time.Time
	unknown    txn.Attempt
	steps      []func(*model) string
}

type modelReader interface {
	GetMulti(context.Context, ...string) ([]clerk.Value, error)
	Scan(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]
}

func (r *replay) read(ctx context.Context, w *world, from modelReader) error {
	oid := modelOIDs[w.below(len(modelOIDs))]
	if w.below(4) > 0 {
		oids := []string{oid, modelOIDs[w.below(len(modelOIDs))]}[:1+w.below(2)]
		values, err := from.GetMulti(ctx, oids...)
		for i, v := range values {
			r.steps = append(r.steps, func(m *model) string {
				c, present := m.now[oids[i]]
				return differs("get "+oids[i], fmt.Sprint(v.Present, string(v.Bytes)), fmt.Sprint(present, c.value))
			})
		}
		return err
	}
	within := []clerk.Range{{From: oid}, {To: oid}, clerk.Key(oid)}[w.below(3)]
	options, most := clerk.ScanOptions{Limit: w.below(4), Reverse: w.below(2) == 0, KeysOnly: w.below(3) == 0}, 1+w.below(8)
	var got []string
	for object, err := range from.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
		if got = append(got, object.OID+"="+string(object.Value)); len(got) == most {
			break
		}
	}
	r.steps = append(r.steps, func(m *model) string {
		var want []string
		for _, oid := range slices.Sorted(maps.Keys(m.now)) {
			if within.Contains(oid) && options.KeysOnly {
				want = append(want, oid+"=")
			} else if within.Contains(oid) {
				want = append(want, oid+"="+m.now[oid].value)
			}
		}
		if options.Reverse {
			slices.Reverse(want)
		}
		return differs(fmt.Sprint("scan ", within, options), fmt.Sprint(got), fmt.Sprint(want[:min(len(want), most, cmp.Or(options.Limit, most))]))
	})
	return nil
}

func differs(what, got, want string) string {
	if got == want {
		return ""
	}
	return fmt.Sprintf("%s: got %s, want %s", what, got, want)
}

func (r *replay) write(w *world, tx *clerk.Txn, oid string, plain bool) error {
	n, duration := int64(w.below(2000)-1000), time.Duration(0)
	text, kind := fmt.Sprint(n), w.below(10)
	if plain {
		kind = w.below(3)
	} else if len(oid) == 3 {
		duration = time.Duration(1+w.below([]int{20, 300, 8000}[w.below(3)])) * time.Millisecond
	}
	r.steps = append(r.steps, func(m *model) string {
		c, present := m.now[oid]
		old, _ := strconv.ParseInt(c.value, 10, 64)
		switch m.written[oid] = true; {
		case kind == 0:
			delete(m.now, oid)
			return ""
		case kind <= 2, kind == 3 && !present:
			if c = (cell{value: text}); duration > 0 {
				c.expires = m.ts + txn.TimestampAt(uint64(duration.Milliseconds()))
			}
		case kind == 3:
		case oid[1] == 't' || !present:
			c.value += text
		case kind == 4:
			c.value = fmt.Sprint(max(old, n))
		case kind == 5:
			c.value = fmt.Sprint(min(old, n))
		default:
			c.value = fmt.Sprint(old + n)
		}
		m.now[oid] = c
		return ""
	})
	switch {
	case kind == 0:
		return tx.Delete(oid)
	case kind <= 2 && duration > 0:
		return tx.PutFor(oid, []byte(text), duration)
	case kind <= 2:
		return tx.Put(oid, []byte(text))
	case kind == 3 && duration > 0:
		return tx.SetIfAbsentFor(oid, []byte(text), duration)
	case kind == 3:
		return tx.SetIfAbsent(oid, []byte(text))
	case oid[1] == 't':
		return tx.Append(oid, []byte(text))
	case kind == 4:
		return tx.Max(oid, n)
	case kind == 5:
		return tx.Min(oid, n)
	default:
		return tx.Add(oid, n)
	}
}

func (r *replay) update(ctx context.Context, w *world, c *clerk.Clerk, tx *clerk.Txn) (err error) {
	*r = replay{start: time.Now()}
	written, plain := map[string]bool{}, w.below(3) == 0
	for n := 1 + w.below(4); n > 0 && err == nil; n-- {
		switch oid, does := modelOIDs[w.below(len(modelOIDs))], w.below(10); {
		case does < 3:
			err = r.read(ctx, w, tx)
		case does == 3:
			value, _ := c.GetLatest(ctx, oid)
			r.steps = append(r.steps, func(m *model) string { return differs("expect "+oid, string(value), m.before[oid].value) })
			err = tx.Expect(oid, value)
		case !written[oid] || len(oid) == 2: // operations of different kinds round an expiry to the millisecond
			written[oid], err = true, r.write(w, tx, oid, plain)
		}
	}
	return err
}

// runOnce runs one transaction, and returns nil if it definitely had no effect.
func runOnce(ctx context.Context, w *world, c *clerk.Clerk) *replay {
	ctx, cancel := context.WithTimeout(ctx, []time.Duration{30 * time.Millisecond, 400 * time.Millisecond, 5 * time.Second}[w.below(3)])
	defer cancel()
	r, tx, err := &replay{start: time.Now()}, c.Begin(), error(nil)
	switch does := w.below(10); {
	case does < 2:
		r.view, r.past = true, does == 1
		err = c.ViewAgo(ctx, time.Duration(does)*w.between(1, 3*time.Second), func(s *clerk.Snapshot) error {
			r.ts = s.Timestamp()
			return errors.Join(r.read(ctx, w, s), r.read(ctx, w, s))
		})
	case does < 4:
		if err = r.update(ctx, w, c, tx); err == nil {
			r.ts, err = tx.Commit(ctx)
		}
		tx.Abort()
	default:
		err = c.Update(ctx, func(run *clerk.Txn) error { tx = run; return r.update(ctx, w, c, run) })
		r.ts = tx.Timestamp()
	}
	if unknown, ok := errors.AsType[*clerk.UnknownError](err); ok {
		r.unknown = unknown.Attempt
		return r
	}
	if r.end = time.Now(); err != nil {
		return nil
	}
	return r
}

// countingStream counts the kinds of commit, and the timestamps that shards piggyback.
type countingStream struct {
	grpc.ClientStream
	h *history
}

func (s countingStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		if request.GetCommitNow() != nil {
			s.h.count("CommitNow")
		} else if request.GetPrepareNow() != nil {
			s.h.count("PrepareNow")
		}
	}
	return s.ClientStream.SendMsg(message)
}

func (s countingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, _ := message.(*pb.SessionResponse)
	for _, response := range frame.GetResponses() {
		if response.GetRead().GetTimestamp() != 0 {
			s.h.count("piggybacked")
		}
	}
	return err
}

// watchSegment holds the events of a watch between two timestamps. The watch was resumed from its resolved timestamps.
type watchSegment struct {
	from, to txn.Timestamp
	events   []clerk.Event
}

func follow(ctx context.Context, w *world, c *clerk.Clerk) (all []*watchSegment) {
	for s := (&watchSegment{}); ctx.Err() == nil; time.Sleep(w.between(0, 200*time.Millisecond)) {
		s.events = slices.DeleteFunc(s.events, func(e clerk.Event) bool { return e.Timestamp > s.to })
		for event, err := range c.Watch(ctx, s.to, clerk.WatchOptions{Marks: true}, clerk.Range{To: "j"}, clerk.Range{From: "c"}) {
			if errors.Is(err, clerk.ErrSnapshotTooOld) {
				s = &watchSegment{}
			}
			if err != nil {
				break
			}
			if s.to = event.Mark; s.from == 0 {
				s.from, all = event.Mark, append(all, s)
			}
			if event.OID != "" {
				s.events = append(s.events, event)
			}
			if w.below(200) == 0 {
				break
			}
		}
	}
	return all
}

// startModelWorld starts a cluster with a random log format, placement and clock skew.
func startModelWorld(t *testing.T, seed uint64) (w *world, format uint32) {
	w = newWorld(t, seed, 2)
	w.raft = *onRaft
	for range 3 {
		w.skews = append(w.skews, w.between(-3*time.Second, 3*time.Second))
	}
	format, page := []uint32{1, 2, 3, 4, shardFormat, shardFormat}[w.below(6)], []int{0, 16}[w.below(2)]
	if format >= 4 && w.below(2) == 0 {
		w.layout.Technique = pb.Technique_TECHNIQUE_NAMES
		w.layout.Placement = &pb.Placement{Splits: [][]byte{[]byte("hn")}, Pins: []*pb.Pin{{Oid: []byte("bt"), Slot: 1}}}
		for slot := range w.layout.Slots {
			w.layout.Slots[slot] = uint32(min(slot, 1) + 1)
		}
	}
	memory := []int64{0, 32 << 10}[w.below(2)] // it shortens the history
	w.tune = func(o *shardserver.Options) {
		o.ThresholdLag, o.VersionHorizonLag, o.Format, o.PageBytesMax = 5*time.Second, 9*time.Second, format, page
		o.MemoryMax = memory
	}
	w.start()
	return w, format
}

// modelClerk returns clerk n of four: the odd ones have a cache, and the last two are distant.
func (w *world) modelClerk(t *testing.T, h *history, n int) *clerk.Clerk {
	return w.clerk(t, fmt.Sprint("clerk ", n), func(o *clerk.Options) {
		if o.CacheBytes = n % 2 << 20; n >= 2 {
			w.withLink(w.between(3*time.Millisecond, 20*time.Millisecond), 0)(o)
		}
		o.DialOptions = append(o.DialOptions, grpc.WithStreamInterceptor(
			func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				stream, err := streamer(ctx, desc, cc, method, opts...)
				return countingStream{stream, h}, err
			}))
	})
}

// upgradeShards raises both shards to the newest log format.
func (w *world) upgradeShards(h *history) {
	for shard := uint32(1); shard <= 2; time.Sleep(w.between(0, 300*time.Millisecond)) {
		if n := w.primary(shard); n != nil {
			done := make(chan error, 1)
			if n.shard.Upgrade(n.replica.Status().View, shardFormat, func(err error) { done <- err }); <-done == nil {
				h.count("upgrade")
				shard++
			}
		}
	}
}

func runModel(t *testing.T, seed uint64) {
	w, format := startModelWorld(t, seed)
	h := newHistory()
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var callers sync.WaitGroup
	var replays []*replay
	var stretches []*watchSegment
	var clerks []*clerk.Clerk
	for n := range 4 {
		c := w.modelClerk(t, h, n)
		clerks = append(clerks, c)
		for range 3 {
			callers.Go(func() {
				for ; running.Err() == nil; time.Sleep(w.between(0, 30*time.Millisecond)) {
					if r := runOnce(running, w, c); r != nil {
						h.mu.Lock()
						replays = append(replays, r)
						h.mu.Unlock()
					}
				}
			})
		}
	}
	callers.Go(func() { stretches = follow(running, w, clerks[0]) })
	if format < shardFormat {
		injectFaults(running, t, w, h, 4*time.Second)
		w.upgradeShards(h)
	}
	injectFaults(running, t, w, h, *duration)
	stop()
	callers.Wait()
	for _, r := range replays {
		if r.unknown.Number > 0 {
			outcome, err := clerks[0].Outcome(limit(t, time.Minute), r.unknown)
			assert.NoError(t, err)
			if h.count("unknown"); outcome.Committed {
				r.ts = outcome.Attempt.TS
			}
		}
	}
	for range 30 {
		time.Sleep(time.Second)
		w.compareReplicas(t, h)
		if r := runOnce(t.Context(), w, clerks[1]); r != nil && r.unknown.Number == 0 {
			replays = append(replays, r)
		} else if r != nil {
			if outcome, _ := clerks[1].Outcome(t.Context(), r.unknown); outcome.Committed {
				r.ts, replays = outcome.Attempt.TS, append(replays, r)
			}
		}
	}
	for _, c := range clerks {
		require.NoError(t, c.Close())
	}
	time.Sleep(30 * time.Second)
	w.requireResolved(t)
	w.close()
	checkModel(t, h, slices.DeleteFunc(replays, func(r *replay) bool { return r.ts == 0 }), stretches)
	t.Logf("seed %d, format %d: %v", seed, format, h.counts)
}

func (w *world) compareReplicas(t *testing.T, h *history) {
	hashes := map[[2]uint64][]byte{}
	for _, n := range w.nodes {
		if status := (&pb.ReplicaStatus{}); n.shard != nil {
			n.shard.Describe(status, true)
			at := [2]uint64{uint64(n.group), status.GetApplied()}
			if other := hashes[at]; other != nil {
				h.count("hashes")
				assert.Equal(t, other, status.GetStateHash(), "shard and op-number %v", at)
			}
			hashes[at] = status.GetStateHash()
		}
	}
}

func modelEvent(present, expired bool, value string) string {
	return fmt.Sprintf(": present %t, expired %t, %q", present, expired, value)
}

func checkModel(t *testing.T, h *history, replays []*replay, stretches []*watchSegment) {
	last := map[bool]int{true: 1}
	slices.SortFunc(replays, func(a, b *replay) int { return cmp.Or(cmp.Compare(a.ts, b.ts), last[a.view]-last[b.view]) })
	m, started := &model{now: map[string]cell{}}, time.Time{}
	type place struct {
		ts      txn.Timestamp
		written bool // the expiries of a timestamp come before its writes
		oid     string
	}
	events := map[place]string{}
	for _, r := range append(replays, &replay{ts: 1 << 63, past: true}) {
		for oid, c := range m.now {
			if c.expires != 0 && c.expires <= r.ts {
				delete(m.now, oid)
				events[place{c.expires, false, oid}] = modelEvent(false, true, "")
			}
		}
		require.False(t, !r.view && r.ts == m.ts, "two transactions at %d", r.ts)
		require.False(t, !r.end.IsZero() && r.end.Before(started), "%d had ended before an earlier one began", r.ts)
		if !r.past && r.start.After(started) {
			started = r.start
		}
		m.ts, m.before, m.written = r.ts, maps.Clone(m.now), map[string]bool{}
		for _, step := range r.steps {
			require.Empty(t, step(m), "at %d, view %t, past %t", r.ts, r.view, r.past)
		}
		for oid := range m.written {
			c, present := m.now[oid]
			delete(events, place{r.ts, false, oid}) // a key has one event for each timestamp
			events[place{r.ts, true, oid}] = modelEvent(present, false, c.value)
		}
		h.count(map[bool]string{true: "views", false: "commits"}[r.view])
	}
	for _, s := range stretches {
		var got, want []string
		for _, e := range s.events {
			if e.Timestamp <= s.to {
				got = append(got, fmt.Sprint(e.Timestamp, !e.Expired, " ", e.OID, modelEvent(e.Present, e.Expired, string(e.Bytes))))
			}
		}
		for p, what := range events {
			if p.ts > s.from && p.ts <= s.to {
				want = append(want, fmt.Sprint(p.ts, p.written, " ", p.oid, what))
			}
		}
		slices.Sort(want)
		require.Equal(t, want, got)
		h.counts["events"] += len(got)
	}
}

func TestModelOfAllFeatures(t *testing.T) {
	for i := range *seeds {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runModel(t, seed) })
		})
	}
}
