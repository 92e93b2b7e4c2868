package metadata

import (
	"context"
	"errors"
)

var (
	errNotFound = errors.New("no such file or directory")
	errExists   = errors.New("file exists")
	errNotEmpty = errors.New("directory not empty")
)

// IsRefusal reports whether an error is a regular result of an Operation: "not found", "exists" or "not empty".
func IsRefusal(err error) bool {
	return errors.Is(err, errNotFound) || errors.Is(err, errExists) || errors.Is(err, errNotEmpty)
}

// Reader reads in one transaction of a store.
type Reader interface {
	// Get reads keys in one round. The value of an absent key is nil.
	Get(ctx context.Context, keys ...string) ([][]byte, error)
	// Scan visits the keys with a prefix, in order. A limit of 0 means all. An Operation writes only if its scans were
	// empty.
	Scan(ctx context.Context, prefix string, limit int, visit func(key string, value []byte)) error
}

// Write sets a key, or deletes it if Value is nil.
type Write struct {
	Key   string
	Value []byte
}

// Change is the effect of an Operation.
type Change struct {
	// Writes has each key at most once.
	Writes []Write
	// Inodes is the number of inodes created, minus those removed.
	Inodes int64
}

func (c *Change) put(key string, value []byte) { c.Writes = append(c.Writes, Write{key, value}) }
func (c *Change) delete(key string)            { c.put(key, nil) }

// link writes an inode and its entry.
func (c *Change) link(key string, n inode) {
	c.put(key, n.encode())
	c.put(n.entry, []byte(key))
}

// refreshParent writes the directory of an entry only if its time is stale, so that changes in it rarely conflict.
func (c *Change) refreshParent(e entryState, now int64) {
	if e.parent.isStaleAt(now) {
		e.parent.changed = now
		c.put(directoryOf(e.key), e.parent.encode())
	}
}

// path is a name in a top directory, or in one of its subdirectories.
type path struct {
	top          string // the key of the inode
	subdirectory string // a name, or empty
	name         string
}

// resolve returns the key of the path's entry, which need not exist.
func (p path) resolve(ctx context.Context, r Reader) (string, error) {
	if p.subdirectory == "" {
		return entryKey(p.top, p.name), nil
	}
	directory, err := follow(ctx, r, entryKey(p.top, p.subdirectory))
	return entryKey(directory, p.name), err
}

// follow returns the key of an entry's inode.
func follow(ctx context.Context, r Reader, entry string) (string, error) {
	values, err := r.Get(ctx, entry)
	if err != nil {
		return "", err
	}
	if values[0] == nil {
		return "", errNotFound
	}
	return string(values[0]), nil
}

func readInode(ctx context.Context, r Reader, key string) (inode, error) {
	values, err := r.Get(ctx, key)
	if err != nil {
		return inode{}, err
	}
	return decodeInode(key, values[0])
}

// entryState is what an operation reads before it changes an entry.
type entryState struct {
	key    string
	child  string // the key of the inode, or empty if the entry does not exist
	parent inode
}

func readEntry(ctx context.Context, r Reader, p path) (entryState, error) {
	key, err := p.resolve(ctx, r)
	if err != nil {
		return entryState{}, err
	}
	values, err := r.Get(ctx, directoryOf(key), key)
	if err != nil {
		return entryState{}, err
	}
	parent, err := decodeInode(directoryOf(key), values[0])
	return entryState{key: key, child: string(values[1]), parent: parent}, err
}

// readUnused reads an entry that must not exist.
func readUnused(ctx context.Context, r Reader, p path) (entryState, error) {
	entry, err := readEntry(ctx, r, p)
	if err == nil && entry.child != "" {
		err = errExists
	}
	return entry, err
}

// readExisting reads an entry that must exist, and its inode.
func readExisting(ctx context.Context, r Reader, p path) (entryState, inode, error) {
	entry, err := readEntry(ctx, r, p)
	if err != nil {
		return entry, inode{}, err
	}
	if entry.child == "" {
		return entry, inode{}, errNotFound
	}
	child, err := readInode(ctx, r, entry.child)
	return entry, child, err
}

func requireEmpty(ctx context.Context, r Reader, directory string) error {
	var refusal error
	if err := r.Scan(ctx, entryKey(directory, ""), 1, func(string, []byte) { refusal = errNotEmpty }); err != nil {
		return err
	}
	return refusal
}

func lookup(p path) Operation {
	return Operation{Name: "Lookup", View: true, Run: func(ctx context.Context, r Reader) (Change, error) {
		entry, err := p.resolve(ctx, r)
		if err != nil {
			return Change{}, err
		}
		key, err := follow(ctx, r, entry)
		if err == nil {
			_, err = readInode(ctx, r, key)
		}
		return Change{}, err
	}}
}

func list(directory string, view bool) Operation {
	return Operation{Name: "List", View: view, Run: func(ctx context.Context, r Reader) (Change, error) {
		return Change{}, r.Scan(ctx, entryKey(directory, ""), 0, func(string, []byte) {})
	}}
}

// create adds a file or a directory, whose inode gets this key.
func create(name string, p path, key string, child inode) Operation {
	return Operation{Name: name, Run: func(ctx context.Context, r Reader) (Change, error) {
		entry, err := readUnused(ctx, r, p)
		if err != nil {
			return Change{}, err
		}
		child.entry = entry.key
		change := Change{Inodes: 1}
		change.link(key, child)
		change.refreshParent(entry, child.changed)
		return change, nil
	}}
}

// remove deletes a file or an empty directory. A concurrent create need not write that directory, so only the
// validation of the scan keeps its file from being orphaned.
func remove(name string, p path, now int64) Operation {
	return Operation{Name: name, Run: func(ctx context.Context, r Reader) (Change, error) {
		entry, child, err := readExisting(ctx, r, p)
		if err == nil && child.isDirectory {
			err = requireEmpty(ctx, r, entry.child)
		}
		if err != nil {
			return Change{}, err
		}
		change := Change{Inodes: -1}
		change.delete(entry.key)
		change.delete(entry.child)
		change.refreshParent(entry, now)
		return change, nil
	}}
}

// rename moves a file. It never replaces another, which would shrink the tree.
func rename(from, to path, now int64) Operation {
	return Operation{Name: "Rename", Run: func(ctx context.Context, r Reader) (Change, error) {
		source, child, err := readExisting(ctx, r, from)
		if err != nil {
			return Change{}, err
		}
		target, err := readUnused(ctx, r, to)
		if err != nil {
			return Change{}, err
		}
		child.entry = target.key
		child.changed = now
		var change Change
		change.delete(source.key)
		change.link(source.child, child)
		change.refreshParent(source, now)
		if directoryOf(target.key) != directoryOf(source.key) {
			change.refreshParent(target, now)
		}
		return change, nil
	}}
}
