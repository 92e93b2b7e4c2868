package datadir

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// fenceFile is an empty file. It records that the group was migrated without the confirmation of all members, so one of
// them may still run a release that would misread the log.
//
// For 1.4.0: its nodes must be admitted to all other groups. Afterwards, every replica can refuse them.
const fenceFile = "FENCE"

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
	identity := d.Identity()
	format := CurrentFormat(identity.Group)
	if identity.Format >= format {
		return nil
	}
	// The fence comes first. In the other order, a crash would leave a directory that seems to have been upgraded with
	// the consent of all members.
	if err := MarkFenced(d.path); err != nil {
		return err
	}
	d.fenced.Store(true)
	return d.RaiseFormat(format)
}

// Fenced reports whether the replica must refuse peers that run 1.4.0 or an older release.
func (d *Directory) Fenced() bool { return d.fenced.Load() }

// MarkFenced durably fences a directory, from the next Open on.
func MarkFenced(path string) error {
	name := filepath.Join(path, fenceFile)
	if err := fsutil.WriteFile(name, name+".new", nil, 0o600); err != nil {
		return fmt.Errorf("node: recording a migration: %w", err)
	}
	return nil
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
