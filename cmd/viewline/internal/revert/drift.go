package revert

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// driftExamples is the number of keys that a Drift lists.
const driftExamples = 10

// Drift describes the selected keys that other writers have changed. DriftFile lists them all. Unless the revert is
// exact, it omits those of Report.Changed.
type Drift struct {
	Keys  int64
	First []string
	// MissesDeletions is set if the directory lacks the keys outside the plan, so that their deletion does not show.
	MissesDeletions bool
}

// Drift returns what Survey, or an exact Apply, has found.
func (r *Revert) Drift() Drift { return r.drift }

// Survey looks for drift in all selected keys or, with Mode.OnlyMissing, for those that are kept.
func (r *Revert) Survey(ctx context.Context) (err error) {
	defer r.pin.ExplainResult(&err)
	if r.state.OnlyMissing {
		return r.surveyKept(ctx)
	}
	return r.survey(ctx, r.state.Sent, r.state.selection().contains, r.scanAt(ctx, 0))
}

// scanAt returns the selected range as of a timestamp, or as of now if that is 0.
func (r *Revert) scanAt(ctx context.Context, at txn.Timestamp) stream {
	return func(emit func(clerk.Object) error) (err error) {
		if at == 0 {
			if at, err = r.now(ctx); err != nil {
				return err
			}
		}
		_, err = r.readCurrent(ctx, at, emit)
		return err
	}
}

// scanResult is scanAt for this run's last transaction, if there is one. Later writers build on its result.
func (r *Revert) scanResult(ctx context.Context) stream { return r.scanAt(ctx, r.committed) }

// sighting is a key with what a read has found.
type sighting struct {
	entry
	found observation
}

// survey replaces the drift with that of a scan, which must be complete for the keys that covers accepts. The first
// sent keys of the plan may have been written.
func (r *Revert) survey(ctx context.Context, sent int64, covers func(key string) bool, scan stream) error {
	if err := r.resetDrift(); err != nil {
		return err
	}
	// This judge is behind the scan, so it also suspects the keys that have only expired.
	j := r.judgeAt(r.state.Began)
	var suspects []sighting
	var checked, bytes int
	shown := time.Now()
	err := r.entries(sent, scan, func(e entry, found observation) (err error) {
		checked++
		if time.Since(shown) >= progressInterval {
			shown = time.Now()
			r.options.Progress("checked %d keys", checked)
		}
		isReported := e.stage == stageLeft && !r.IsExact() && !r.writesStructureOf(e.key)
		if isReported || !covers(e.key) || !j.hasDrifted(e, found) {
			return ctxerr.Cause(ctx)
		}
		// A suspect must not keep its page of the scan alive.
		e.key = strings.Clone(e.key)
		found.bytes = append([]byte(nil), found.bytes...)
		suspects = append(suspects, sighting{e, found})
		bytes += len(e.key) + len(e.old.bytes) + len(e.current.bytes) + len(found.bytes)
		if len(suspects) >= batchKeys || bytes >= batchBytes {
			j, err = r.confirmDrift(ctx, suspects)
			suspects = nil
			bytes = 0
		}
		return err
	})
	if err == nil && len(suspects) > 0 {
		_, err = r.confirmDrift(ctx, suspects)
	}
	return err
}

// confirmDrift judges keys at a timestamp after their read, and adds those that have drifted. It returns its judge.
func (r *Revert) confirmDrift(ctx context.Context, suspects []sighting) (judge, error) {
	now, err := r.now(ctx)
	if err != nil {
		return judge{}, err
	}
	j := r.judgeAt(now)
	var drifted []keyLine
	for _, s := range suspects {
		if j.hasDrifted(s.entry, s.found) { // rule: ExpiryIsNoDrift (true)
			drifted = append(drifted, keyLine{Key: []byte(s.key)})
		}
	}
	return j, r.addDrift(drifted)
}

func (r *Revert) resetDrift() error {
	r.drift = Drift{MissesDeletions: !r.state.AllKeys}
	if err := os.Remove(r.path(DriftFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (r *Revert) addDrift(keys []keyLine) error {
	if len(keys) == 0 {
		return nil
	}
	r.drift.Keys += int64(len(keys))
	for _, line := range keys[:min(len(keys), driftExamples-len(r.drift.First))] {
		r.drift.First = append(r.drift.First, string(line.Key))
	}
	file, err := os.OpenFile(r.path(DriftFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	err = encodeKeys(file, keys)
	return errors.Join(err, file.Close())
}
