package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// savedState is a state of the selected keys that a directory holds.
type savedState struct {
	at      txn.Timestamp
	keys    stream
	isWhole bool // it has all selected keys, and has existed at one time
}

// target returns the state to which the revert returns.
func (d *directory) target() savedState {
	keys := union(d.records(expiredFile), d.records(oldFile), d.records(sameFile))
	return savedState{d.state.Timestamp, keys, d.state.WholeTarget}
}

// source returns the old state. It differs from the target only with Mode.OnlyMissing, which leaves newer keys.
func (d *directory) source() savedState {
	if !d.state.OnlyMissing {
		return d.target()
	}
	keys := union(d.records(expiredFile), d.records(oldFile), d.records(unusedFile))
	return savedState{d.state.Timestamp, keys, d.state.WholeSource}
}

// origin returns the state to which an exact undo returns.
func (d *directory) origin() savedState {
	keys := union(d.records(currentFile), d.records(sameFile))
	if d.hasInheritedOrigin() {
		keys = d.records(originFile)
	}
	return savedState{cmp.Or(d.state.OriginAt, d.state.Began), keys, d.state.WholeOrigin}
}

// InheritedOrigin returns the timestamp of the state to which an exact undo returns, if the revert has begun from a
// partly reverted one, and otherwise 0.
func (d *directory) InheritedOrigin() txn.Timestamp { return d.state.OriginAt }

func (d *directory) hasInheritedOrigin() bool { return d.state.OriginAt != 0 }

// IsPartlyDone reports whether this revert, or one from which it derives, may have left a mixture of two states.
func (d *directory) IsPartlyDone() bool {
	return !d.state.Succeeded && (d.state.Split || d.hasInheritedOrigin())
}

// partial returns an ErrPartial with its cause.
func (d *directory) partial() error {
	cause := "began while the keys were changing, or were partly reverted"
	if !d.state.AllKeys {
		cause = "has only the keys that differed, as release 1.3.0 saved them"
	} else if d.state.OnlyMissing {
		cause = "only brings missing keys back"
	}
	return fmt.Errorf("%w: %s %s", ErrPartial, d.name, cause)
}

// stateFor returns the initial state of a new revert to one of the directory's states.
func (d *directory) stateFor(to savedState, isUndo bool) (state, error) {
	s := newState(d.state.Cluster, d.state.selection(), to.at)
	s.AllKeys = d.state.AllKeys
	s.WholeTarget = to.isWhole
	s.WholeOrigin = true
	s.Undoes = d.state.Undoes
	if !isUndo {
		return s, nil
	}
	absolute, err := filepath.Abs(d.name)
	s.Undoes = &original{Path: []byte(absolute), Sent: d.state.Sent, Began: d.state.Began}
	return s, err
}

// PrepareUndo is Prepare for the inverse of the revert in the directory of. It covers the keys which that may have
// written, and expects them to have the values that it wrote.
func PrepareUndo(ctx context.Context, c *clerk.Clerk, path, of string, options Options) (*Revert, error) {
	earlier, err := openDirectory(ctx, of, clusterOf(c))
	if err != nil {
		return nil, err
	}
	defer earlier.close()
	isExact := options.isExact(options.Mode)
	to := earlier.origin()
	switch {
	case !isExact:
		to.at = earlier.state.Began
		to.isWhole = to.isWhole && !earlier.hasInheritedOrigin()
	case !to.isWhole:
		return nil, earlier.partial()
	case earlier.state.Sent == 0 && !earlier.hasInheritedOrigin():
		return nil, fmt.Errorf("%w: %s has written no key; if you have applied a later plan, undo that",
			ErrDirectory, of)
	}
	initial, err := earlier.stateFor(to, true)
	if err != nil {
		return nil, err
	}
	if !options.Mode.OnlyMissing {
		initial.Inverted = true
		// An exact undo writes only if it finds the whole result of the earlier revert, so that has then existed.
		initial.WholeOrigin = earlier.state.WholeTarget || (isExact && earlier.state.OnlyMissing)
	}
	return prepare(ctx, c, path, initial, options, func(r *Revert, add func(change) error) error {
		if r.state.OnlyMissing {
			return r.compareDeleted(ctx, earlier, add)
		}
		return r.planUndo(ctx, earlier, add)
	})
}

// planUndo is the planner of an undo.
func (r *Revert) planUndo(ctx context.Context, earlier *directory, add func(change) error) error {
	if earlier.state.Undone { // rule: UndoOnlyOnce
		return r.invertRest(ctx, earlier, add)
	}
	if err := r.invert(earlier, add); err != nil {
		return err
	}
	return r.inheritOrigin(ctx, earlier, earlier.target())
}

// invert passes the inverse of what an earlier revert may have written to add.
func (r *Revert) invert(earlier *directory, add func(change) error) error {
	isInherited := r.IsExact() && earlier.hasInheritedOrigin()
	return earlier.entries(earlier.state.Sent, earlier.records(originFile), func(e entry, origin observation) error {
		inverse := change{key: e.key, old: e.current, current: e.old}
		if e.stage == stagePending || e.stage == stageLeft { // rule: UndoOnlyWritten
			inverse.current = e.current
		}
		if inverse.current.hasExpired(r.state.Began) {
			inverse.current = value{}
		}
		if isInherited {
			inverse.old = origin.value
		}
		return add(inverse)
	})
}

// invertRest is the planner of an undo that follows another. It leaves out the keys that are undone already.
func (r *Revert) invertRest(ctx context.Context, earlier *directory, add func(change) error) error {
	stored := newCursor(r.scanAt(ctx, r.state.Began))
	defer stored.stop()
	undone := 0
	err := r.invert(earlier, func(c change) error {
		for key := stored.peek(); key != "" && key < c.key; key = stored.peek() {
			stored.take(key)
		}
		found := stored.take(c.key)
		if stored.err != nil {
			return stored.err
		}
		wanted := r.withoutLowering(change{key: c.key, old: c.old, current: found.value})
		if !c.old.equals(c.current) && found.shows(wanted, r.state.Began) {
			undone++
			c.current = found.value
		}
		return add(c)
	})
	if err != nil {
		return err
	}
	if undone > 0 && r.state.Keys() > 0 { // the keys are a mixture of two states
		return r.saveOrigin(ctx, earlier, earlier.target())
	}
	return r.inheritOrigin(ctx, earlier, earlier.target())
}

// compareDeleted is the planner of an undo with Mode.OnlyMissing. It passes all keys that the earlier revert has found,
// and excludes those which that has not deleted.
func (r *Revert) compareDeleted(ctx context.Context, earlier *directory, add func(change) error) error {
	deleted := newCursor(r.deletedBy(earlier))
	defer deleted.stop()
	found := union(earlier.records(currentFile), earlier.records(sameFile))
	return earlier.pin.Explain(r.compare(ctx, Source{keys: found}, func(c change) error {
		c.isExcluded = !deleted.take(c.key).present
		if deleted.err != nil {
			return deleted.err
		}
		return add(c)
	}))
}

// deletedBy returns the keys that an earlier revert may have deleted, with their previous values.
func (r *Revert) deletedBy(earlier *directory) stream {
	return func(emit func(clerk.Object) error) error {
		return r.invert(earlier, func(c change) error {
			if c.current.present || !c.old.present {
				return nil
			}
			return emit(clerk.Object{OID: c.key, Value: c.old.bytes, Expires: c.old.expires})
		})
	}
}

// Replan is Prepare with the old state of the revert in the directory of, or with that of its undo. Unlike Open and
// PrepareUndo, it reads the current keys, so the new plan also reverts what others have written since.
func Replan(ctx context.Context, c *clerk.Clerk, path, of string, isUndo bool, options Options) (*Revert, error) {
	earlier, err := openDirectory(ctx, of, clusterOf(c))
	if err != nil {
		return nil, err
	}
	defer earlier.close()
	to := earlier.source()
	from := earlier.origin()
	if isUndo {
		to = earlier.origin()
		from = earlier.target()
	} else if earlier.state.KeepRenewed {
		options.Mode.KeepRenewed = true
	}
	if !to.isWhole {
		return nil, earlier.partial()
	}
	initial, err := earlier.stateFor(to, isUndo)
	if err != nil {
		return nil, err
	}
	return prepare(ctx, c, path, initial, options, func(r *Revert, add func(change) error) error {
		if err := r.compare(ctx, Source{keys: to.keys}, add); err != nil {
			return earlier.pin.Explain(err)
		}
		return r.inheritOrigin(ctx, earlier, from)
	})
}

// inheritOrigin saves the state for an exact undo, if the earlier revert may have left one that must not return.
func (r *Revert) inheritOrigin(ctx context.Context, earlier *directory, origin savedState) error {
	if !earlier.IsPartlyDone() { // rule: InheritOrigin (true)
		return nil
	}
	return r.saveOrigin(ctx, earlier, origin)
}

func (r *Revert) saveOrigin(ctx context.Context, earlier *directory, origin savedState) error {
	r.state.OriginAt = origin.at
	r.state.WholeOrigin = origin.isWhole
	return earlier.pin.Explain(r.writeRecords([]string{originFile}, func(files exportFiles) error {
		return origin.keys(func(object clerk.Object) error {
			saved := value{present: true, bytes: object.Value, expires: object.Expires}
			return cmp.Or(ctxerr.Cause(ctx), files.add(originFile, object.OID, saved))
		})
	}))
}

// MarkUndone must precede the Apply of an undo, and has no effect on other reverts. It makes Open refuse the original
// revert, if that is still in its directory. Apply removes the mark if it fails before it may have written a key.
func (r *Revert) MarkUndone(ctx context.Context) error {
	of := r.state.Undoes
	if of == nil || r.state.Keys() == 0 {
		return nil
	}
	r.state.Undoes = nil // Apply saves this
	return r.updateOriginal(ctx, of, func(d *directory) error {
		if d.state.Sent != of.Sent { // rule: UndoIsCurrent
			return fmt.Errorf("%w: %s has continued since this undo was saved; begin a new undo", ErrDirectory, d.name)
		}
		if !d.state.Undone { // rule: UndoneIsFinal
			d.state.Undone = true
			r.marked = of
		}
		return nil
	})
}

func (r *Revert) unmarkUndone(ctx context.Context) error {
	if r.marked == nil {
		return nil
	}
	r.state.Undoes = r.marked
	if err := r.save(); err != nil { // the next run must set the mark again
		return err
	}
	return r.updateOriginal(ctx, r.marked, func(d *directory) error {
		d.state.Undone = false
		return nil
	})
}

// updateOriginal changes the state of the revert that an undo inverts, if that is still in its directory.
func (r *Revert) updateOriginal(ctx context.Context, of *original, update func(*directory) error) error {
	d, err := openDirectory(ctx, string(of.Path), r.state.Cluster)
	if errors.Is(err, ErrNone) || errors.Is(err, ErrDamaged) { // it cannot be resumed anyway
		return nil
	} else if err != nil {
		return err
	}
	defer d.close()
	if d.state.Began != cmp.Or(of.Began, r.state.Timestamp) { // another revert has reused the directory
		return nil
	}
	if err := update(d); err != nil {
		return err
	}
	return d.pin.Explain(d.writeState())
}
