package raft_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
)

// TestReconfigurationUnderFaults checks that no acknowledged operation is lost or duplicated while members join, leave
// and lose their disks, and a remaining member is partitioned, killed or asked to transfer leadership. VIEWLINE_SEED
// selects another seed, and more rounds.
func TestReconfigurationUnderFaults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rounds, seed := testutil.Size(3, 6), uint64(3)
		if given, err := strconv.ParseUint(os.Getenv("VIEWLINE_SEED"), 10, 64); err == nil {
			rounds, seed = 15, given
		}
		c := &chaos{changingGroup: newChanging(t, 3, func(o *raft.Options) { o.CheckpointEvery = 200 }), random: rand.New(rand.NewPCG(seed, 7)), members: []int{0, 1, 2}}
		for round := range rounds {
			c.round(fmt.Sprint("round ", round))
		}
	})
}

// chaos is a group whose members change at random.
type chaos struct {
	*changingGroup
	random  *rand.Rand
	members []int // their indexes
}

// round changes the membership once, and injects a fault into one member.
func (c *chaos) round(name string) {
	callers := c.underLoad(name, 3)
	c.more(callers, 10)
	next, departing, wiped := c.draw()
	faulty, kind := next[c.random.IntN(len(next))], c.random.IntN(4)
	c.t.Log(name, c.members, next, c.incarnations, faulty, kind)
	done := make(chan error, 1)
	go func() { done <- c.insist(next) }()
	leader, _ := c.primary()
	switch {
	case kind == 0 && slices.Contains(c.members, faulty) && !wiped: // that would be two faults
		c.network.Isolate(replication.ReplicaID(faulty + 1))
		c.primaryBut(faulty)
		c.network.Heal()
	case kind == 1:
		_ = c.replicas[leader].TransferPrimary(c.ctx, 0) // it may be refused
	}
	require.NoError(c.t, <-done)
	c.became(next)
	c.more(callers, 10)
	c.end(callers, next...)
	for _, place := range departing {
		c.protocol(place, "left")
		c.stop(place)
	}
	c.members = next
	if kind == 2 {
		c.stop(faulty)
		c.commit(name + ", without one")
		c.start(faulty)
	}
}

// draw picks the next members and the removed ones, and starts the new replicas.
func (c *chaos) draw() (next, departing []int, wiped bool) {
	next = slices.Clone(c.members)
	one := c.random.IntN(len(next))
	leave := func() {
		departing = []int{next[one]}
		next = slices.Delete(slices.Clone(next), one, one+1)
	}
	switch kind := c.random.IntN(3); {
	case kind == 0 && len(next) > 2: // one has lost its disk
		c.stop(next[one])
		c.wipe(next[one])
		c.start(next[one])
		return next, nil, true
	case kind == 1 && len(next) > 3:
		leave()
		return next, departing, false
	case kind == 1:
		return append(next, c.join(), c.join()), nil, false
	}
	if len(next) > 2 && c.random.IntN(3) > 0 {
		leave()
	}
	return append(next, c.join()), departing, false
}

// insist retries a change at the primary until it has started.
func (c *chaos) insist(places []int) (last error) {
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		for _, replica := range c.replicas {
			if replica == nil || !replica.Status().Leading {
				continue
			}
			_, last = replica.Reconfigure(c.ctx, replication.Change{Members: c.at(places...)})
			if last == nil || errors.Is(last, replication.ErrMembership) {
				return nil // an earlier attempt with an unknown outcome succeeded
			}
		}
		<-time.After(time.Millisecond) // retry
	}
	return fmt.Errorf("it cannot be changed: %w", last)
}

// became waits until these are the members.
func (c *chaos) became(places []int) {
	c.t.Helper()
	want := c.at(slices.Sorted(slices.Values(places))...)
	epoch := uint64(0)
	c.eventually("they are the members", func() bool {
		leader, _ := c.primary()
		membership := c.replicas[leader].Membership()
		epoch = membership.Epoch
		return slices.Equal(membership.Members, want)
	})
	c.awaitEpoch(epoch, places...)
}

// primaryBut waits for a primary other than the replica at an index.
func (c *chaos) primaryBut(place int) {
	c.t.Helper()
	c.eventually("another replica leads", func() bool {
		leader, _ := c.primary()
		return leader != place
	})
}
