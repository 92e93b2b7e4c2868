package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// PruneOptions say which backups Prune keeps: all that either limit needs.
type PruneOptions struct {
	// KeepFull is the number of intact full backups to keep, with all later backups. Less than 1 counts as 1.
	KeepFull int
	// KeepSince keeps what is needed to restore the state of this time or any later one; zero: no such limit.
	KeepSince time.Time
	// DryRun changes nothing.
	DryRun bool
	// Progress is called for each verified file, if it is not nil. It must not block.
	Progress func(File)
}

// Pruned lists the backups that Prune has removed and kept, oldest first.
type Pruned struct {
	Removed []Backup `json:"removed"`
	Kept    []Backup `json:"kept"`
	// Damage has an ErrDamaged for each damaged file that Prune has found. Their backups are among Kept.
	Damage []error `json:"-"`
	// Cleanup is the error, if any, that has left unused files in the store. The next command tries again.
	Cleanup error `json:"-"`
}

// Prune removes old full backups together with their incremental backups. A full backup counts as kept only if its checksums match, so
// that a good backup is never removed in favor of a damaged one. Likewise, the newest intact full backup that is not suspect always stays.
// If Prune is interrupted, the next command removes the remaining files.
func Prune(ctx context.Context, store Store, options PruneOptions) (pruned *Pruned, err error) {
	split := func(ctx context.Context, m Manifest) ([]Backup, error) {
		first, damage, err := firstKept(ctx, store, m.Backups, options)
		pruned = &Pruned{Removed: m.Backups[:first], Kept: m.Backups[first:], Damage: damage}
		return pruned.Kept, err
	}
	var cleanupErr error
	manifest, err := ReadManifest(ctx, store)
	switch {
	case err != nil:
	case options.DryRun:
		_, err = split(ctx, *manifest)
	default:
		admit := func(found *Manifest) (*Manifest, error) {
			if found == nil {
				return nil, fmt.Errorf("%w in %s", ErrNone, store)
			}
			return found, nil
		}
		failed := func(err error) { cleanupErr = err }
		err = editManifest(ctx, store, edit{admit: admit, change: split, shrinks: true, cleanupFailed: failed})
	}
	if err != nil {
		return nil, err
	}
	pruned.Cleanup = cleanupErr
	return pruned, nil
}

// firstKept returns the index of the oldest backup to keep, and the damage in the full backups that it has verified.
func firstKept(ctx context.Context, store Store, backups []Backup, options PruneOptions) (first int, damage []error, err error) {
	needed, keepsReliable := max(options.KeepFull, 1), false
	isReliable := func(b Backup) bool { return !b.Incremental && !b.IsSuspect() }
	firstInWindow := slices.IndexFunc(backups, func(b Backup) bool {
		return !options.KeepSince.IsZero() && b.Time.After(options.KeepSince)
	})
	for i, b := range slices.Backward(backups) {
		inWindow := firstInWindow >= 0 && i >= firstInWindow // a later one may have an earlier time
		if b.Incremental || inWindow && needed <= 0 && (keepsReliable || b.IsSuspect()) {
			continue
		}
		found, err := findDamage(ctx, store, b.Files, options.Progress)
		if err != nil {
			return 0, nil, err
		}
		damage = append(damage, found...)
		if len(found) > 0 {
			continue
		}
		needed--
		keepsReliable = keepsReliable || isReliable(b)
		if needed <= 0 && !inWindow && (keepsReliable || !slices.ContainsFunc(backups[:i], isReliable)) {
			return i, damage, nil
		}
	}
	return 0, damage, nil
}

// findDamage returns an ErrDamaged for each damaged file. Any other error ends it.
func findDamage(ctx context.Context, store Store, files []File, progress func(File)) (damage []error, err error) {
	for _, file := range files {
		if err := intact(ctx, store, file); errors.Is(err, ErrDamaged) {
			damage = append(damage, err)
		} else if err != nil {
			return nil, err
		}
		if progress != nil {
			progress(file)
		}
	}
	return damage, nil
}
