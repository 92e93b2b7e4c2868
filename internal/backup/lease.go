package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"
)

const (
	// leaseDuration is how long a lease that is not renewed keeps other commands out.
	leaseDuration = 2 * time.Minute
	renewInterval = leaseDuration / 4
	// cleanupTimeout bounds each cleanup step of a command that has failed or was interrupted.
	cleanupTimeout = 10 * time.Second
)

// Lease names the command that is changing a store.
//
// Every write of the manifest is a compare-and-swap, and taking the lease is such a write. So a command that takes over an expired
// lease fences the previous holder, which can no longer commit. Safety does not depend on clocks; they only decide who is refused.
type Lease struct {
	ID      string    `json:"id"`
	Host    string    `json:"host"`
	Renewed time.Time `json:"renewed"`
}

// editor is a command that changes the manifest. One goroutine at a time uses it.
type editor struct {
	store    Store
	lease    Lease
	locked   bool // the store has a lock for this host, and the editor holds it
	manifest Manifest
	stored   []byte // the manifest as last read or written
}

// locker is a Store that can exclude other processes of this host.
type locker interface{ Lock() (func() error, error) }

// editManifest changes the list of backups under a lease, and then removes the files of backups that left the list. admit gets the
// manifest that the store has, or nil, and returns the one to start from, or refuses the command before anything is written. The
// context of change ends if the lease is lost.
func editManifest(
	ctx context.Context, store Store, admit func(*Manifest) (*Manifest, error), change func(context.Context, Manifest) ([]Backup, error),
) (err error) {
	host, _ := os.Hostname() // only for messages and for recognizing this host's own leases
	e := &editor{store: store, lease: Lease{ID: rand.Text(), Host: host}}
	if lockable, ok := store.(locker); ok {
		unlock, refused := lockable.Lock()
		if refused != nil {
			return refused
		}
		defer func() { err = errors.Join(err, unlock()) }()
		e.locked = true
	}
	// A file that was listed before the lease was taken belongs to a command that has committed or is fenced.
	listed, err := store.List(ctx)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(listed))
	if err := e.acquire(ctx, names, admit); err != nil {
		return err
	}
	before := e.manifest
	var after []Backup
	err = e.renewing(ctx, func(ctx context.Context) (err error) {
		if err = removeUnused(ctx, store, names, before.Backups); err == nil {
			after, err = change(ctx, before)
		}
		return err
	})
	if err == nil {
		err = e.commit(ctx, after)
	}
	if err != nil {
		cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = e.write(cleanup, before.Backups, nil) // if this fails, the lease expires
		return err
	}
	names = nil
	for _, file := range filesOf(before.Backups) {
		names = append(names, file.Name)
	}
	return removeUnused(ctx, store, names, after)
}

func (e *editor) acquire(ctx context.Context, names []string, admit func(*Manifest) (*Manifest, error)) error {
	found, stored, err := readManifest(ctx, e.store)
	switch {
	case errors.Is(err, ErrNone) && slices.ContainsFunc(names, isPart): // even a first backup writes the manifest before its files
		return fmt.Errorf("%w: %s has backup files, but no %s: restore that file, or use another location", ErrDamaged, e.store, ManifestFile)
	case err != nil && !errors.Is(err, ErrNone):
		return err
	}
	if found, err = admit(found); err != nil {
		return err
	}
	if held := found.Lease; held != nil && time.Since(held.Renewed).Abs() < leaseDuration && !(e.locked && held.Host == e.lease.Host) {
		return fmt.Errorf("%w: a command on host %q holds %s; if it was killed, its lease expires at %s",
			ErrBusy, held.Host, e.store, held.Renewed.Add(leaseDuration).Format(time.RFC3339))
	}
	e.manifest, e.stored = *found, stored
	if e.locked && (found.Lease == nil || found.Lease.Host == e.lease.Host) {
		// No other command can commit the files that a killed one left, and on a full disk the lease needs their space.
		if err := removeUnused(ctx, e.store, names, found.Backups); err != nil {
			return err
		}
	}
	return e.renew(ctx)
}

func (e *editor) renew(ctx context.Context) error {
	lease := e.lease
	lease.Renewed = time.Now().UTC()
	return e.write(ctx, e.manifest.Backups, &lease)
}

// renewing renews the lease while work runs. It does not cancel a renewal in flight, whose outcome would be unknown.
func (e *editor) renewing(ctx context.Context, work func(context.Context) error) error {
	held, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for ticks := time.Tick(renewInterval); err == nil; {
			select {
			case <-stop:
				stopped <- nil
				return
			case <-ticks:
				err = e.renew(ctx)
			}
		}
		lose(err)
		stopped <- err
	}()
	err := work(held)
	close(stop)
	if lost := <-stopped; lost != nil {
		return lost
	}
	return err
}

// commit writes the new list and releases the lease.
func (e *editor) commit(ctx context.Context, backups []Backup) error {
	err := e.write(ctx, backups, nil)
	if !errors.Is(err, ErrBusy) {
		return err
	}
	// If a response was lost, the write may have succeeded before the next command took the lease.
	wanted := Manifest{Format: e.manifest.Format, Cluster: e.manifest.Cluster, Backups: backups}
	sum, _ := wanted.sum() // write has computed it before
	if found, _, _ := readManifest(ctx, e.store); found != nil && found.Sum == sum {
		return nil
	}
	return err
}

func (e *editor) write(ctx context.Context, backups []Backup, lease *Lease) error {
	next := e.manifest
	next.Backups, next.Lease = backups, lease
	data, err := next.encode()
	if err != nil {
		return err
	}
	if err := e.store.Replace(ctx, ManifestFile, e.stored, data); err != nil {
		return err
	}
	e.manifest, e.stored = next, data
	return nil
}

// removeUnused removes those of the named files that this package has written and that none of the backups needs.
func removeUnused(ctx context.Context, store Store, names []string, backups []Backup) error {
	used := map[string]bool{}
	for _, file := range filesOf(backups) {
		used[file.Name] = true
	}
	for _, name := range names {
		if !used[name] && isOurs(name) {
			if err := store.Remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
