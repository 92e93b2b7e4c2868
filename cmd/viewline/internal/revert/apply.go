package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/text/keytext"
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

// Apply writes the remaining keys of the plan. After an error, close the Revert; Open can then continue it.
func (r *Revert) Apply(ctx context.Context) (err error) {
	defer r.pin.ExplainResult(&err)
	skip := r.state.Done()
	if skip == r.state.Keys() {
		return nil
	}
	if !r.state.Atomic {
		r.options.NotAtomic()
	}
	var batch []change
	var pending size
	err = r.changes(func(c change) error {
		if skip > 0 {
			skip--
			return ctxerr.Cause(ctx)
		}
		batch = append(batch, c)
		pending.add(c)
		isFull := pending.keys >= int64(min(batchKeys, r.options.KeysMax)) || pending.bytes() >= batchBytes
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
	if err != nil {
		return err
	}
	return r.save()
}

// applyBatch commits the next changes of the plan. It first saves that they may be written, with all earlier outcomes.
func (r *Revert) applyBatch(ctx context.Context, batch []change) error {
	s := &r.state
	sent := s.Sent
	s.Sent = max(sent, s.Done()+int64(len(batch)))
	if err := r.save(); err != nil {
		return err
	}
	r.options.Progress("reverted %d of %d keys", s.Reverted, s.Keys())
	verdicts, err := r.commit(ctx, batch, int(sent-s.Done()))
	if err == nil {
		return r.record(batch, verdicts)
	}
	if !errors.Is(err, clerk.ErrOutcomeUnknown) {
		s.Sent = sent
	}
	if !isTooLarge(err) || len(batch) == 1 {
		err = fmt.Errorf("reverting %.100s and %d more: %w", keytext.Quote(batch[0].key), len(batch)-1, err)
		return errors.Join(err, r.save())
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

// commit writes the unchanged keys of a batch in one transaction.
func (r *Revert) commit(ctx context.Context, batch []change, inDoubt int) ([]verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	keys := make([]string, len(batch))
	for i, c := range batch {
		keys[i] = c.key
	}
	return clerk.Do(ctx, r.clerk, func(tx *clerk.Txn) ([]verdict, error) {
		found, gap, err := r.observe(ctx, tx, keys)
		if err != nil {
			return nil, err
		}
		now, err := timestamp(ctx, r.clerk)
		if err != nil {
			return nil, err
		}
		verdicts := judge{began: r.state.Began, now: now, gap: gap, inDoubt: inDoubt}.verdicts(batch, found)
		for i, v := range verdicts {
			if v == verdictWrite || v == verdictUnverified {
				err = cmp.Or(err, write(tx, batch[i].key, batch[i].old))
			}
		}
		return verdicts, err
	})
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

// observe reads keys, and asks the watch about those of which the shards have no record.
func (r *Revert) observe(ctx context.Context, tx *clerk.Txn, keys []string) (_ []observation, gap bool, _ error) {
	versions := make([]callopt.Version, len(keys))
	values, err := tx.GetMultiForUpdate(callopt.WithVersions(ctx, versions), keys...)
	if err != nil {
		return nil, false, err
	}
	var unknown []string
	for i, key := range keys {
		if versions[i].At == 0 {
			unknown = append(unknown, key)
		}
	}
	covered, err := r.awaitForgotten(ctx, unknown)
	if err != nil {
		return nil, false, err
	}
	found := make([]observation, len(keys))
	for i, key := range keys {
		found[i].value = value{present: values[i].Present, bytes: values[i].Bytes, expires: versions[i].Expires}
		found[i].version = cmp.Or(versions[i].At, r.deletions.last(key))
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
			_, err := s.Objects(ctx, keys...)
			return err
		})
		if !errors.Is(err, clerk.ErrSnapshotTooOld) {
			break
		}
	}
	return covered, err
}

// record adds the outcome of a batch to the state, which the next save makes durable.
func (r *Revert) record(batch []change, verdicts []verdict) error {
	var changed []keyLine
	var unverified int64
	for i, v := range verdicts {
		if v == verdictChanged {
			changed = append(changed, keyLine{Key: []byte(batch[i].key)})
		}
		if v == verdictUnverified {
			unverified++
		}
	}
	if err := r.appendKeys(ChangedFile, changed); err != nil {
		return err
	}
	s := &r.state
	s.Changed += int64(len(changed))
	s.Reverted += int64(len(batch) - len(changed))
	s.Unverified += unverified
	s.LastKey = []byte(batch[len(batch)-1].key)
	r.deletions.pass(string(s.LastKey))
	return nil
}
