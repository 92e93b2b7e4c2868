package plan

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/roster"
)

// Report is a node's heartbeat.
type Report struct {
	Node roster.NodeID
	// Process is random for each start, and Sequence increases within a process.
	Process, Sequence uint64
	Address, Zone     string
	// History has the addresses that the roster may have for the node.
	History roster.AddressHistory
	// MemoryBytes is the memory available to shards, or 0 if it is unknown.
	MemoryBytes uint64
	// DiskBytes is the size of its file system, or 0 if that is unknown. Replicas may still use DiskFreeBytes of it.
	DiskBytes, DiskFreeBytes uint64
	// ShardFormat and CoordinatorFormat are the newest formats that the node's release supports.
	ShardFormat, CoordinatorFormat uint32
	// ReadsSlowly is set if its last reads of data files were slow. Its backups hardly read, so they are healthy.
	ReadsSlowly bool
	// Replicas has the last replica that the node has created of each group, ascending by group.
	Replicas []Replica
	// InitialPolicy applies if this is the first node to register.
	InitialPolicy roster.Policy
	// Problem says why the node cannot carry out an assignment or an order.
	Problem string
	// KeptDirectories has the names of former replicas that have contradicted their groups.
	KeptDirectories []string
}

// Replica is a replica that a node has created.
type Replica struct {
	Group, Replica uint32
	Incarnation    uint64
	// Present is set while its directory exists, and Failed if it has stopped or cannot be opened.
	Present, Failed bool
	// Damaged is set if it has failed because its files lack data. It can never vote again, so its node may create a
	// later replica of the group, and keeps the damaged directory until that is healthy.
	Damaged bool
	// Problem says why it is not healthy, and Cause classifies that.
	Problem string
	Cause   health.Cause
	// PrimaryChosen is set if it has handed over to the current primary, or kept that role, at an operator's request.
	PrimaryChosen bool
	// Report is set while it is the serving primary.
	Report *GroupReport
}

// GroupReport is a group as its serving primary sees it.
type GroupReport struct {
	Epoch, View uint64
	// LargestReplica is the largest id that a member has ever had. The group accepts only larger ones.
	LargestReplica uint32
	// Settled is set if no former member votes.
	Settled bool
	Members []Member
	// MembersMin is the smallest size that the group's durability allows.
	MembersMin uint32
	// Format is the format that the directory of a new member must have.
	Format uint32
	// DataBytes is the live data in memory, and TableBytes the data that have spilled to disk.
	DataBytes, TableBytes uint64
	// LogicalBytes is the size of the keys and their newest values, wherever they are.
	LogicalBytes uint64
	// SpillableBytes is the part of DataBytes that is old enough to spill while a new replica loads it.
	SpillableBytes uint64
	// CanSpill is set if its replicas move their data to disk when their memory is full.
	CanSpill bool
	// Load is in requests per second.
	Load uint64
	// Obstacle says why the last order in this epoch failed, unless that only waits for a copy.
	Obstacle string
	// ObstructingLearner is the learner that is the cause of the obstacle, or 0.
	ObstructingLearner uint32
}

// Member is a member of a group.
type Member struct {
	Replica     uint32
	Incarnation uint64
	Address     string
	// Heard is set if the primary has recently received a message from it, and Current if it is also nearly up to date,
	// and has the log up to the beginning of the primary's view.
	Heard, Current bool
}

// totalBytes estimates what a new replica must copy.
func (g *GroupReport) totalBytes() uint64 { return g.DataBytes + g.TableBytes }

// diskBytes estimates the disk space of a replica. Data in memory need room for a checkpoint and for the next one.
// Checkpoints share the tables, which need a margin for compactions.
func (g *GroupReport) diskBytes() uint64 { return 2*g.DataBytes + g.TableBytes + g.TableBytes/4 }

// fileBytes estimates the size of a checkpoint of the data in memory. It has about a fifth of a key's overhead.
func (g *GroupReport) fileBytes() uint64 {
	logical := min(g.LogicalBytes, g.DataBytes)
	return logical + (g.DataBytes-logical)/5
}

func (g *GroupReport) has(replica uint32) bool {
	return slices.ContainsFunc(g.Members, func(m Member) bool { return m.Replica == replica })
}

// replicaOf returns the last replica that the node has created of a group, or the zero value. r may be nil.
func (r *Report) replicaOf(group uint32) Replica {
	if r == nil {
		return Replica{}
	}
	return replicaOf(r.Replicas, group)
}

func replicaOf(replicas []Replica, group uint32) Replica {
	at, found := slices.BinarySearchFunc(replicas, group, func(r Replica, group uint32) int { return cmp.Compare(r.Group, group) })
	if !found {
		return Replica{}
	}
	return replicas[at]
}

// lacks reports whether the node does not have an assigned replica, and will never create it.
func (r *Report) lacks(a roster.Assignment) bool {
	last := r.replicaOf(a.Group)
	return last.Replica > a.Replica || last.Replica == a.Replica && !last.Present
}

// runs reports whether the node has an assigned replica that has not failed.
func (r *Report) runs(a roster.Assignment) bool {
	last := r.replicaOf(a.Group)
	return last.Replica == a.Replica && last.Present && !last.Failed
}

// full reports whether the node has no disk space left.
func (r *Report) full() bool { return r != nil && r.DiskBytes > 0 && r.DiskFreeBytes == 0 }

// supports reports whether the node's release can run a group in a format.
func (r *Report) supports(group, format uint32) bool {
	if group == coordinatorGroup {
		return r.CoordinatorFormat >= format
	}
	return r.ShardFormat >= format
}
