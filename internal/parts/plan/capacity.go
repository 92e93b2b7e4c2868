package plan

import (
	"fmt"
	"math"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
)

// memoryNeeded returns the memory that a node needs to take a replica. One that can spill needs room only for the
// recent data in the primary's checkpoint: afterwards, the node spills as many shards as it must.
func (h *host) memoryNeeded(g *group) uint64 {
	if g.report.CanSpill || g.report.DataBytes == 0 {
		return g.report.DataBytes - min(g.report.SpillableBytes, g.report.DataBytes)
	}
	return h.bytes + g.report.DataBytes
}

// diskNeeded returns the free disk space that a node needs to take a replica. If shards spill there, it includes the
// headroom, without which they would refuse growth.
func (h *host) diskNeeded(g *group) uint64 {
	node, bytes := h.report, h.pendingBytes+g.report.diskBytes()+copyBytesMin
	overflows := g.report.CanSpill && node.MemoryBytes > 0 && h.bytes+g.report.DataBytes > node.MemoryBytes
	if g.report.TableBytes > 0 || overflows {
		bytes += diskspace.Headroom(node.DiskBytes) - diskspace.Reserved(node.DiskBytes)
	}
	return bytes
}

// room returns the disk space that a node has beyond the margin of its clients. A heartbeat gives the free space for
// shards in memory, so the headroom is deducted here if spilled is set.
func (h *host) room(spilled bool) uint64 {
	if h.report == nil || h.report.DiskBytes == 0 {
		return math.MaxInt64
	}
	total := h.report.DiskBytes
	deducted := diskspace.ThresholdsOf(total, h.claims, false).Full
	headroom := diskspace.ThresholdsOf(total, h.claims, spilled).Full - deducted
	return h.report.DiskFreeBytes - min(h.report.DiskFreeBytes, headroom+diskspace.Margin(total))
}

// shortage is a resource of which a node has too little for a replica. The zero value means none.
type shortage struct {
	resource   string
	has, needs uint64
}

func (r *round) shortageOf(g *group, h *host) shortage {
	node, memory, disk := h.report, h.memoryNeeded(g), h.diskNeeded(g)
	if node.MemoryBytes > 0 && memory > node.MemoryBytes { // rule: FreeMemory
		return shortage{"memory for shards", node.MemoryBytes, memory}
	}
	if node.DiskBytes > 0 && disk > node.DiskFreeBytes { // rule: FreeDisk
		return shortage{"free disk space", node.DiskFreeBytes, disk}
	}
	return shortage{}
}

// fits reports whether a node has the memory and the disk space for another replica.
func (r *round) fits(g *group, h *host) bool { return r.shortageOf(g, h) == shortage{} }

// askForNode ends the sentence of a step that lacks a node. It names the first node that is merely too small or old.
func (r *round) askForNode(g *group) string {
	for _, h := range r.hosts {
		switch {
		case !h.accepts() || !h.isVacant(g):
		case !h.report.supports(g.ID, g.report.Format):
			return fmt.Sprintf(" (%s runs a release without log format %d): upgrade that node, or %s",
				h.Address, g.report.Format, addNode)
		case !r.fits(g, h):
			s := r.shortageOf(g, h)
			return fmt.Sprintf(" (%s has %d MiB of %s, and needs %d MiB): %s",
				h.Address, s.has>>20, s.resource, (s.needs-1)>>20+1, addNode)
		}
	}
	return ": " + addNode
}

// noTarget says that no node can take a replica of a group.
func (r *round) noTarget(g *group) string {
	return "no other node is up, not draining and has memory and disk space for it" + r.askForNode(g)
}
