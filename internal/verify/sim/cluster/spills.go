package cluster

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/rows/memrows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/shardserver"
)

// spillCounts are the events of replicas that spill.
type spillCounts struct{ folds, reads, readErrors uint64 }

func (c *spillCounts) add(other spillCounts) {
	*c = spillCounts{c.folds + other.folds, c.reads + other.reads, c.readErrors + other.readErrors}
}

// spills: each replica spills and folds at other moments, with a short history, moving slots and a failing disk.
func spills(p *Params) {
	p.Scans, p.Changes, p.Ago = max(p.Scans, 200), max(p.Changes, 200), max(p.Ago, 100)
	briefMoves(p)
	p.spills, p.MoveEvery, p.CrashInMove = true, 800*time.Millisecond, 20
	p.Threshold, p.Versions, p.Records = boundAhead, boundAhead, 0
	p.Objects, p.Calls, p.PauseMax = p.Objects+3, 8, 700*time.Millisecond
	p.Trouble, p.FaultEvery = 3*time.Second, 600*time.Millisecond
}

// The rates of failed reads and folds.
const failingRead, failingFold = 10, 20

// spillDisk returns the disk to which the replica's process spills, or nil.
func (n *node) spillDisk(p *virtual.Process) *rowfiles.Disk {
	c := n.cluster
	if !c.params.spills {
		return nil
	}
	fail := func() error {
		n.restartIn(c.random.Span(0, c.params.AwayMax)) // as its node does; until then, it must do no harm
		return errDisk
	}
	return &rowfiles.Disk{Engine: memrows.Engine{
		BeforeRead: func(string) error {
			c.spills.reads++
			if n.replica == nil || !c.faulty(failingRead) {
				return nil
			}
			c.spills.readErrors++
			return fail()
		},
		BeforeIngest: func() error {
			c.spills.folds++
			if c.faulty(failingFold) {
				return fail()
			}
			return env.Sleep(context.Background(), p, c.random.Span(0, 200*time.Millisecond))
		},
	}}
}

// varyMemory changes a replica's memory limit during the faults. A low one makes it spill, fold and slow its writers,
// and a high one lets it restore a checkpoint into memory.
func (n *node) varyMemory(p *virtual.Process, s *shardserver.Server) {
	c, limit := n.cluster, int64(1<<30)
	if c.world.Now() < c.params.Trouble {
		if c.random.Below(2) == 0 {
			limit = 64 << c.random.Below(7)
		}
		p.AfterFunc(c.random.Span(0, 300*time.Millisecond), func() { n.varyMemory(p, s) })
	}
	s.SetMemoryMax(limit)
}
