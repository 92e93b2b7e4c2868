// Package diskspace tells the storages of both replication backends whether a write fits on their disk. A part of the
// disk is reserved, so that a replica can still elect a primary and truncate its log when it accepts no operations.
package diskspace

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
)

const (
	// The reserve is 1/reservedShare of the disk, and at most reservedMax.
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
	// Checkpoints may use all but 1/checkpointDivisor of the reserve, since they allow the log to be truncated.
	checkpointDivisor = 4
	// lastDivisor limits the writes without which a group cannot continue.
	lastDivisor = 8
)

// ErrFull means that a write would use reserved space.
var ErrFull = errors.New("the disk is full")

// IsNoSpace reports whether an error was caused by a full disk or an exhausted quota.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Meter is a replication.DiskMeter.
type Meter interface {
	Measure(directory string) (free, total uint64, known bool)
}

// Of measures a directory with a meter or, if that is nil, with Measure.
func Of(directory string, meter Meter) (free, total uint64, known bool) {
	if meter == nil {
		return Measure(directory)
	}
	return meter.Measure(directory)
}

// SmallReserve is a Meter for a storage that writes little, and should continue after the others have stopped. It
// understates the size of the disk, so that only a part of the reserve applies. Meter may be nil.
type SmallReserve struct{ Meter Meter }

// Measure implements Meter.
func (r SmallReserve) Measure(directory string) (free, total uint64, known bool) {
	free, total, known = Of(directory, r.Meter)
	return free, Reserved(total) / lastDivisor * reservedShare, known
}

// Gauge caches the free space of a file system, less the writes admitted since the measurement. A statfs call for each
// check would cost more than handling a typical message. It is safe for concurrent use.
type Gauge struct {
	// Directory is on the file system. Meter may be nil.
	Directory string
	Meter     Meter
	// Pin, if set, names Directory in errors.
	Pin *dirpin.Dir

	mu          sync.Mutex // guards the fields below
	at          time.Time
	free, total uint64
	known       bool
}

// Admit returns an ErrFull if writing this many bytes would use reserved space.
func (g *Gauge) Admit(bytes uint64) error { return g.admit(1, bytes) }

// AdmitOperations returns an ErrFull if logging this many bytes of operations would use reserved space. spare returns
// the free space within the log's own file. If that is enough, half of the reserve suffices, since the file will hardly
// grow.
func (g *Gauge) AdmitOperations(bytes int, spare func() uint64) error {
	needed := writeAmplification * uint64(max(bytes, 0))
	full := g.Admit(needed)
	if full == nil || g.admit(2, 0) == nil && spare() >= spareBytesMin+writeAmplification*needed {
		return nil
	}
	return full
}

// AdmitFromReserve is AdmitOperations for operations that may use most of the reserve.
func (g *Gauge) AdmitFromReserve(bytes int) error {
	return g.admit(lastDivisor, writeAmplification*uint64(max(bytes, 0)))
}

// AdmitCheckpoint returns an ErrFull that is also an ENOSPC if this many bytes of a checkpoint would use the space
// reserved for the log.
func (g *Gauge) AdmitCheckpoint(bytes int) error {
	if full := g.admit(checkpointDivisor, uint64(max(bytes, 0))); full != nil {
		return fmt.Errorf("%w: %w", syscall.ENOSPC, full)
	}
	return nil
}

// admit returns an ErrFull unless 1/divisor of the reserve stays free after bytes are written. Otherwise it deducts
// bytes from the cached free space.
func (g *Gauge) admit(divisor, bytes uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.at) > g.ttl() || g.free < Reserved(g.total)/divisor+bytes {
		g.free, g.total, g.known = Of(g.Directory, g.Meter)
		g.at = time.Now()
	}
	reserved := Reserved(g.total) / divisor
	if !g.known || g.free >= reserved+bytes {
		g.free -= min(g.free, bytes)
		return nil
	}
	return fmt.Errorf("%w: the file system of %s has %d bytes free; %d are reserved",
		ErrFull, g.Pin.Display(g.Directory), g.free, reserved)
}

// ttl returns how long the measurement stays valid.
func (g *Gauge) ttl() time.Duration {
	return min(max(time.Duration(g.free/ampleSpaceBytes)*ampleSpaceTTL, spaceTTL), spaceTTLMax)
}

// Reserved returns the free space below which a disk of this size counts as full.
func Reserved(total uint64) uint64 { return min(reservedMax, total/reservedShare) }
