package datadir

import (
	"os"
)

// CurrentFormat returns the oldest format in which this release runs a replica of a group.
func CurrentFormat(group uint32) uint32 {
	if group == CoordinatorGroup {
		return FormatNewestCoordinator
	}
	return FormatNewest
}

// NeedsMigration reports whether a directory has an older format than CurrentFormat. It changes nothing, and leaves the
// errors of an unreadable directory to Open.
func NeedsMigration(path string) bool {
	identity, err := ReadIdentity(path)
	return err == nil && recordedFormat(path, identity) < CurrentFormat(identity.Group)
}

// Migrate durably raises the directory to CurrentFormat, and fences it. A directory that has that format is left alone.
// The log follows with the group's next primary.
func (d *Directory) Migrate() (err error) {
	defer d.pin.ExplainResult(&err)
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.identity
	next.Format, next.Fenced = CurrentFormat(next.Group), true
	if d.identity.Format >= next.Format {
		return nil
	}
	if d.moves { // format 7 has implied them
		if err := MarkMovesEnabled(d.path); err != nil {
			return err
		}
	}
	// One write changes both, so that no crash leaves the new format without the fence.
	if err := writeIdentity(d.path, next); err != nil {
		return err
	}
	d.identity = next
	return nil
}

// MarkFenced durably fences a new directory that is not open.
func MarkFenced(path string) error {
	identity, err := ReadIdentity(path)
	if err != nil {
		return err
	}
	identity.Fenced = true
	return writeIdentity(path, identity)
}

// recordedFormat returns the format of a directory. It exceeds that of the identity if the identity file was replaced
// by a copy from before RaiseFormat.
func recordedFormat(path string, identity Identity) uint32 {
	for format := newestFormat(identity.Group); format > identity.Format; format-- {
		if _, err := os.Stat(formatPath(path, format)); err == nil {
			return format
		}
	}
	return identity.Format
}
