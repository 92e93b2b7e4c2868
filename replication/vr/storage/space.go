package storage

import "github.com/viewline/viewline/replication/vr"

var _ vr.SpaceChecker = (*Disk)(nil)

// Room returns an ErrDiskFull if writing this many bytes of operations would use reserved disk space. If the log has
// enough free space within its own file, half of the reserve suffices, since that file will hardly grow.
func (d *Disk) Room(bytes int) error {
	return asDiskFull(d.space.AdmitOperations(bytes, func() uint64 { return d.log.spare() }))
}

// checkCheckpointSpace returns an ENOSPC if this many bytes of a checkpoint would use the space reserved for the log.
func (d *Disk) checkCheckpointSpace(bytes int) error {
	return asDiskFull(d.space.AdmitCheckpoint(bytes))
}

// diskFullError is an error of package diskspace that also matches vr.ErrDiskFull.
type diskFullError struct{ cause error }

func (e diskFullError) Error() string   { return "vr: " + e.cause.Error() }
func (e diskFullError) Unwrap() []error { return []error{vr.ErrDiskFull, e.cause} }

func asDiskFull(err error) error {
	if err == nil {
		return nil
	}
	return diskFullError{err}
}
