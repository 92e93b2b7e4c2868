package shardserver

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// A claim is renewed after operations of 1/renewalShare of the spare space, or of renewalBytesMin if that is more.
	renewalShare, renewalBytesMin = 1024, 64 << 10
	// A write takes space in the log, in a delta file and in the claim. Below ampleBytes of space, that limits the writes
	// in flight, but to no less than writeBytesMin.
	copiesPerWrite, ampleBytes, writeBytesMin = 3, 4 << 30, txn.ValueBytesMax + 64<<10
	// reclaimTime is how long writers wait for space before they are refused. It allows for a shorter history, and for
	// the checkpoints that free the old files and the log.
	reclaimTime = 8 * time.Second
	// reclaimCheckpoints must follow a change before the log is truncated: it reaches back to the second newest one.
	reclaimCheckpoints = 2
	// A state in memory has shrunk once it has lost 1/shrinkShare of its size, and at least shrinkBytesMin.
	shrinkShare, shrinkBytesMin = 4, 1 << 20
	// During a move, the log is truncated once it takes 1/moveLogShare of the spare space.
	moveLogShare = 8
)

// diskSpace is a replica's part in its node's disk budget; see docs/internals/DISK.md. Except for written, it belongs to
// the event loop.
type diskSpace struct {
	// measured is the end of the log at the last claim.
	measured int64
	// written is what the checkpoint in progress has already taken of the claim.
	written atomic.Int64

	room rows.Room
	// current is the state of the disks that a commit needs, and settled the best one within reclaimTime.
	current, settled rows.DiskState
	// seenAt has the last time at which the disks were in each state.
	seenAt   [rows.DiskExhausted + 1]time.Time
	crowding crowding

	// checkpoints counts those that were written. The next ones free space until it reaches changedUntil or shrunkUntil.
	checkpoints, changedUntil, shrunkUntil uint64
	// bytes is the state's approximate size on the disk at the last poll, and peakBytes the largest since it has shrunk.
	bytes, peakBytes int64
	commits          uint64
	// move is the last one that the shard has taken part in. The checkpoints up to movedUntil truncate its log.
	move, movedUntil uint64
}

func (d *diskDriver) isClaimOutdated() bool {
	return d.log.end-d.space.measured >= max(d.space.room.SpareBytes/renewalShare, renewalBytesMin)
}

func (s *diskSpace) observe(room rows.Room, spilled bool, now time.Time) {
	if s.current == rows.NoDisk { // a restart may leave space to free
		s.seenAt[rows.DiskAvailable] = now
	}
	s.room, s.current = room, max(room.Own, room.Others)
	if room.LogFull && !spilled { // ErrDiskFull would promise that deletes help
		s.current = rows.DiskAvailable
	}
	s.seenAt[s.current] = now
	s.settled = rows.DiskAvailable
	for s.settled < s.current && now.Sub(s.seenAt[s.settled]) >= reclaimTime {
		s.settled++
	}
}

func (s *diskSpace) inform(primary *history.Primary) {
	primary.SetDisk(s.room.IfSpilled)
	limits := rows.WriteLimits{Current: s.current, Settled: s.settled}
	if writable := min(s.room.WritableBytes, s.room.OthersWritableBytes); 0 < writable && writable < ampleBytes {
		limits.BytesMax = max(writable/copiesPerWrite, writeBytesMin)
	}
	primary.SetDiskRoom(limits)
}

// spareBytes returns the room on the disks that a commit needs. It is unlimited until they are measured.
func (s *diskSpace) spareBytes() int64 {
	if s.current == rows.NoDisk {
		return math.MaxInt64
	}
	return min(s.room.SpareBytes, cmp.Or(s.room.OthersWritableBytes, math.MaxInt64))
}

// comparesSizes reports whether admission reads the values that a transaction replaces.
func (s *diskSpace) comparesSizes() bool {
	return s.current == rows.DiskFull || s.settled == rows.DiskFull
}

// measure renews the replica's claim, and tells the primary how full the disks are. The next checkpoint may have to
// write all data in memory, and the log since the last one.
func (d *diskDriver) measure() {
	s, space := d.server, &d.space
	if s.options.Disk == nil {
		return
	}
	room := rows.Room{Own: rows.DiskAvailable, IfSpilled: rows.DiskAvailable, SpareBytes: math.MaxInt64}
	room.WritableBytes = math.MaxInt64
	if claim := s.options.Disk.Claim; claim != nil {
		bytes := s.primary.SpillStatus().FileBytes + d.log.unwritten() - space.written.Load()
		room = claim(rows.Claim{Bytes: max(bytes, 0), Spilled: d.store != nil, TableBytes: d.stats.DiskBytes})
	}
	space.measured = d.log.end
	refused := space.settled >= rows.DiskFull
	space.observe(room, d.store != nil, s.loop.Now())
	if !refused && space.settled >= rows.DiskFull && s.term != nil {
		s.options.Logger.Warn("a disk is nearly full, so writes that add data are refused; see viewline status",
			"shard", s.options.Shard)
	}
	space.inform(s.primary)
}

// reclaim requests a checkpoint that frees space: after any change on a full disk, and otherwise when the state has
// shrunk or a move needs the space of the log. An idle shard would write none.
func (d *diskDriver) reclaim() {
	s, space := d.server, &d.space
	liveBytes := s.primary.SpillStatus().FileBytes
	bytes, until := liveBytes+s.state.HistoryBytes(), space.checkpoints+reclaimCheckpoints
	if bytes != space.bytes || s.counters.committed != space.commits {
		space.changedUntil, space.bytes, space.commits = until, bytes, s.counters.committed
	}
	if d.store == nil && hasShrunk(space.peakBytes, bytes) {
		space.shrunkUntil, space.peakBytes = until, 0
	}
	space.peakBytes = max(space.peakBytes, bytes)
	full := space.room.Own >= rows.DiskFull
	due := space.checkpoints < space.shrunkUntil || full && space.checkpoints < space.changedUntil
	if move := s.state.Move(); move.Number != space.move || move.Phase == history.MoveImporting {
		space.move = move.Number
		space.movedUntil = until
	}
	due = due || (space.checkpoints < space.movedUntil && d.log.end-d.log.previous > space.room.SpareBytes/moveLogShare)
	if due && d.mayFitCheckpoint(liveBytes) && d.isIdle() {
		d.requestCheckpoint()
	}
}

func hasShrunk(before, now int64) bool { return before-now >= max(before/shrinkShare, shrinkBytesMin) }

func (d *diskDriver) mayFitCheckpoint(liveBytes int64) bool {
	room := d.space.room
	return room.Own < rows.DiskFull || min(d.log.unwritten(), liveBytes) <= room.FreeBytes
}
