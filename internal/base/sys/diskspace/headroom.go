package diskspace

import (
	"fmt"
	"syscall"
	"time"
)

const (
	// The headroom is 1/headroomShare of the disk. It is at most headroomMax, because a compaction rewrites only a few
	// tables however large the disk is, and at least headroomMin, which one compaction may need. On a small disk, that
	// compaction rewrites all data, so half of the disk is enough.
	headroomShare = 10
	headroomMax   = 16 << 30
	headroomMin   = 1 << 30
	// A compaction leaves compactionReserves times the reserve free, so that the log still accepts deletes.
	compactionReserves = 2
)

// Headroom returns the free space below which the tables on a disk of this size must not grow. The log and compactions
// need it to carry out deletes.
func Headroom(total uint64) uint64 {
	return max(min(total/headroomShare, headroomMax), min(total/2, headroomMin))
}

// Low reports whether less than the headroom is free.
func (g *Gauge) Low() bool {
	free, total, known := g.current()
	return known && free < Headroom(total)
}

// AdmitCompaction is AdmitCheckpoint for a write that can wait, and so must not bring the log near its limit.
func (g *Gauge) AdmitCompaction(bytes int) error {
	if free, total, known := g.current(); known && free < compactionReserves*Reserved(total)+uint64(bytes) {
		return fmt.Errorf("%w: %w: the file system of %s has %d bytes free",
			syscall.ENOSPC, ErrFull, g.Pin.Display(g.Directory), free)
	}
	return g.AdmitCheckpoint(bytes)
}

// current returns the cached measurement, which it renews if it has expired.
func (g *Gauge) current() (free, total uint64, known bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.at) > g.ttl() {
		g.free, g.total, g.known = Of(g.Directory, g.Meter)
		g.at = time.Now()
	}
	return g.free, g.total, g.known
}
