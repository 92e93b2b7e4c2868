// Package metadata is the workload of `viewline bench --kind metadata`: the transactions of a file system that keeps
// its inodes and directory entries in a key-value store. It is independent of the store, so peers run the same code.
//
// The tree has a fixed number of top directories, which contain files and subdirectories. Operations draw their names
// from a small set, and each is as likely as its inverse. The tree therefore keeps its size, and many operations are
// refused because a name exists or is missing.
//
// Like package benchload, it may use only the public API of release d50b9eba.
package metadata

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Directories is the default number of top directories.
const Directories = 1000

const (
	// The possible names in a top directory. In a subdirectory, only the first file name is possible.
	fileNames      = 16
	directoryNames = 3
	// loadedInodes counts a top directory and all that Load puts below it.
	loadedInodes = 1 + fileNames/2 + 3
	// staleAfter is the age at which a change of a directory's entries also refreshes its time.
	staleAfter = time.Second
)

// Tree describes the data. The key of an inode is PREFIX/TOP{TOP}/ID, where TOP is the top directory in which it was
// created. That keeps related keys together under range and hash tag placement. The key of an entry is that of its
// directory, a slash and its name; its value is the key of an inode.
type Tree struct {
	Prefix      string
	Directories int
}

// inodeKey returns the key of an inode. ID 0 is the top directory itself.
func (t Tree) inodeKey(top int, id uint64) string {
	return fmt.Sprintf("%s/%08d{%[2]d}/%016x", t.Prefix, top, id)
}

func entryKey(directory, name string) string { return directory + "/" + name }

// directoryOf is the inverse of entryKey.
func directoryOf(entry string) string { return entry[:strings.LastIndexByte(entry, '/')] }

func fileName(number int) string      { return "file" + strconv.Itoa(number) }
func directoryName(number int) string { return "dir" + strconv.Itoa(number) }

// inode has the attributes of a file or a directory.
type inode struct {
	isDirectory bool
	// changed is when a file got its name, or a directory was last refreshed, in Unix nanoseconds.
	changed int64
	// entry is the key of the only entry that refers to the inode. A top directory has none.
	entry string
}

func (n inode) isStaleAt(now int64) bool { return now-n.changed >= int64(staleAfter) }

func (n inode) encode() []byte {
	return fmt.Appendf(nil, "%t %d %s", n.isDirectory, n.changed, n.entry)
}

func decodeInode(key string, value []byte) (inode, error) {
	if value == nil {
		return inode{}, fmt.Errorf("metadata: inode %s is missing", key)
	}
	kind, rest, _ := strings.Cut(string(value), " ")
	number, entry, _ := strings.Cut(rest, " ")
	changed, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return inode{}, fmt.Errorf("metadata: inode %s is damaged: %w", key, err)
	}
	return inode{isDirectory: kind == "true", changed: changed, entry: entry}, nil
}

// Load calls put for each key of the initial tree. A top directory gets ten entries, which is also their mean in a long
// run: eight files, an empty directory, and a directory with one file.
func (t Tree) Load(put func(key string, value []byte) error) error {
	for top := range t.Directories {
		var change Change
		add := func(directory, name string, isDirectory bool) string {
			change.Inodes++
			key := t.inodeKey(top, uint64(change.Inodes))
			change.link(key, inode{isDirectory: isDirectory, entry: entryKey(directory, name)})
			return key
		}
		directory := t.inodeKey(top, 0)
		change.put(directory, inode{isDirectory: true}.encode())
		for number := range fileNames / 2 {
			add(directory, fileName(number), false)
		}
		add(directory, directoryName(0), true)
		subdirectory := add(directory, directoryName(1), true)
		add(subdirectory, fileName(0), false)
		for _, write := range change.Writes {
			if err := put(write.Key, write.Value); err != nil {
				return err
			}
		}
	}
	return nil
}
