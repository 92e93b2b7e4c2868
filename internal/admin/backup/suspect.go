package backup

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/semver"
)

// firstReliable is the first release whose backups are certain to have all keys.
const firstReliable = "1.4.0"

// ErrSuspect means that a backup was written by a release that could omit keys or writes.
var ErrSuspect = errors.New("backup: suspect")

// IsSuspect reports whether the backup was written by a release before firstReliable, or by one that recorded no
// version number. Such a backup can lack keys or writes although its checksums match.
func (b *Backup) IsSuspect() bool {
	return semver.Compare("v"+b.Program, "v"+firstReliable) < 0
}

// CheckReliable returns an ErrSuspect that names the suspect backups, if there are any.
func CheckReliable(backups []Backup) error {
	suspect := slices.DeleteFunc(slices.Clone(backups), func(b Backup) bool { return !b.IsSuspect() })
	if len(suspect) == 0 {
		return nil
	}
	first := suspect[0].Time.UTC().Format(TimeLayout)
	which := "the backup from " + first
	if len(suspect) > 1 {
		last := suspect[len(suspect)-1].Time.UTC().Format(TimeLayout)
		which = fmt.Sprintf("%d backups from %s to %s", len(suspect), first, last)
	}
	return fmt.Errorf("%w: a release before %s made %s; such backups can lack keys although their checksums match",
		ErrSuspect, firstReliable, which)
}
