package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
)

// storeDirectory is the directory that a Store has pinned and locked. Each replica also pins its own, which may be on
// another disk.
type storeDirectory struct {
	pin      *dirpin.Dir
	absolute string // the user's path

	mu   sync.Mutex // guards lock, and changes of pin
	lock io.Closer
}

// lockDirectory creates the store's directory if necessary, and locks it. It replaces StoreOptions.Directory with the
// pinned path, so that all paths that are derived from it are pinned too.
func (s *Store) lockDirectory(ctx context.Context) (err error) {
	o := s.options
	d := &s.directory
	d.absolute = dirpin.Abs(o.Directory)
	if err = fsutil.MkdirAll(filepath.Clean(o.Directory)); err == nil {
		d.pin, err = dirpin.Open(o.Directory)
	}
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	o.Directory = d.pin.Path()
	o.Node.Logger = dirpin.Logger(o.Node.Logger, func() *dirpin.Dir { return d.pin })
	d.lock, err = provision.LockStore(ctx, d.pin, len(o.Join) > 0)
	return err
}

// close unlocks the directory, and explains the error with which the store has ended.
func (d *storeDirectory) close(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lock != nil {
		err = errors.Join(err, d.lock.Close())
	}
	d.pin.Close()
	return d.pin.Explain(err)
}

// unpinned returns the absolute path by which the user knows a path in the store. Any other path stays unchanged.
func (d *storeDirectory) unpinned(path string) (_ string, inside bool) {
	if relative, err := filepath.Rel(d.pin.Path(), path); err == nil && filepath.IsLocal(relative) {
		return filepath.Join(d.absolute, relative), true
	}
	return path, false
}

// besideLink finds a data directory whose relative path leaves a store that is named by a symbolic link. Such a path
// may count from the link, as it does for the commands that read node.toml without a pin.
func (d *storeDirectory) besideLink(data string) string {
	relative, err := filepath.Rel(d.pin.Location(), data)
	if err == nil && !datadir.Exists(data, ".") && datadir.Exists(d.absolute, relative) {
		return filepath.Join(d.absolute, relative)
	}
	return data
}

// storePin returns the pin of the node's store, or nil.
func (n *RunningNode) storePin() *dirpin.Dir {
	if n.home == nil {
		return nil
	}
	return n.home.directory.pin
}

// place sets the replica's configuration and data directory. Afterwards, config.Data is only for messages.
func (r *localReplica) place(cfg *config.NodeConfig) {
	r.config = cfg
	r.data = datadir.NewPlace(cfg.Data, cfg.Data)
	if r.node.home == nil {
		return
	}
	if absolute, inside := r.node.home.directory.unpinned(cfg.Data); inside {
		shown := *cfg
		shown.Data = r.node.storePin().Display(cfg.Data)
		r.config = &shown
		r.data = datadir.NewPlace(shown.Data, cfg.Data, absolute)
		r.pathInStore = absolute
	} else {
		path := r.node.home.directory.besideLink(cfg.Data)
		r.data = datadir.NewPlace(path, path)
	}
}

// followRemount pins and locks the store's directory again if its volume was detached, and is back at its path. The
// old handle no longer works then. The lock file of a replica tells the volume from another store, or a copy.
func (n *RunningNode) followRemount() error {
	if n.home == nil {
		return nil
	}
	d := n.home.directory
	isBack := func(r *localReplica) bool { return r.pathInStore != "" && r.data.IsAt(r.pathInStore) }
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.pin.IsLost() || !slices.ContainsFunc(n.local(), isBack) {
		return nil
	}
	found, err := dirpin.OpenAs(d.absolute, d.pin.Name())
	if err != nil {
		return err
	}
	defer found.Close()
	if d.pin.IsAt(found.Path()) { // another mount of a file system that still works
		return nil
	}
	lock, err := fsutil.LockDir(found.Path())
	if err != nil {
		return fmt.Errorf("cluster: locking %s again: %w", found.Name(), found.Explain(err))
	}
	if err := d.pin.Redirect(found); err != nil {
		return errors.Join(err, lock.Close())
	}
	_ = d.lock.Close() // its volume is gone
	d.lock = lock
	return nil
}
