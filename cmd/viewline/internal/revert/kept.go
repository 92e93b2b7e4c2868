package revert

import (
	"context"
	"slices"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/base/ctxerr"
)

// Kept describes the selected keys that Mode.OnlyMissing leaves different from the old state, because others have
// written them since.
type Kept struct {
	Keys int64
	// Linked counts those of tables and trees, whose keys must agree with each other.
	Linked int64
	First  []string
}

func (k *Kept) add(key string) {
	k.Keys++
	if linked.Is(key) {
		k.Linked++
	}
	if len(k.First) < driftExamples {
		k.First = append(k.First, strings.Clone(key))
	}
}

// Kept returns what Survey, or an Apply that has failed with ErrDrift, has found.
func (r *Revert) Kept() Kept { return r.kept }

// HasWholeSource reports whether Replan can return to the complete old state of a revert with Mode.OnlyMissing.
func (r *Revert) HasWholeSource() bool { return r.state.WholeSource }

// surveyKept counts the kept keys.
func (r *Revert) surveyKept(ctx context.Context) error {
	r.kept = Kept{}
	return r.countKept(ctx, r.state.selection().contains, r.scanResult(ctx))
}

// countKept compares the old state with a scan, which must be complete for the keys that covers accepts.
func (r *Revert) countKept(ctx context.Context, covers func(key string) bool, scan stream) error {
	var kept Kept
	var position int64
	err := merge([]stream{r.source().keys, r.records(oldFile), scan}, func(key string, found []observation) error {
		old := found[0].value
		current := found[2].value
		if found[1].present {
			position++
		}
		isPending := found[1].present && position > r.state.Done()
		switch {
		case !covers(key) || current.equals(old):
		case !current.present && (isPending || old.expires != 0): // it will be created, or may have expired
		case !old.present && !r.state.AllKeys: // its old state is unknown
		default:
			kept.add(key)
		}
		return ctxerr.Cause(ctx)
	})
	if err == nil {
		r.kept = kept
	}
	return err
}

// applyMissing creates the absent keys, unless that would mix two states of a table or a tree.
func (r *Revert) applyMissing(ctx context.Context) error {
	if err := r.surveyKept(ctx); err != nil {
		return err
	}
	if r.kept.Linked > 0 { // rule: LinkedKeys
		return ErrDrift
	}
	return r.applyBatches(ctx)
}

// checkLinked fails if a transaction of applyMissing finds that a table or a tree was written. The only transaction of
// a revert scans their keys, so that the shards detect a write before its commit.
func (r *Revert) checkLinked(ctx context.Context, d decision, batch []change, found []observation) error {
	if !slices.ContainsFunc(batch, func(c change) bool { return linked.Is(c.key) }) {
		return nil
	}
	r.kept = Kept{}
	if r.state.Atomic && r.FitsScan() { // rule: LinkedInTransaction
		selected := r.state.selection()
		covers := func(key string) bool { return linked.Is(key) && selected.contains(key) }
		if err := r.countKept(ctx, covers, scanRanges(ctx, d.tx, selected.linkedRanges())); err != nil {
			return err
		}
	}
	if r.kept.Linked > 0 {
		return ErrDrift
	}
	for i, c := range batch { // no scan shows a key that was created and deleted again
		if d.verdicts[i] == verdictChanged && linked.Is(c.key) && !found[i].shows(c.old, d.now) { // rule: LinkedInBatch
			r.kept.add(c.key)
		}
	}
	if r.kept.Linked > 0 {
		return ErrDrift
	}
	return nil
}
