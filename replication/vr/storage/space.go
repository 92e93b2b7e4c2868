package storage

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/viewline/viewline/replication/vr"
)

const (
	// The reserve is the disk space kept free for view changes and log maintenance: 1/reservedShare of the disk, and at
	// most reservedMax.
	reservedMax   = 32 << 20
	reservedShare = 16
	// spareBytesMin is the least free space within the log's own file that counts as available.
	spareBytesMin = 1 << 20
	// A measurement of free space is cached for spaceTTL, or for ampleSpaceTTL per ampleSpaceBytes that are free,
	// which cannot fill up in that time, up to spaceTTLMax.
	spaceTTL        = 20 * time.Millisecond
	ampleSpaceTTL   = 100 * time.Millisecond
	ampleSpaceBytes = 1 << 30
	spaceTTLMax     = time.Second
	// writeAmplification is the disk space needed per byte of operations: bbolt writes new pages before it frees the
	// old ones.
	writeAmplification = 2
	// Checkpoints may use all but 1/checkpointReserveDivisor of the reserve, since they allow the log to be truncated.
	checkpointReserveDivisor = 4
)

var (
	_ vr.SpaceChecker = (*Disk)(nil)
	_ vr.SpaceChecker = (*Failing)(nil)
)

// Room returns an ErrDiskFull if writing this many bytes of operations would use reserved disk space. If the log has
// enough free space within its own file, half of the reserve suffices, since that file will hardly grow.
func (d *Disk) Room(bytes int) error {
	needed := writeAmplification * uint64(max(bytes, 0))
	full := d.checkSpace(1, needed)
	if full == nil || d.checkSpace(2, 0) == nil && d.log.spare() >= spareBytesMin+writeAmplification*needed {
		return nil
	}
	return full
}

// checkCheckpointSpace returns an ENOSPC if this many bytes of a checkpoint would use the space reserved for the log.
func (d *Disk) checkCheckpointSpace(bytes int) error {
	if full := d.checkSpace(checkpointReserveDivisor, uint64(bytes)); full != nil {
		return fmt.Errorf("%w: %w", syscall.ENOSPC, full)
	}
	return nil
}

// checkSpace returns an ErrDiskFull unless 1/divisor of the reserve stays free after bytes are written. Otherwise it
// deducts bytes from the cached free space.
func (d *Disk) checkSpace(divisor, bytes uint64) error {
	s := &d.space
	s.mu.Lock()
	defer s.mu.Unlock()
	if reserved := s.reserved(divisor); time.Since(s.at) > s.ttl() || s.free < reserved+bytes {
		s.free, s.total, s.known = diskSpace(d.directory)
		s.at = time.Now()
	}
	reserved := s.reserved(divisor)
	if !s.known || s.free >= reserved+bytes {
		s.free -= min(s.free, bytes)
		return nil
	}
	return fmt.Errorf("%w: the file system of %s has %d bytes free; %d are reserved", vr.ErrDiskFull, d.directory, s.free, reserved)
}

// spaceCache caches the free space of a file system, less the writes admitted since the measurement. A statfs call for
// each check would cost more than handling a typical message.
type spaceCache struct {
	mu          sync.Mutex // guards the fields below
	at          time.Time
	free, total uint64
	known       bool
}

// ttl returns how long the measurement stays valid.
func (s *spaceCache) ttl() time.Duration {
	return min(max(time.Duration(s.free/ampleSpaceBytes)*ampleSpaceTTL, spaceTTL), spaceTTLMax)
}

func (s *spaceCache) reserved(divisor uint64) uint64 {
	return min(reservedMax, s.total/reservedShare) / divisor
}
