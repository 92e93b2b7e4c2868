package raft

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// A failed write stops a replica, so it refuses entries before its disk is full, and keeps a reserve for its term and
// vote. A full leader refuses operations and hands over. A full follower refuses entries and snapshots, and says so in
// each response; its leader sends none until that ends.
//
// If so many followers are full that nothing can be committed, the leader refuses operations too. Its uncommitted
// entries are then bounded, and it lets the followers store them in their reserve. So pending operations complete, a
// new leader can serve reads, and the members can change.

// errOthersFull is the diskspace.ErrFull for full disks of other replicas.
var errOthersFull = fmt.Errorf("%w: so many backups are out of space that nothing can be committed", diskspace.ErrFull)

// fullHandoverTimeouts is the number of ViewChangeTimeouts between a full leader's attempts to hand over.
const fullHandoverTimeouts = 4

// diskSpace is a replica's view of its own free space, and of that of its followers.
type diskSpace struct {
	storage *Storage
	// refused is the size of the last request that did not fit. The disk counts as full until it would.
	refused atomic.Int64
	// othersFull is set on a leader that can commit nothing without a full follower.
	othersFull atomic.Bool

	// Only reconcileLoop uses these.
	logged       bool
	nextHandover time.Time
}

// admit returns an error if there is no space for this many bytes of operations.
func (d *diskSpace) admit(bytes int) error {
	if d.storage.space == nil {
		return nil
	}
	if err := d.storage.space.AdmitOperations(bytes, d.storage.spare); err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	return nil
}

// full returns why the replica accepts no entries, or nil.
func (d *diskSpace) full() error {
	refused := d.refused.Load()
	err := d.admit(int(refused))
	if err == nil && refused > 0 {
		d.refused.CompareAndSwap(refused, 0)
	}
	return err
}

// admitProposal returns an ErrOverloaded if the leader or its group has no space for an operation.
func (d *diskSpace) admitProposal(bytes int) error {
	full := d.admit(bytes)
	if full == nil && d.othersFull.Load() {
		full = errOthersFull
	}
	if full == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", replication.ErrOverloaded, full)
}

// admitEntries returns an error if the entries of a leader's request do not fit.
func (d *diskSpace) admitEntries(in incoming) error {
	if len(in.message.GetEntries()) == 0 {
		return nil
	}
	err := d.admit(in.bytes)
	if err != nil && in.message.GetDiskFull() {
		return d.storage.space.AdmitFromReserve(in.bytes)
	}
	if err != nil {
		d.refused.Store(int64(in.bytes))
	}
	return err
}

// admitSnapshot returns an error if the disk has no space for what a leader's snapshot adds to the local one.
func (d *diskSpace) admitSnapshot(m *pb.RaftMessage) error {
	growth := int64(min(m.GetSize(), math.MaxInt)) - d.storage.snapshots.newestSize()
	bytes := max(growth, 0) / 2 // admit allows for writing operations twice
	err := d.admit(int(bytes))
	if err != nil {
		d.refused.Store(bytes)
	}
	return err
}

// needsReserve reports whether a full follower must store the entries of a request.
func (d *diskSpace) needsReserve(a *hraft.AppendEntriesRequest) bool {
	return d.othersFull.Load() && len(a.Entries) > 0 && a.PrevLogEntry >= a.LeaderCommitIndex
}

// spare returns the free space within raft.db, if entries can use it.
func (s *Storage) spare() uint64 {
	if s.bolt == nil || s.wal != nil {
		return 0
	}
	return uint64(s.bolt.Stats().FreeAlloc)
}

// awaitSpace blocks while a follower reports a full disk, unless isNeeded. Like awaitContact, it avoids the library's
// backoff.
func (rpcs *rpc) awaitSpace(p peer, term uint64, isNeeded func() bool) {
	timeout := rpcs.options.ViewChangeTimeout
	for rpcs.peers.isFull(p) && rpcs.peers.heardWithin(p, timeout) && rpcs.leads(term) && !isNeeded() {
		if !env.Pause(rpcs.ctx, timeout/heartbeatsPerTimeout) {
			return
		}
	}
}

// watchSpace logs changes of the free space. On the leader, it updates othersFull, and hands over if the disk is full.
func (r *Replica) watchSpace() {
	o, space := r.options, r.rpc.space
	full := space.full()
	if full != nil && !space.logged {
		// Disks tend to fill together, so the followers get time to report theirs.
		space.nextHandover = time.Now().Add(o.ViewChangeTimeout)
		o.Logger.Error("the disk is full: operations are refused", "group", o.Group, "replica", o.Self, "error", full)
	} else if full == nil && space.logged {
		o.Logger.Info("the disk has free space again", "group", o.Group, "replica", o.Self)
	}
	space.logged = full != nil
	if r.raft.State() != hraft.Leader {
		space.othersFull.Store(false)
		return
	}
	all := voters(r.raft.GetConfiguration().Configuration())
	able, anyFull := r.followersWithSpace(all)
	space.othersFull.Store(anyFull && 1+len(able) <= len(all)/2)
	if full == nil || r.leading.Load() == 0 || r.reconfiguring.Load() || time.Now().Before(space.nextHandover) {
		return
	}
	term, members := r.raft.CurrentTerm(), r.machine.members.Load()
	at := slices.IndexFunc(able, func(p peer) bool {
		return members.has(p) && r.lag(p, term) <= o.inFlightEntriesMax()
	})
	if at < 0 || len(able) <= len(all)/2 { // a new leader may have to log an operation before it serves reads
		return
	}
	if err := r.stepDownFor(able[at]); err != nil && !errors.Is(err, replication.ErrClosed) {
		o.Logger.Warn("a full primary cannot hand over", "group", o.Group, "replica", o.Self, "error", err)
		space.nextHandover = time.Now().Add(fullHandoverTimeouts * o.ViewChangeTimeout)
	}
}

// followersWithSpace returns the other servers that respond and accept entries, and whether one responds but is full.
func (r *Replica) followersWithSpace(servers []hraft.ServerID) (able []peer, anyFull bool) {
	for _, id := range servers {
		switch p := peerOf(id); {
		case p == r.options.self() || !r.rpc.peers.heardWithin(p, r.options.ViewChangeTimeout):
		case r.rpc.peers.isFull(p):
			anyFull = true
		default:
			able = append(able, p)
		}
	}
	return able, anyFull
}
