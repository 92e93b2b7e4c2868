package clerk

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Txn is a read-write transaction. Unless Options.ConsistentReads is set, its reads are guaranteed to be mutually
// consistent only if it commits.
//
// Every read fails with ErrUnavailable once its context or that of Update has ended, even if it needs no request. If a
// transaction only repeats reads, the clerk checks periodically whether they are still valid. Once they are not,
// every read and Commit return an *AbortedError, and Update retries the function.
//
// A Txn must be used by one goroutine at a time. A concurrent call returns ErrConcurrentUse, and so does Commit
// afterwards, because the transaction lacks the rejected call.
type Txn struct {
	runKind
	clerk         *Clerk
	call          *updateCall // nil for a transaction from Begin
	locks         *runLocks   // nil unless the benchmark has selected two-phase locking
	local         localValues
	view          runView
	began         time.Time
	prefetch      timestampPrefetch
	piggybacked   txn.Timestamp // sent by a shard with a read response, or 0
	piggybackedAt time.Time
	reads         keyed[readValue]
	writes        keyed[txn.WriteEntry]
	// laterWrites are the writes of a key that follow the one in writes and cannot be merged with it.
	laterWrites map[string][]txn.WriteEntry
	conditions  map[string]txn.Condition
	scans       []*rangeRead
	scanned     map[string]struct{} // the keys that scans have returned; nil while all are from one scan
	scanResults int                 // their number, including repeats
	writeOrder  *writeOrder         // nil until a scan needs it
	snapshotted bool                // Snapshot was called
	snapshots   []func()            // report each snapshot's reads to Hooks.Viewed
	tolerant    tolerantReads
	checks      checkSchedule
	staleKey    string // set when a check finds a stale read; see guard.go
	keys        int    // distinct keys in reads, writes and conditions
	bytes       int    // size of the keys, values and range bounds to send
	done        bool
	admitted    bool // the call has sent a request; see Txn.admit
	// boundsChecks are the sequences of writes, each of one key, whose bounds the clerk checks against the stored value.
	boundsChecks [][]txn.WriteEntry
	// limitErr is the first error of a read or write that prevents the commit. Commit returns it.
	limitErr error
	// commitCalled is set by Commit; committed and result are its return values.
	commitCalled bool
	committed    txn.Timestamp
	result       error

	busy       atomic.Bool // a method is running
	concurrent atomic.Bool // a concurrent call was rejected

	// The initial storage of reads and writes.
	firstReads  [2]keyedItem[readValue]
	firstWrites [2]keyedItem[txn.WriteEntry]
}

// runKind describes the transaction to the other packages of this module.
type runKind = callopt.Run

type readValue struct {
	entry      txn.ReadEntry
	present    bool
	cached     bool // served from the cache
	inSnapshot bool // see runView
	value      []byte
	expires    txn.Timestamp // 0: never
}

// Value is the result of reading one key.
type Value struct {
	Present bool
	// Bytes must not be modified, but append is safe. It is nil only if the key is absent; an empty value is not nil.
	Bytes []byte
}

// valueOf converts a value from a shard. The wire format does not distinguish an empty value from none. The
// result has no spare capacity, so that an append cannot overwrite another value.
func valueOf(present bool, bytes []byte) Value {
	if present && bytes == nil {
		bytes = []byte{}
	}
	return Value{Present: present, Bytes: slices.Clip(bytes)}
}

// Begin starts a transaction that the caller must end with Commit or Abort. Most programs should use Update, which also
// retries after a conflict.
func (c *Clerk) Begin() *Txn {
	t := &Txn{clerk: c, began: c.env.Now()}
	t.runKind = callopt.NewRun(&t.view.at)
	t.view.isEnabled = c.options.ConsistentReads
	t.reads.items, t.writes.items = t.firstReads[:0], t.firstWrites[:0]
	return t
}

// beginAuxiliary starts a transaction that repeats or validates the reads of t, with the same place in the wait queues.
func (t *Txn) beginAuxiliary() *Txn {
	auxiliary := t.clerk.Begin()
	auxiliary.call, auxiliary.locks, auxiliary.admitted = t.call, t.locks, true
	auxiliary.view.isEnabled = false
	return auxiliary
}

// reservations returns those of the call of Update. It returns nil for a transaction from Begin, OCC and locking.
func (t *Txn) reservations() *reservations {
	if t.call == nil || t.locks != nil || t.call.reservations.mode == callopt.ModeOCC {
		return nil
	}
	return &t.call.reservations
}

// trace returns that of the call of Update, or nil.
func (t *Txn) trace() *updateTrace {
	if t.call == nil {
		return nil
	}
	return t.call.trace
}

// watch returns the stopwatch of the call of Update, or nil.
func (t *Txn) watch() *stopwatch {
	if t.call == nil {
		return nil
	}
	return t.call.watch
}

// Get returns the value of a key, including the transaction's own writes. It returns ErrNotFound if the key is absent,
// and a *txn.LimitError if the key is invalid. The value must not be modified.
func (t *Txn) Get(ctx context.Context, oid string) ([]byte, error) {
	return t.get(ctx, oid, plainRead)
}

// GetForUpdate is Get for a key that the transaction intends to write. It waits for the older calls of Update that have
// reserved the key, and makes younger ones wait until this one commits. Use it for a hot key that other transactions
// only read: with Get, the shard has to guess which readers will write, and each wrong guess costs a retry.
//
// Unlike SELECT FOR UPDATE, it takes no lock: the function may still be retried, and it need not write the key. It
// bypasses the clerk's cache. It is the same as Get for a key that the transaction has already read, in a transaction
// from Begin, and on nodes of earlier releases.
func (t *Txn) GetForUpdate(ctx context.Context, oid string) ([]byte, error) {
	return t.get(ctx, oid, writeIntent)
}

// readIntent says whether a read announces a write of its keys.
type readIntent bool

const (
	plainRead   readIntent = false
	writeIntent readIntent = true
)

func (t *Txn) get(ctx context.Context, oid string, intent readIntent) ([]byte, error) {
	values, err := t.getMulti(ctx, []string{oid}, intent)
	return onlyValue(oid, values, err)
}

// onlyValue converts the results of a GetMulti of one key to those of Get.
func onlyValue(oid string, values []Value, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	if !values[0].Present {
		return nil, notFoundError{oid}
	}
	return values[0].Bytes, nil
}

// GetMulti reads several keys, from their shards in parallel, and returns the values in the same order.
//
// It returns a *txn.LimitError if a key is invalid or the transaction would exceed 50,000 distinct keys or 16 MiB; the
// transaction then cannot commit. It also returns a *txn.LimitError if the response of one shard would exceed 16 MiB;
// the transaction may then read the keys in smaller batches.
func (t *Txn) GetMulti(ctx context.Context, oids ...string) ([]Value, error) {
	return t.getMulti(ctx, oids, plainRead)
}

// GetMultiForUpdate is GetMulti for keys that the transaction intends to write. See GetForUpdate.
func (t *Txn) GetMultiForUpdate(ctx context.Context, oids ...string) ([]Value, error) {
	return t.getMulti(ctx, oids, writeIntent)
}

func (t *Txn) getMulti(ctx context.Context, oids []string, intent readIntent) ([]Value, error) {
	if err := t.enter(); err != nil {
		return nil, err
	}
	defer t.leave()
	if err := t.guardRead(ctx); err != nil {
		return nil, err
	}
	t.noteTolerance(ctx, oids...)
	missing := make([]string, 0, len(oids))
	for _, oid := range oids {
		if err := txn.CheckOID(oid); err != nil {
			return nil, t.poison(err)
		}
		write, written := t.writes.get(oid)
		if (!written || write.Kind > txn.Delete) && !t.reads.has(oid) { // an atomic operation needs the stored value
			missing = append(missing, oid)
		}
	}
	var err error
	if t.view.isEnabled {
		err = t.readConsistently(ctx, missing, intent)
	} else {
		err = t.readNewest(ctx, missing, intent)
	}
	if err != nil {
		return nil, err
	}
	if intent == writeIntent {
		t.reportVersions(oids, callopt.VersionsOf(ctx))
	}
	values := make([]Value, len(oids))
	for i, oid := range oids {
		read, _ := t.reads.get(oid)
		values[i] = valueOf(read.present, read.value)
		if write, written := t.writes.get(oid); written {
			write, err := applyWrites(values[i], write, t.laterWrites[oid])
			if err != nil {
				return nil, err
			}
			values[i] = valueOf(write.Kind == txn.Put, write.Value)
		}
	}
	return values, nil
}

// readNewest adds keys to the reads, with values that only the commit validates.
func (t *Txn) readNewest(ctx context.Context, oids []string, intent readIntent) error {
	if err := t.readAhead(ctx, oids); err != nil {
		return err
	}
	return t.fetch(ctx, t.readLocally(oids, intent), intent)
}

// admitReads checks the limits and waits at the gate. It returns the distinct keys, sorted in place.
func (t *Txn) admitReads(ctx context.Context, oids []string) ([]string, error) {
	slices.Sort(oids)
	oids = slices.Compact(oids)
	var keys, size int
	for _, oid := range oids {
		keys += t.newKeys(oid)
		size += len(oid)
	}
	if err := t.checkLimits(keys, size); err != nil {
		return nil, t.poison(err)
	}
	if !t.admitted {
		if err := t.admit(ctx, t.clerk.shardsOf(oids, make([]txn.ShardID, 0, 4))); err != nil {
			return nil, t.clerk.readError(ctx, err)
		}
	}
	return oids, nil
}

// addRead adds or replaces a read. The caller has checked the limits.
func (t *Txn) addRead(read readValue) {
	oid := read.entry.OID
	if !t.reads.has(oid) {
		t.keys += t.newKeys(oid)
		t.bytes += len(oid)
	}
	t.reads.set(oid, read)
}

func (t *Txn) fetch(ctx context.Context, oids []string, intent readIntent) error {
	if len(oids) == 0 {
		return nil
	}
	defer t.watch().start(stageReads).end()
	oids, err := t.admitReads(ctx, oids)
	if err != nil {
		return err
	}
	if t.locks != nil {
		return t.lockAndRead(ctx, oids, intent)
	}
	t.prefetchTimestamp()
	t.reservations().beginRound(oids, intent)
	defer t.reservations().resumeFunction()
	for next := oids; ; {
		t.reservations().renew()
		result, err := t.readOnce(ctx, next, intent)
		if err == nil {
			if next, err = t.reservations().continueRound(oids, result); err != nil {
				err = t.clerk.readError(ctx, err)
			}
		}
		if err != nil {
			for _, p := range t.clerk.split(oids).parts { // a read that was abandoned may have reserved its keys
				t.reservations().record(p.shard, nil)
			}
		}
		if err != nil || len(next) == 0 {
			return err
		}
		t.piggybacked = 0 // the timestamps would be too old
		t.prefetch.discard()
		t.prefetch.request(t.clerk)
	}
}

// readResult describes the responses of readOnce.
type readResult struct {
	blockage
	// waited is the time in queues, and roundTrip the rest.
	waited, roundTrip time.Duration
}

// readOnce sends one read to each shard of the keys.
func (t *Txn) readOnce(ctx context.Context, oids []string, intent readIntent) (result readResult, err error) {
	sent, queued, longestWait := t.clerk.env.Now(), false, time.Duration(0)
	var onHeld route.HoldObserver
	if t.reads.len()+len(t.local.known) > 0 { // otherwise the run uses no key yet
		onHeld = t.reservations().onHeld()
	}
	err = t.clerk.readAllNotifying(ctx, oids, onHeld, func(part []string) *pb.Request {
		request := wire.ReadRequest(pb.ReadMode_READ_MODE_UPDATE, part)
		read := request.GetRead()
		read.Claim, read.WriteIntent = t.reservations().id(), intent == writeIntent
		read.ExpectedWrites, read.ReadOnly = t.expectedWrites(part), t.readOnlyKeys(ctx, part, intent)
		return t.reservations().annotate(request)
	}, func(p *readPart) error {
		t.reservations().record(p.shard, p.response)
		result.add(p)
		longestWait = max(longestWait, p.queued())
		response := p.response.GetRead()
		if p.response.GetBlocked() && t.reservations() != nil {
			return nil
		}
		if len(response.GetValues()) != len(p.oids) {
			return fmt.Errorf("%w: %d values for %d keys", ErrRefused, len(response.GetValues()), len(p.oids))
		}
		if given := txn.Timestamp(response.GetTimestamp()); given > t.piggybacked {
			t.piggybacked, t.piggybackedAt, queued = given, t.clerk.env.Now(), true
		}
		for i, value := range response.GetValues() {
			read := readOf(p.oids[i], p.shard, value, response.GetAt())
			t.addRead(read)
			t.clerk.cache.addRead(read)
		}
		return nil
	})
	took := t.clerk.env.Now().Sub(sent)
	longestWait = min(longestWait, took) // the shard measures it with another clock
	result.roundTrip = took - longestWait
	if (queued || result.Found()) && t.reservations() != nil {
		if result.Queued || longestWait == 0 { // it has read nothing, or an older node has not reported the wait
			longestWait = took
		}
		result.waited = longestWait
	}
	t.watch().recordQueued(longestWait)
	return result, err
}

// Put writes a key when the transaction commits. The key need not have been read. The value is copied. Put returns a
// *txn.LimitError if the key, the value or the transaction is too large.
//
// After a limit error of Put, Delete or Get the transaction cannot commit, and Commit and Update return the first such
// error. A program that ignores the error therefore never commits a partial transaction.
func (t *Txn) Put(oid string, value []byte) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value})
}

// Delete removes a key when the transaction commits. Deleting an absent key is not an error. The errors are those of
// Put.
func (t *Txn) Delete(oid string) error {
	return t.write(txn.WriteEntry{OID: oid, Kind: txn.Delete})
}

func (t *Txn) write(entry txn.WriteEntry) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	return t.add(entry)
}

// add appends a write to the transaction's earlier writes of the key.
func (t *Txn) add(entry txn.WriteEntry) (err error) {
	if err := checkSizes(entry.OID, entry.Value); err != nil {
		return t.poison(err)
	}
	if entry.Kind != txn.Delete {
		entry.Value = append([]byte{}, entry.Value...) // the caller may reuse its buffer
	}
	old, again := t.writes.get(entry.OID)
	replaces := entry.Kind <= txn.Delete
	more, joined := t.laterWrites[entry.OID], !again
	if again && (more == nil || replaces) {
		if entry, joined, err = mergeWrites(old, entry); err != nil {
			return t.poison(err)
		}
	}
	size := len(entry.OID) + len(entry.Value)
	if joined {
		size -= len(old.OID) + len(old.Value)
		for _, replaced := range more {
			size -= len(replaced.OID) + len(replaced.Value)
		}
	}
	if err := t.count(entry.OID, size); err != nil {
		return err
	}
	if replaces {
		t.keepBounds(old, more)
	}
	if joined {
		delete(t.laterWrites, entry.OID)
		t.writes.set(entry.OID, entry)
		return nil
	}
	if t.laterWrites == nil {
		t.laterWrites = map[string][]txn.WriteEntry{}
	}
	t.laterWrites[entry.OID] = append(more, entry)
	return nil
}

func checkSizes(oid string, value []byte) error {
	if err := txn.CheckValue(value); err != nil {
		return err
	}
	return txn.CheckOID(oid)
}

// newKeys returns 1 if the transaction does not send this key yet, and otherwise 0.
func (t *Txn) newKeys(oid string) int {
	_, expected := t.conditions[oid]
	if t.reads.has(oid) || t.writes.has(oid) || expected {
		return 0
	}
	return 1
}

// count adds a key, if it is new, and a number of bytes to the size of the transaction.
func (t *Txn) count(oid string, bytes int) error {
	keys := t.newKeys(oid)
	if err := t.checkLimits(keys, bytes); err != nil {
		return t.poison(err)
	}
	t.keys += keys
	t.bytes += bytes
	return nil
}

// checkLimits returns a *txn.LimitError if this many more keys or bytes exceed a limit of the transaction.
func (t *Txn) checkLimits(keys, bytes int) error {
	if keys > 0 && t.keys+keys > txn.TxnKeysMax {
		return &txn.LimitError{Name: keysLimit, Limit: txn.TxnKeysMax, Actual: uint64(t.keys + keys)}
	}
	if bytes > 0 && t.bytes+bytes > txn.TxnBytesMax {
		return &txn.LimitError{Name: "bytes of a transaction", Limit: txn.TxnBytesMax, Actual: uint64(t.bytes + bytes)}
	}
	return nil
}

// poison records the first limit error for Commit, and returns err.
func (t *Txn) poison(err error) error {
	if t.limitErr == nil {
		t.limitErr = err
	}
	return err
}

// enter begins a method call, and leave ends it. It fails during another call and after the transaction has ended.
func (t *Txn) enter() error {
	if !t.busy.CompareAndSwap(false, true) {
		t.concurrent.Store(true)
		return ErrConcurrentUse
	}
	t.view.shared.lock()
	if t.done {
		t.leave()
		return ErrTxnDone
	}
	return nil
}

func (t *Txn) leave() {
	t.view.shared.unlock()
	t.busy.Store(false)
}

// Abort ends the transaction without effect. It sends no request, because writes are buffered until Commit.
func (t *Txn) Abort() {
	if t.enter() == nil {
		t.done = true
		t.reportSnapshots()
		t.reportView(t.scans)
		t.prefetch.discard()
		t.leave()
	}
}

// reportSnapshots reports the reads of the transaction's snapshots to Hooks.Viewed.
func (t *Txn) reportSnapshots() {
	for _, report := range t.snapshots {
		report()
	}
	t.snapshots = nil
}

// Timestamp returns the transaction's position in the serial order, after Update or Commit has succeeded. It is zero
// before that, and for a transaction without reads and writes.
func (t *Txn) Timestamp() txn.Timestamp { return t.committed }

// content is what a commit sends to the shards. Everything except the scans is sorted by key.
type content struct {
	reads      []txn.ReadEntry
	writes     []txn.WriteEntry
	conditions []txn.Condition
	scans      []*rangeRead
}

// content collects the reads and writes, or returns why the transaction cannot commit.
func (t *Txn) content(ctx context.Context) (content, error) {
	if checks := t.checksBefore(t.limitErr); len(checks) > 0 {
		return content{}, t.validatedError(ctx, t.limitErr, checks)
	}
	if t.limitErr != nil {
		return content{}, t.limitErr
	}
	if err := t.resolveLaterWrites(ctx); err != nil {
		return content{}, err
	}
	if err := t.checkBounds(ctx); err != nil {
		return content{}, err
	}
	all := content{reads: make([]txn.ReadEntry, 0, t.reads.len()), scans: t.scans}
	for _, read := range t.reads.all {
		all.reads = append(all.reads, read.entry)
	}
	slices.SortFunc(all.reads, func(a, b txn.ReadEntry) int { return strings.Compare(a.OID, b.OID) })
	all.writes = make([]txn.WriteEntry, 0, t.writes.len())
	for _, write := range t.writes.all {
		all.writes = append(all.writes, write)
	}
	slices.SortFunc(all.writes, func(a, b txn.WriteEntry) int { return strings.Compare(a.OID, b.OID) })
	if len(t.conditions) > 0 {
		all.conditions = slices.SortedFunc(maps.Values(t.conditions), func(a, b txn.Condition) int { return strings.Compare(a.OID, b.OID) })
	}
	if err := wire.CheckSize(all.reads, all.writes); err != nil {
		return content{}, err
	}
	return all, t.clerk.checkFeatures(ctx, all)
}

// readsForHooks converts the reads to the form that Hooks report.
func (t *Txn) readsForHooks(reads []txn.ReadEntry) []Read {
	found := make([]Read, len(reads))
	for i, entry := range reads {
		read, _ := t.reads.get(entry.OID)
		found[i] = Read{OID: entry.OID, Version: entry.Version, Value: valueOf(read.present, read.value)}
	}
	return found
}
