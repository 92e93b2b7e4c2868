package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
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

// edit is a change of the list of backups.
type edit struct {
	// admit gets the manifest that the store has, or nil. It returns the one to start from, or refuses the command
	// before anything is written.
	admit func(*Manifest) (*Manifest, error)
	// change returns the new list. Its context ends if the lease is lost.
	change func(context.Context, Manifest) ([]Backup, error)
	// shrinks promises that change writes nothing, and only drops the oldest chains, never the newest. No other command
	// builds on those, so the edit may proceed under the store's lock if there is no room for the lease.
	shrinks bool
	// cleanupFailed, if set, is told of unused files that could not be removed. They never fail the edit.
	cleanupFailed func(error)
}

// editor is a command that changes the manifest. One goroutine at a time uses it.
type editor struct {
	edit
	store    Store
	lease    Lease
	locked   bool // the store has a lock for this host, and the editor holds it
	manifest Manifest
	stored   []byte // the manifest as last read or written
}

// locker is a Store that can exclude other processes of this host.
type locker interface{ Lock() (func() error, error) }

// editManifest changes the list of backups under a lease, and removes the files that the new list does not need.
func editManifest(ctx context.Context, store Store, wanted edit) (err error) {
	host, _ := os.Hostname() // only for messages and for recognizing this host's own leases
	e := &editor{edit: wanted, store: store, lease: Lease{ID: rand.Text(), Host: host}}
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
	if err := e.load(ctx, names); err != nil {
		return err
	}
	files := &cleanup{store: store}
	err = e.apply(ctx, names, files)
	if failed := files.err(); failed != nil && e.cleanupFailed != nil {
		e.cleanupFailed(failed)
	}
	return err
}

// apply takes the lease, and makes the change. names are the files that existed before the manifest was read.
func (e *editor) apply(ctx context.Context, names []string, files *cleanup) error {
	before := e.manifest
	leftovers := unused(names, before.Backups)
	if e.locked && (before.Lease == nil || before.Lease.Host == e.lease.Host) {
		// No other command can commit the files that a killed one left, and on a full disk the lease needs their space.
		files.remove(ctx, leftovers...)
		leftovers = nil
	}
	if err := e.renew(ctx); err != nil {
		return err
	}
	hasFenced := e.manifest.Lease != nil && e.manifest.Lease.ID == e.lease.ID
	var after []Backup
	err := e.renewing(ctx, func(ctx context.Context) (err error) {
		if hasFenced {
			files.remove(ctx, leftovers...)
			leftovers = nil
		}
		after, err = e.change(ctx, before)
		return err
	})
	if err == nil {
		err = e.commitAndRemove(ctx, after, files)
	}
	if err != nil {
		release, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = e.write(release, before.Backups, nil) // if this fails, the lease expires
		return err
	}
	files.remove(ctx, leftovers...)
	return nil
}

// commitAndRemove commits a list, and then removes the files of the backups that have left it. While the manifest does
// not fit, it removes them first, one at a time. Each attempt checks that no other command has taken the lease.
func (e *editor) commitAndRemove(ctx context.Context, backups []Backup, files *cleanup) error {
	var names []string
	for _, file := range filesOf(e.manifest.Backups) {
		names = append(names, file.Name)
	}
	dropped := unused(names, backups)
	err := e.commit(ctx, backups)
	for diskspace.IsNoSpace(err) && len(dropped) > 0 {
		files.remove(ctx, dropped[0])
		dropped = dropped[1:]
		err = e.commit(ctx, backups)
	}
	if err == nil {
		files.remove(ctx, dropped...)
	}
	return err
}

// load reads the manifest, and checks that the command may take the lease.
func (e *editor) load(ctx context.Context, names []string) error {
	found, stored, err := readManifest(ctx, e.store)
	switch {
	case errors.Is(err, ErrNone) && slices.ContainsFunc(names, isPart): // even a first backup writes the manifest before its files
		return fmt.Errorf("%w: %s has backup files, but no %s: restore that file, or use another location", ErrDamaged, e.store, ManifestFile)
	case err != nil && !errors.Is(err, ErrNone):
		return err
	}
	if found, err = e.admit(found); err != nil {
		return err
	}
	if held := found.Lease; held != nil && time.Since(held.Renewed).Abs() < leaseDuration && !(e.locked && held.Host == e.lease.Host) {
		return fmt.Errorf("%w: a command on host %q holds %s; if it was killed, its lease expires at %s",
			ErrBusy, held.Host, e.store, held.Renewed.Add(leaseDuration).Format(time.RFC3339))
	}
	e.manifest, e.stored = *found, stored
	return nil
}

func (e *editor) renew(ctx context.Context) error {
	lease := e.lease
	lease.Renewed = time.Now().UTC()
	err := e.write(ctx, e.manifest.Backups, &lease)
	if e.shrinks && e.locked && diskspace.IsNoSpace(err) {
		return nil
	}
	return err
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
	if err != nil || bytes.Equal(data, e.stored) {
		return err
	}
	if err := e.store.Replace(ctx, ManifestFile, e.stored, data); err != nil {
		return err
	}
	e.manifest, e.stored = next, data
	return nil
}
