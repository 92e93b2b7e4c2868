package backup

import (
	"context"
	"errors"
	"fmt"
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
}

// Prune removes old full backups together with their incremental backups. A full backup counts as kept only if its checksums match, so
// that a good backup is never removed in favor of a damaged one. If Prune is interrupted, the next command removes the remaining files.
func Prune(ctx context.Context, store Store, options PruneOptions) (pruned *Pruned, err error) {
	split := func(ctx context.Context, m Manifest) ([]Backup, error) {
		first, err := firstKept(ctx, store, m.Backups, options)
		pruned = &Pruned{Removed: m.Backups[:first], Kept: m.Backups[first:]}
		return pruned.Kept, err
	}
	manifest, err := ReadManifest(ctx, store)
	switch {
	case err != nil:
	case options.DryRun:
		_, err = split(ctx, *manifest)
	default:
		err = editManifest(ctx, store, func(found *Manifest) (*Manifest, error) {
			if found == nil {
				return nil, fmt.Errorf("%w in %s", ErrNone, store)
			}
			return found, nil
		}, split)
	}
	if err != nil {
		return nil, err
	}
	return pruned, nil
}

// firstKept returns the index of the oldest backup to keep.
func firstKept(ctx context.Context, store Store, backups []Backup, options PruneOptions) (int, error) {
	needed := max(options.KeepFull, 1)
	for i := len(backups) - 1; i > 0; i-- {
		inWindow := !options.KeepSince.IsZero() && backups[i].Time.After(options.KeepSince)
		if backups[i].Incremental || inWindow && needed <= 0 {
			continue
		}
		err := verifyFiles(ctx, store, backups[i].Files, options.Progress)
		if errors.Is(err, ErrDamaged) {
			continue
		}
		if err != nil {
			return 0, err
		}
		if needed--; needed <= 0 && !inWindow {
			return i, nil
		}
	}
	return 0, nil
}

func verifyFiles(ctx context.Context, store Store, files []File, progress func(File)) error {
	for _, file := range files {
		if err := intact(ctx, store, file); err != nil {
			return err
		}
		if progress != nil {
			progress(file)
		}
	}
	return nil
}
