package clerk

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/turns"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A retry holds its turn while it reads, so it should need at most one round trip. This file has the values that a run
// can use without a request of their own.

// knownAgeMax is how long a run uses values that arrived before it asked for them. A function that reads a busy key late
// could never commit on an early value.
const knownAgeMax = 100 * time.Millisecond

// footprint is what a run has read and written. The next run probably does the same.
type footprint struct {
	reads  []string
	writes map[string]bool
	// waitsByReading is set if the run has read all keys that it writes, so that its reads wait for its turn.
	waitsByReading bool
}

func (t *Txn) footprint() footprint {
	f := footprint{reads: make([]string, 0, t.reads.len()), writes: make(map[string]bool, t.writes.len())}
	f.waitsByReading = t.reads.len() > 0 && len(t.conditions) == 0
	if t.view.shared != nil { // the retry needs its turn before it chooses a snapshot; rule: SharedSnapshotFollowsTurn
		f.waitsByReading = false
	}
	for oid := range t.reads.all {
		f.reads = append(f.reads, oid)
	}
	for oid := range t.writes.all {
		f.writes[oid] = true
		f.waitsByReading = f.waitsByReading && t.reads.has(oid)
	}
	return f
}

// isRetry reports whether the run follows one that a shard has rejected. Such a run takes no shortcut that could cost
// it its turn.
func (t *Txn) isRetry() bool { return t.local.previous.writes != nil }

// expectedWrites returns pb.ReadRequest.ExpectedWrites for some keys. A retry expects the writes of the previous run.
// In a first run the shard guesses.
func (t *Txn) expectedWrites(oids []string) []byte {
	written := t.local.previous.writes
	if t.reservations() == nil || written == nil { // rule: RetryExpectsItsWrites
		return nil
	}
	return bitmapOf(oids, func(oid string) bool { return written[oid] })
}

// readOnlyKeys returns pb.ReadRequest.ReadOnly for some keys: those of callopt.WithReadOnly, unless the previous
// run wrote them. A first run adds the keys that are rarely written, because the shard tends to expect a write.
func (t *Txn) readOnlyKeys(ctx context.Context, oids []string, intent readIntent) []byte {
	if t.reservations() == nil {
		return nil
	}
	prefix, written := callopt.ReadOnly(ctx), t.local.previous.writes
	guesses := written == nil && intent == plainRead && len(oids) <= turns.ProfiledKeysMax // rule: RarelyWrittenIsShared
	isReadOnly := func(oid string) bool {
		return prefix != "" && strings.HasPrefix(oid, prefix) && !written[oid] ||
			guesses && t.clerk.profiles.Estimate(oid).IsRarelyWritten()
	}
	if !slices.ContainsFunc(oids, isReadOnly) {
		return nil
	}
	return bitmapOf(oids, isReadOnly)
}

func bitmapOf(oids []string, isSet func(oid string) bool) []byte {
	bits := make([]byte, (len(oids)+7)/8)
	for i, oid := range oids {
		if isSet(oid) {
			bits[i/8] |= 1 << (i % 8)
		}
	}
	return bits
}

// retryValues returns what the next run knows from the rejected one.
func (u *updateCall) retryValues() localValues {
	if u.reservations.mode == callopt.ModeOCC {
		return localValues{}
	}
	return localValues{previous: u.rejected, known: u.newest, knownAt: u.clerk.env.Now()}
}

// readAhead reads the keys of the previous run together with the first keys that a retry asks for. They enter the read
// set only when the function reads them. Its only error is a refusal at one of those first keys: after any other
// failure, the function's own reads may still succeed.
func (t *Txn) readAhead(ctx context.Context, oids []string) error {
	if t.local.known != nil || len(t.local.previous.reads) == 0 || len(oids) == 0 { // rule: ReadAhead
		return nil
	}
	t.local.known = map[string]readValue{}
	needed := t.clerk.shardsOf(oids, nil)
	optional := t.clerk.shardsOf(t.local.previous.reads, slices.Clone(needed))[len(needed):]
	ctx, stop := t.reservations().whileResponsive(ctx, optional)
	defer stop()
	ahead := t.beginAuxiliary()
	ahead.local.previous = t.local.previous
	err := ahead.fetch(ctx, slices.Concat(oids, t.local.previous.reads), plainRead)
	t.takeTimestampsOf(ahead)
	// rule: OptionalKeyRefusesNothing, NeededKeyRefuses
	if refusal, refused := errors.AsType[refusalError](err); refused && slices.Contains(oids, refusal.hotKey) {
		return err
	}
	if err == nil {
		maps.Insert(t.local.known, ahead.reads.all)
		t.local.knownAt = t.clerk.env.Now()
	}
	return nil
}

// localValues holds the values that one run can read without a request. Each run has its own copy, because a goroutine
// that the function has started may still read during the next run.
type localValues struct {
	cache    *cache // only for the first run
	previous footprint
	// known has the values from the rejection of the previous run, or from readAhead. They arrived at knownAt.
	known   map[string]readValue
	knownAt time.Time
}

// readLocally adds the known and cached values to the reads, and returns the remaining keys. A write intent must
// reach the shard, so it bypasses the cache. The keys of known values are reserved already.
func (t *Txn) readLocally(oids []string, intent readIntent) (others []string) {
	if len(t.local.known) > 0 && t.clerk.env.Now().Sub(t.local.knownAt) > knownAgeMax { // rule: KnownValuesExpire
		clear(t.local.known)
	}
	if len(t.local.known) == 0 && t.local.cache == nil {
		return oids
	}
	for _, oid := range oids {
		if t.reads.has(oid) {
			continue
		}
		read, known := t.local.known[oid]
		if !known && intent == plainRead {
			read, known = t.local.cache.get(oid, t.clerk.env)
		}
		if known && t.piggybacked == 0 { // rule: KnownValuesPrefetch
			t.prefetchTimestamp()
		}
		if !known || t.checkLimits(t.newKeys(oid), len(oid)) != nil { // the remote read reports the limit
			others = append(others, oid)
			continue
		}
		t.addRead(read)
	}
	return others
}

// recordNewest keeps the current values that a shard returns when it rejects its part of the transaction.
func (call *commitCall) recordNewest(send commit.Send, verdict txn.Verdict, newest *pb.ReadResponse) {
	rejected := verdict.Status == txn.StatusRefused || verdict.Status == txn.StatusAborted
	if send.Txn == nil || !rejected || verdict.Reason.Retimeable() {
		return
	}
	call.newest.add(call.clerk.cache, send.Shard, send.Txn.Reads, newest)
}

// newestValues returns a copy, because more responses may arrive.
func (call *commitCall) newestValues() newestValues {
	call.mu.Lock()
	defer call.mu.Unlock()
	return maps.Clone(call.newest)
}

// newestValues has the keys of rejected parts. A key without a value must be read again.
type newestValues map[string]*readValue

func (n *newestValues) add(cache *cache, shard txn.ShardID, reads []txn.ReadEntry, newest *pb.ReadResponse) {
	if *n == nil {
		*n = newestValues{}
	}
	for i, read := range reads {
		(*n)[read.OID] = nil
		if len(newest.GetValues()) == len(reads) {
			value := readOf(read.OID, shard, newest.GetValues()[i], newest.GetAt())
			(*n)[read.OID] = &value
			cache.addRead(value)
		} else {
			cache.drop(read.OID)
		}
	}
}

func readOf(oid string, shard txn.ShardID, value *pb.Value, at uint64) readValue {
	return readValue{
		entry: txn.ReadEntry{
			OID: oid, Version: txn.Timestamp(value.GetVersion()), At: txn.OpNumber(at), Shard: shard,
			Print: value.GetPrint(), Printed: value.Print != nil,
		},
		present: value.GetPresent(), value: value.GetValue(), expires: txn.Timestamp(value.GetExpires()),
	}
}

// knownForRetry returns the values that the retry need not read again, or nil if the shard sent no newer ones. It
// sends none to a multi-shard transaction, which may be behind older transactions at another shard.
func (t *Txn) knownForRetry(newest newestValues) map[string]readValue {
	known, changed := map[string]readValue{}, false
	for oid, read := range t.reads.all {
		newer, rejected := newest[oid]
		if newer != nil {
			read, changed = *newer, true
		}
		if newer != nil || !rejected {
			known[oid] = read
		}
	}
	if !changed { // rule: RejectionHasValues
		return nil
	}
	return known
}

// keepForRetry sets the values that the next run of Update need not read again.
func (t *Txn) keepForRetry(values map[string]readValue) {
	if t.call != nil {
		t.call.newest, t.call.rejected = values, t.footprint()
	}
}
