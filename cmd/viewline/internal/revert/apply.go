package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// A revert that cannot be atomic ends each transaction at the key that reaches one of these sizes.
const (
	batchKeys  = 2000
	batchBytes = 1 << 20
)

// size is what some changes add to a transaction.
type size struct{ keys, sent, received int64 }

func (s *size) add(c change) {
	s.keys++
	s.sent += int64(2*len(c.key) + len(c.old.bytes)) // the key is both read and written
	s.received += int64(len(c.current.bytes))
}

func (s *size) bytes() int64 { return max(s.sent, s.received) }

// limitBatch gives up a single transaction if the plan exceeds Options.BatchBytes.
func (r *Revert) limitBatch() error {
	if r.options.BatchBytes == 0 || !r.state.Atomic || r.state.Done() > 0 {
		return nil
	}
	var total size
	return ignoreStop(r.changes(func(c change) error {
		r.state.Atomic = total.bytes() < r.options.BatchBytes
		total.add(c)
		return stopIf(!r.state.Atomic)
	}))
}

// Apply writes the remaining keys of the plan. After an error, close the Revert; Open can then continue it.
func (r *Revert) Apply(ctx context.Context) (err error) {
	defer r.pin.ExplainResult(&err)
	if r.IsFinished() {
		return nil
	}
	switch err = r.CheckStructures(ctx); {
	case err != nil:
	case r.IsExact():
		err = r.applyExactly(ctx)
	case r.state.OnlyMissing:
		err = r.applyMissing(ctx)
	default:
		err = r.applyInexactly(ctx)
	}
	if err != nil && r.state.Reverted > 0 && !errors.Is(err, ErrDrift) && r.IsPartlyDone() {
		err = fmt.Errorf("%w: %w", ErrStopped, err)
	}
	r.state.Succeeded = r.state.Succeeded || err == nil
	if err != nil && ctx.Err() == nil && !r.MayHaveWritten() { // rule: RefusedUndoIsNoUndo
		err = errors.Join(err, r.unmarkUndone(ctx))
	}
	return errors.Join(err, r.save())
}

func (r *Revert) applyBatches(ctx context.Context) error {
	skip := r.state.Done()
	bytesMax := cmp.Or(r.options.BatchBytes, batchBytes)
	if !r.state.Atomic {
		r.options.NotAtomic()
	}
	var batch []change
	var pending size
	err := r.changes(func(c change) error {
		if skip > 0 {
			skip--
			return ctxerr.Cause(ctx)
		}
		batch = append(batch, c)
		pending.add(c)
		isFull := pending.keys >= int64(min(batchKeys, r.options.KeysMax)) || pending.bytes() >= bytesMax
		if r.state.Atomic || !isFull {
			return nil
		}
		err := r.applyBatch(ctx, batch)
		batch = nil
		pending = size{}
		return err
	})
	if err == nil && len(batch) > 0 {
		err = r.applyBatch(ctx, batch)
	}
	return err
}

// applyBatch commits the next changes of the plan. It first saves that they may be written, with all earlier outcomes.
func (r *Revert) applyBatch(ctx context.Context, batch []change) error {
	s := &r.state
	sent := s.Sent
	wasSplit := s.Split
	isScanning := r.IsExact() && !r.isWatched
	s.Sent = max(sent, s.Done()+int64(len(batch))) // rule: SentBeforeCommit
	s.Split = wasSplit || !isScanning
	if err := r.save(); err != nil {
		return err
	}
	r.options.Progress(cmp.Or(r.options.Verb, "reverted")+" %d of %d keys", s.Reverted, s.Keys())
	done, err := r.commit(ctx, batch, int(sent-s.Done()))
	if err == nil {
		r.committed = done.timestamp()
		if err := r.record(batch, done); err != nil || !r.isWatched {
			return err
		}
		return r.checkWritesBeside(ctx, batch, done.timestamp())
	}
	if !errors.Is(err, clerk.ErrOutcomeUnknown) {
		s.Sent = sent
		s.Split = wasSplit
	}
	if errors.Is(err, ErrDrift) || errors.Is(err, ErrInconsistent) {
		return err
	}
	needsSplit := isTooLarge(err) || errors.Is(err, errExpiries)
	if !needsSplit || len(batch) == 1 || isScanning {
		return fmt.Errorf("reverting %.100s and %d more: %w", keytext.Quote(batch[0].key), len(batch)-1, err)
	}
	if s.Atomic {
		s.Atomic = false
		r.options.NotAtomic()
	}
	if err := r.applyBatch(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return r.applyBatch(ctx, batch[len(batch)/2:])
}

// isTooLarge reports whether a smaller transaction may succeed. Older log formats have lower limits, and other writers
// may have enlarged the values.
func isTooLarge(err error) bool {
	is := func(target error) bool { return errors.Is(err, target) }
	others := []error{txn.ErrMemory, txn.ErrDiskFull, clerk.ErrOverloaded, clerk.ErrOutcomeUnknown}
	return is(txn.ErrLimit) && !slices.ContainsFunc(others, is)
}

// decision is what a transaction does with a batch.
type decision struct {
	judge
	tx       *clerk.Txn
	verdicts []verdict
}

// timestamp returns that of the commit, or one after the reads if there was nothing to write.
func (d decision) timestamp() txn.Timestamp { return cmp.Or(d.tx.Timestamp(), d.now) }

// commit writes the unchanged keys of a batch in one transaction.
func (r *Revert) commit(ctx context.Context, batch []change, inDoubt int) (decision, error) {
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	decide := r.decideEach
	if r.IsExact() {
		decide = r.decideAll
	}
	expires := func(c change) bool { return c.current.expires != 0 }
	canSplit := r.isWatched && len(batch) > 1 && slices.ContainsFunc(batch, expires)
	runs := 0
	return clerk.Do(ctx, r.clerk, func(tx *clerk.Txn) (decision, error) {
		runs++
		if canSplit && runs > scanRunsMax { // rule: ExpiriesSplitBatches
			return decision{}, errExpiries
		}
		d, err := decide(ctx, tx, batch, inDoubt)
		if err == nil {
			err = r.checkLapses(d, batch)
		}
		for i, v := range d.verdicts {
			if (v == verdictWrite || v == verdictUnverified) && !d.keeps(batch[i]) {
				err = cmp.Or(err, write(tx, batch[i].key, r.revised(batch[i], d.now)))
			}
		}
		return d, err
	})
}

// decideEach judges each key of a batch alone.
func (r *Revert) decideEach(ctx context.Context, tx *clerk.Txn, batch []change, inDoubt int) (decision, error) {
	found, gap, err := r.observe(ctx, tx, batch)
	if err != nil {
		return decision{}, err
	}
	now, err := r.now(ctx)
	if err != nil {
		return decision{}, err
	}
	j := r.judgeAt(now)
	j.gap = gap
	j.inDoubt = inDoubt
	d := decision{j, tx, j.verdicts(batch, found)}
	if r.state.OnlyMissing {
		err = r.checkLinked(ctx, d, batch, found)
	} else {
		err = r.checkStructuresIn(ctx, d, batch, found)
	}
	if err != nil {
		return decision{}, err
	}
	return d, nil
}

func write(tx *clerk.Txn, key string, v value) error {
	switch {
	case !v.present:
		return tx.Delete(key)
	case v.expires != 0:
		return tx.PutUntil(key, v.bytes, v.expires)
	default:
		return tx.Put(key, v.bytes)
	}
}

// readBatch reads the keys of a batch with their versions.
func readBatch(ctx context.Context, tx *clerk.Txn, batch []change) ([]observation, error) {
	keys := make([]string, len(batch))
	for i, c := range batch {
		keys[i] = c.key
	}
	versions := make([]callopt.Version, len(keys))
	ctx = callopt.WithSplitReads(ctx, false) // a batch whose values have grown is split instead
	values, err := tx.GetMultiForUpdate(callopt.WithVersions(ctx, versions), keys...)
	if err != nil {
		return nil, err
	}
	found := make([]observation, len(keys))
	for i, v := range values {
		found[i] = observation{valueOf(keys[i], v.Bytes, versions[i].Expires), versions[i].At}
		found[i].present = v.Present
	}
	return found, nil
}

// observe reads keys, and asks the watch about those of which the shards have no record.
func (r *Revert) observe(ctx context.Context, tx *clerk.Txn, batch []change) (_ []observation, gap bool, _ error) {
	found, err := readBatch(ctx, tx, batch)
	if err != nil {
		return nil, false, err
	}
	var unknown []string
	for i, c := range batch {
		if found[i].version == 0 { // rule: AwaitForgotten
			unknown = append(unknown, c.key)
		}
	}
	covered, err := r.awaitForgotten(ctx, unknown)
	if err != nil {
		return nil, false, err
	}
	for i, c := range batch {
		found[i].version = cmp.Or(found[i].version, r.deletions.last(c.key)) // rule: WatchedDeletions
	}
	return found, covered.gap, nil
}

// awaitForgotten waits until the watch has passed all deletions of some keys that the shards have forgotten. It has if
// the keys can still be read at its mark.
func (r *Revert) awaitForgotten(ctx context.Context, keys []string) (covered coverage, err error) {
	for len(keys) > 0 {
		if covered, err = r.deletions.await(ctx, covered.mark+1); err != nil {
			break
		}
		err = r.clerk.ViewAt(ctx, covered.mark, func(s *clerk.Snapshot) error {
			_, err := s.Objects(callopt.WithSplitReads(ctx, false), keys...)
			return err
		})
		if !errors.Is(err, clerk.ErrSnapshotTooOld) {
			break
		}
	}
	return covered, err
}

// record adds the outcome of a batch to the state, which the next save makes durable.
func (r *Revert) record(batch []change, d decision) error {
	var changed []keyLine
	for i, v := range d.verdicts {
		if v == verdictChanged {
			changed = append(changed, keyLine{Key: []byte(batch[i].key)})
		}
	}
	if err := r.appendKeys(ChangedFile, changed); err != nil {
		return err
	}
	s := &r.state
	for i, v := range d.verdicts {
		if v == verdictUnverified {
			s.Unverified++
		}
		if v != verdictChanged && batch[i].old.hasExpired(d.now) {
			s.Lapsed++
			if batch[i].action() == Create {
				s.LapsedCreates++
			}
		}
	}
	s.Changed += int64(len(changed))
	s.Reverted += int64(len(batch) - len(changed))
	s.LastKey = []byte(batch[len(batch)-1].key)
	r.deletions.pass(string(s.LastKey))
	return nil
}
