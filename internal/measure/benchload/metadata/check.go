package metadata

import (
	"fmt"
	"iter"
	"strings"
)

// Check returns an error unless the data is a tree: entries and inodes refer to each other in pairs, every entry is in
// a directory that exists, and no directory has missed a refresh. It returns the number of inodes that the tree has
// gained since Load, which must equal the sum of Change.Inodes over all commits.
func (t Tree) Check(data iter.Seq2[string, []byte]) (gained int64, err error) {
	inodes := map[string]inode{}
	entries := map[string]string{}
	for key, value := range data {
		if strings.Count(strings.TrimPrefix(key, t.Prefix+"/"), "/") > 1 {
			entries[key] = string(value)
		} else if inodes[key], err = decodeInode(key, value); err != nil {
			return 0, err
		}
	}
	gained = int64(len(inodes)) - int64(t.Directories)*loadedInodes
	for entry, key := range entries {
		if err := checkEntry(inodes, entry, key); err != nil {
			return 0, err
		}
	}
	for top := range t.Directories {
		key := t.inodeKey(top, 0)
		if !inodes[key].isDirectory {
			return 0, fmt.Errorf("metadata: top directory %s is missing", key)
		}
		delete(inodes, key)
	}
	for key, n := range inodes {
		if entries[n.entry] != key {
			return 0, fmt.Errorf("metadata: inode %s has no entry", key)
		}
	}
	return gained, nil
}

// checkEntry checks an entry that refers to the inode with this key.
func checkEntry(inodes map[string]inode, entry, key string) error {
	parent := inodes[directoryOf(entry)]
	child, exists := inodes[key]
	switch {
	case !parent.isDirectory:
		return fmt.Errorf("metadata: entry %s is in no directory", entry)
	case !exists:
		return fmt.Errorf("metadata: entry %s refers to the missing inode %s", entry, key)
	case child.entry != entry:
		return fmt.Errorf("metadata: entry %s refers to the inode of %q", entry, child.entry)
	case !child.isDirectory && parent.isStaleAt(child.changed):
		return fmt.Errorf("metadata: entry %s was added without refreshing its stale directory", entry)
	}
	return nil
}
