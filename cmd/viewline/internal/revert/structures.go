package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// A table or a tree, which this file calls a structure, is consistent only if all its keys are from one state. An exact
// revert ensures that for the selected keys, and kept.go for Mode.OnlyMissing. This file covers the other cases.

// linkedRanges returns the ascending ranges of the selection that can have keys of structures.
func (s Selection) linkedRanges() (ranges []clerk.Range) {
	for _, possible := range linked.Ranges() {
		for _, selected := range s.ranges() {
			from := max(selected.From, possible.From)
			to := min(cmp.Or(selected.To, possible.To), possible.To)
			if from < to {
				ranges = append(ranges, clerk.Range{From: from, To: to})
			}
		}
	}
	return ranges
}

// omitted returns the ascending parts of a structure that are not selected.
func (s Selection) omitted(structure linked.Structure) []clerk.Range {
	return Selection{Within: structure.Range(), Skip: s.ranges()}.ranges()
}

// writesStructureOf reports whether a key belongs to a structure of the plan.
func (r *Revert) writesStructureOf(key string) bool {
	if len(r.written) == 0 {
		return false
	}
	structure, isLinked := linked.Of(key)
	return isLinked && r.written[structure]
}

// CheckStructures returns an ErrInconsistent if the plan could damage a table or a tree even without another writer.
// Apply begins with it.
func (r *Revert) CheckStructures(ctx context.Context) (err error) {
	defer r.pin.ExplainResult(&err)
	s := &r.state
	if r.written != nil || r.options.IsRaw || s.Done() == s.Keys() || len(s.selection().linkedRanges()) == 0 {
		return nil
	}
	written, renewed, err := r.findStructures(ctx)
	if err != nil {
		return err
	}
	byKey := func(a, b linked.Structure) int { return cmp.Compare(a.Range().From, b.Range().From) }
	for _, structure := range slices.SortedFunc(maps.Keys(written), byKey) {
		if renewed[structure] { // rule: RenewedInStructure
			return renewedError(structure)
		}
		if s.AllKeys && !r.source().isWhole { // rule: StructureOfOneState
			return fmt.Errorf("%w: the keys of %v were saved while they were changing, or were partly reverted; "+
				"begin a new revert", ErrInconsistent, structure)
		}
		if err := r.checkOmitted(ctx, structure); err != nil {
			return err
		}
	}
	r.written = written
	return nil
}

// findStructures returns the structures of the plan, and those in which Mode.KeepRenewed keeps a doubtful key.
func (r *Revert) findStructures(ctx context.Context) (written, renewed map[linked.Structure]bool, _ error) {
	written = map[linked.Structure]bool{}
	renewed = map[linked.Structure]bool{}
	files := []stream{r.records(oldFile), r.records(currentFile)}
	if r.state.KeepRenewed {
		files = append(files, r.records(expiredFile), r.records(sameFile))
	}
	err := merge(files, func(key string, found []observation) error {
		switch structure, isLinked := linked.Of(key); {
		case !isLinked:
		case found[0].present || found[1].present:
			written[structure] = true
		case found[2].present && mayContradict(structure, found[3].value):
			renewed[structure] = true
		}
		return ctxerr.Cause(ctx)
	})
	return written, renewed, err
}

// mayContradict reports whether a structure can become inconsistent if a key keeps its current value instead of
// expiring. A row may have other index entries than its old version, whereas no key refers to an ephemeral node.
func mayContradict(structure linked.Structure, current value) bool {
	return current.present && (structure.Kind == linked.Table || current.expires == 0)
}

func renewedError(structure linked.Structure) error {
	return fmt.Errorf("%w: renewed keys of %v may contradict its old keys; "+
		"plan it without --keep-renewed, or exclude it with --skip", ErrInconsistent, structure)
}

// checkLapses applies the rule for renewed keys to those of a batch, whose old expiry may have passed since the plan.
func (r *Revert) checkLapses(d decision, batch []change) error {
	for _, c := range batch {
		if !d.keeps(c) {
			continue
		}
		structure, isLinked := linked.Of(c.key)
		if isLinked && mayContradict(structure, c.current) { // rule: LapsedInStructure
			return renewedError(structure)
		}
	}
	return nil
}

// checkOmitted refuses a plan that selects only a part of a structure. The exception is the undo of a delete of that
// part, which repairs the structure unless the rest has changed since.
func (r *Revert) checkOmitted(ctx context.Context, structure linked.Structure) error {
	s := &r.state
	omitted := s.selection().omitted(structure)
	if len(omitted) == 0 {
		return nil
	}
	advice := "select the whole prefix: " + PrefixArguments(structure.Range())
	isUndo := s.Undoes != nil || s.Inverted || (s.OnlyMissing && r.MayHaveWritten()) // MarkUndone clears Undoes
	if !isUndo || s.Create != s.Keys() {                                             // rule: WholeStructure
		return fmt.Errorf("%w: the keys are only a part of %v; %s", ErrInconsistent, structure, advice)
	}
	for _, rest := range omitted {
		hasChanged, err := r.hasChangedSinceTarget(ctx, rest)
		if err != nil {
			return err
		}
		if hasChanged {
			return fmt.Errorf("%w: the saved keys are only a part of %v, whose other keys have changed since; "+
				"begin a new revert with --at %d, and %s", ErrInconsistent, structure, s.Timestamp, advice)
		}
	}
	return nil
}

// hasChangedSinceTarget reports whether a range has been written since the old state. Only the history shows deletions.
func (r *Revert) hasChangedSinceTarget(ctx context.Context, within clerk.Range) (bool, error) {
	scanning, stall := backup.WithStallTimer(ctx, r.options.Timeout)
	defer stall.Close()
	hasNewer := false
	count := func(s *clerk.Snapshot) (keys int, _ error) {
		for object, err := range s.Scan(scanning, within, clerk.ScanOptions{ChangedSince: math.MaxUint64}) {
			if err != nil {
				return 0, err
			}
			stall.Restart()
			keys++
			if object.Version > r.state.Timestamp { // rule: RestIsUnchanged
				hasNewer = true
			}
		}
		return keys, nil
	}
	current, err := clerk.DoView(scanning, r.clerk, count)
	if err != nil || hasNewer {
		return hasNewer, stall.Explain(err)
	}
	var old int
	err = r.clerk.ViewAt(scanning, r.state.Timestamp, func(s *clerk.Snapshot) (err error) {
		old, err = count(s)
		return err
	})
	if errors.Is(err, clerk.ErrSnapshotTooOld) {
		return false, nil
	}
	if err == nil && old != current { // rule: RestHasNoDeletion
		return true, nil
	}
	return false, stall.Explain(err)
}

// applyInexactly leaves the keys that others have changed, unless they belong to a structure of the plan.
func (r *Revert) applyInexactly(ctx context.Context) error {
	hasStructures := len(r.written) > 0
	check := func() error {
		return r.refuseDrift(r.survey(ctx, r.state.Sent, r.isGuarded, r.scanResult(ctx)))
	}
	if hasStructures { // rule: StructureHasNoDrift
		if err := check(); err != nil {
			return err
		}
	}
	err := r.applyBatches(ctx)
	if err == nil && hasStructures && !r.scansStructures() { // rule: StructureAfterBatches
		return check()
	}
	return err
}

// isGuarded reports whether an inexact revert must fail if a key has drifted.
func (r *Revert) isGuarded(key string) bool {
	return r.writesStructureOf(key) && r.state.selection().contains(key)
}

// scansStructures reports whether the revert is one transaction, which can scan its structures.
func (r *Revert) scansStructures() bool { return r.state.Atomic && r.FitsScan() }

// checkStructuresIn fails if a transaction of applyInexactly finds that a structure of the plan has drifted.
func (r *Revert) checkStructuresIn(ctx context.Context, d decision, batch []change, found []observation) error {
	if len(r.written) == 0 {
		return nil
	}
	if r.scansStructures() { // rule: StructureInTransaction
		scan := scanRanges(ctx, d.tx, r.writtenRanges())
		if err := r.refuseDrift(r.survey(ctx, int64(d.inDoubt), r.isGuarded, scan)); err != nil {
			return err
		}
	}
	var left []keyLine
	for i, c := range batch { // no scan shows a key that was created and deleted again
		isLeft := d.verdicts[i] == verdictChanged && !found[i].shows(c.old, d.now)
		if isLeft && r.writesStructureOf(c.key) { // rule: StructureInBatch
			left = append(left, keyLine{Key: []byte(c.key)})
		}
	}
	return r.refuseDrift(r.addDrift(left))
}

// writtenRanges returns ascending ranges that have the selected keys of the plan's structures. It keeps their number
// within the limit of a transaction.
func (r *Revert) writtenRanges() (ranges []clerk.Range) {
	selected := r.state.selection()
	if len(r.written) > txn.RangesMax {
		return selected.linkedRanges()
	}
	for structure := range r.written {
		ranges = append(ranges, Selection{Within: structure.Range(), Skip: selected.omitted(structure)}.ranges()...)
	}
	slices.SortFunc(ranges, func(a, b clerk.Range) int { return cmp.Compare(a.From, b.From) })
	return ranges
}

// revised returns the value to write for a key. A node of a tree gets a revision that it has never had.
func (r *Revert) revised(c change, now txn.Timestamp) value {
	floor := max(uint64(now), linked.Revision(c.key, c.current.bytes))
	revised := c.old
	revised.bytes = linked.Revise(c.key, c.old.bytes, floor) // rule: NewRevision
	return revised
}

// withoutLowering returns the old value of a key, unless that would lower a sequence number of a tree, or the version
// or the last index ID of a table.
func (r *Revert) withoutLowering(c change) value {
	if r.options.IsRaw {
		return c.old
	}
	if linked.KeepsSequence(c.key, c.old.bytes, c.current.bytes) { // rule: SequenceKept
		return c.current
	}
	raised := c.old
	raised.bytes = linked.RaiseSchema(c.key, c.old.bytes, c.current.bytes) // rule: TableVersionKept
	return raised
}
