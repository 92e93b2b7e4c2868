package revert

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// scannedBytesMax limits what a transaction scans, because it must commit within Options.Timeout.
const scannedBytesMax = 256 << 20

// scanRunsMax is how often a transaction reads keys that expire. Each expiry before its commit causes a retry.
const scanRunsMax = 3

// errExpiries means that a transaction has exceeded scanRunsMax.
var errExpiries = errors.New("revert: keys expire during every scan")

// scanSize is the size of the selected keys that exist.
type scanSize struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
	// Expires is set if any of them has an expiry.
	Expires bool `json:"expires"`
}

func (s *scanSize) add(c change) {
	if c.current.present {
		s.Keys++
		s.Expires = s.Expires || c.current.expires != 0
		s.Bytes += int64(len(c.key) + len(c.current.bytes))
	}
}

// FitsScan reports whether one transaction can check all selected keys.
func (r *Revert) FitsScan() bool {
	return r.state.Scanned.Keys <= int64(r.options.ScannedKeysMax) && r.state.Scanned.Bytes <= scannedBytesMax
}

// applyExactly gives all selected keys their old state, or fails. If possible, one transaction scans and writes them.
func (r *Revert) applyExactly(ctx context.Context) error {
	s := &r.state
	if s.Done() == s.Keys() {
		return r.checkAll(ctx)
	}
	if s.Atomic && r.FitsScan() { // rule: ScanInTransaction
		// A snapshot finds most drift first, because a retried transaction would make the writers wait.
		if err := r.refuseDrift(r.Survey(ctx)); err != nil {
			return err
		}
		if err := r.applyBatches(ctx); !isTooLarge(err) && !errors.Is(err, errExpiries) {
			return err
		}
	}
	r.isWatched = true
	if err := r.checkAll(ctx); err != nil {
		return err
	}
	return r.applyBatches(ctx)
}

// refuseDrift returns the error of a check, or ErrDrift if the check has found any.
func (r *Revert) refuseDrift(err error) error {
	if r.drift.Keys > 0 && err == nil {
		return ErrDrift
	}
	return err
}

// decideAll writes every key of a batch, unless it finds drift.
func (r *Revert) decideAll(ctx context.Context, tx *clerk.Txn, batch []change, inDoubt int) (decision, error) {
	var suspects []sighting
	if r.isWatched {
		found, err := readBatch(ctx, tx, batch)
		if err := cmp.Or(err, r.resetDrift()); err != nil {
			return decision{}, err
		}
		for i, c := range batch {
			e := entry{c, stagePending}
			if i < inDoubt {
				e.stage = stageInDoubt
			}
			suspects = append(suspects, sighting{e, found[i]}) // rule: CheckBatch
		}
	} else if err := r.survey(ctx, int64(inDoubt), r.state.selection().contains, r.scanIn(ctx, tx)); err != nil {
		return decision{}, err
	}
	j, err := r.confirmDrift(ctx, suspects)
	if err := r.refuseDrift(err); err != nil {
		return decision{}, err
	}
	return decision{j, tx, slices.Repeat([]verdict{verdictWrite}, len(batch))}, nil
}

// scanIn returns the selected keys as reads of a transaction. Writers of skipped keys do not conflict with it.
func (r *Revert) scanIn(ctx context.Context, tx *clerk.Txn) stream {
	return func(emit func(clerk.Object) error) error {
		r.scanRuns++
		if r.scanRuns > scanRunsMax && r.state.Scanned.Expires { // rule: ExpiriesEndScans
			return errExpiries
		}
		return scanRanges(ctx, tx, r.state.selection().ranges())(emit)
	}
}

// scanRanges returns the keys of ascending ranges as reads of a transaction.
func scanRanges(ctx context.Context, tx *clerk.Txn, ranges []clerk.Range) stream {
	return func(emit func(clerk.Object) error) error {
		for _, within := range ranges {
			for object, err := range tx.Scan(ctx, within, clerk.ScanOptions{}) {
				if err == nil {
					err = emit(object)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// errWatchGap means that the watch may have missed a write.
var errWatchGap = errors.New("revert: the watch has fallen behind the history")

// checkAll fails if any selected key has drifted. The watch covers the time from the start of its scan.
func (r *Revert) checkAll(ctx context.Context) error {
	now, err := r.now(ctx)
	if err != nil {
		return err
	}
	first := r.deletions.logWrites(now)
	last := first
	err = r.survey(ctx, r.state.Sent, r.state.selection().contains, func(emit func(clerk.Object) error) (err error) {
		last, err = r.readCurrent(ctx, first, emit)
		return err
	})
	if err := r.refuseDrift(err); err != nil || (last == first && r.state.Done() == r.state.Keys()) {
		return err
	}
	if now, err = r.now(ctx); err == nil { // rule: WatchCoversScan
		err = r.checkWrites(ctx, nil, now)
	}
	if errors.Is(err, errWatchGap) {
		return ErrTooSlow
	}
	return err
}

// checkWritesBeside fails if another writer has changed a selected key since the last check. batch has just committed.
func (r *Revert) checkWritesBeside(ctx context.Context, batch []change, committed txn.Timestamp) error {
	err := r.checkWrites(ctx, batch, committed)
	if errors.Is(err, errWatchGap) {
		return r.checkAll(ctx)
	}
	return err
}

// checkWrites waits until the watch has reached a timestamp, and accepts only the writes of a batch at that timestamp.
func (r *Revert) checkWrites(ctx context.Context, batch []change, at txn.Timestamp) error {
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	log, err := r.deletions.drainWrites(ctx, at)
	if err != nil {
		return err
	}
	end := txn.Timestamp(math.MaxUint64)
	if r.state.Done() == r.state.Keys() { // later writers build on the old state
		end = at
	}
	var others []keyLine
	seen := map[string]bool{}
	for _, write := range log.writes {
		key := string(write.Key)
		_, isInBatch := slices.BinarySearchFunc(batch, key, func(c change, key string) int {
			return cmp.Compare(c.key, key)
		})
		isOwn := isInBatch && write.Timestamp == at
		if !isOwn && write.Timestamp <= end && !seen[key] { // rule: WatchedWrites
			seen[key] = true
			others = append(others, write)
		}
	}
	if log.gap && len(others) == 0 { // rule: ScanAfterGap
		return errWatchGap
	}
	return r.refuseDrift(r.addDrift(others))
}
