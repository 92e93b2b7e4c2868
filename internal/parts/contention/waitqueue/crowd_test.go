package waitqueue

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// crowd is a closed loop of calls on ten keys of one shard. Each knows its writes, as a retry does.
type crowd struct {
	*Table
	random        *rand.Rand
	reads, writes int
	calls         map[uint64]*crowdCall
	running       []uint64 // in the order of their turns
	last          int
	searches      int // for a blocker
}

type crowdCall struct {
	own    *Reservation
	keys   []string
	commit *txn.Transaction
}

func (c *crowd) arrive() {
	c.last++
	call := &crowdCall{own: c.Open(ownerOf(c.last), start(), timeout)}
	c.Describe(call.own, Run{LastWait: true, Optimistic: true})
	var accesses []string
	for i, n := range c.random.Perm(10)[:c.reads] {
		key := string(rune('a' + n))
		c.AddExpected(call.own, key, i < c.writes)
		call.keys, accesses = append(call.keys, key), append(accesses, "r:"+key)
		if i < c.writes {
			accesses = append(accesses, "w:"+key)
		}
	}
	slices.Sort(call.keys)
	slices.Sort(accesses)
	call.commit, c.calls[uint64(c.last)] = commitOf(strings.Join(accesses, " ")), call
	c.read(uint64(c.last))
}

func (c *crowd) read(id uint64) {
	c.searches++
	call := c.calls[id]
	if blocker := c.TakeTurn(call.own, call.keys); blocker.Found() {
		c.Wait(id, call.own, blocker, start())
	} else {
		c.running = append(c.running, id)
	}
}

// replaceFirst commits the call that has been running for longest, and starts another.
func (c *crowd) replaceFirst() {
	call := c.calls[c.running[0]]
	delete(c.calls, c.running[0])
	c.running = c.running[1:]
	c.Declare(call.own, call.commit)
	c.Observe(call.own, call.commit)
	c.Release(call.own)
	c.resume()
	c.arrive()
	c.resume()
}

func (c *crowd) resume() {
	for id, ok := c.TakeReleased(); ok; id, ok = c.TakeReleased() {
		c.read(id)
	}
}

// searchesPerCommit returns how often the waiters of a crowd must look for their blockers.
func searchesPerCommit(callers, reads, writes int, omitted omit.Set) int {
	const commits = 100
	c := &crowd{
		Table: New(Limits{Bytes: 1 << 30, Hold: time.Minute}), random: rand.New(rand.NewPCG(1, 1)),
		reads: reads, writes: writes, calls: map[uint64]*crowdCall{},
	}
	omitted.Apply(c.Table)
	for range callers {
		c.arrive()
		c.resume()
	}
	c.searches = 0
	for range commits {
		c.replaceFirst()
	}
	return c.searches / commits
}

func TestAHandoverResumesFewOfManyWaiters(t *testing.T) {
	const callers, limit = 2000, 80
	for _, shape := range []struct{ reads, writes int }{{2, 2}, {3, 1}} {
		assert.Less(t, searchesPerCommit(callers, shape.reads, shape.writes, ""), limit, "%+v", shape)
	}
	if omit.Enabled {
		assert.Greater(t, searchesPerCommit(callers, 2, 2, omit.Of("waitqueue.RuleFewArePassed")), limit)
	}
}
