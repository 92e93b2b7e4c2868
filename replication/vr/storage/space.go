package storage

import (
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/replication/vr"
)

const (
	// reservedMax is how much of a disk is reserved for views, votes and the maintenance of the log; on a small disk
	// it is the reservedShare-th part.
	reservedMax   = 32 << 20
	reservedShare = 16
	// reservedMin is the smallest unused part of the log's own file that counts as room.
	reservedMin = 1 << 20
	// spaceAge is how long a measurement of free space is used, and plentyAge how long one of at least plentyBytes: it
	// takes so long to fill that much.
	spaceAge    = 20 * time.Millisecond
	plentyAge   = 100 * time.Millisecond
	plentyBytes = 1 << 30
	// roomFactor is the disk space counted per byte of operations: pages are written to new places before the old
	// ones are free.
	roomFactor = 2
	// checkpointPart: checkpoints may use the reserve except for this part of it, since they allow the log to be
	// shortened.
	checkpointPart = 4
)

var (
	_ vr.SpaceChecker = (*Disk)(nil)
	_ vr.SpaceChecker = (*Failing)(nil)
)

// Room returns an ErrDiskFull if too little disk space would remain after this many bytes of operations. If the log
// has unused space within its own file, half of the reserve is enough, since that file will hardly grow.
func (d *Disk) Room(bytes int) error {
	needed := roomFactor * uint64(max(bytes, 0))
	full := d.roomAbove(1, needed)
	if full == nil || d.roomAbove(2, 0) == nil && d.log.spare() >= reservedMin+roomFactor*needed {
		return nil
	}
	return full
}

// roomAbove is like Room, but requires only one part-th of the reserve to remain.
func (d *Disk) roomAbove(part, bytes uint64) error {
	s := &d.space
	s.mu.Lock()
	defer s.mu.Unlock()
	if reserved := s.reserved(part); time.Since(s.at) > s.age() || s.free < reserved+bytes {
		s.free, s.total, s.known = spaceOf(d.directory)
		s.at = time.Now()
	}
	reserved := s.reserved(part)
	if !s.known || s.free >= reserved+bytes {
		s.free -= min(s.free, bytes)
		return nil
	}
	return fmt.Errorf("%w: the file system of %s has %d bytes left, and %d are kept for what is not an operation", vr.ErrDiskFull, d.directory, s.free, reserved)
}

// space caches the free space of a file system, less what is to be written since the measurement: measuring each time
// would cost more than handling many a message.
type space struct {
	mu          sync.Mutex // guards what follows
	at          time.Time
	free, total uint64
	known       bool
}

// age returns how long the measurement is used.
func (s *space) age() time.Duration {
	if s.free >= plentyBytes {
		return plentyAge
	}
	return spaceAge
}

func (s *space) reserved(part uint64) uint64 { return min(reservedMax, s.total/reservedShare) / part }
