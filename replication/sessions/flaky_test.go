package sessions

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// flakyGroup is a group of one machine behind a network that loses and delays messages. It never duplicates them: an
// operation is logged at most as often as it was sent.
type flakyGroup struct {
	t       *testing.T
	mu      sync.Mutex // guards the fields below
	random  *rand.Rand
	inner   *counter
	machine *Machine
	op      replication.OpNumber
	late    [][]byte // will reach the log later
	options Options
	seen    map[string]int
	// calm disables all faults.
	calm bool
}

func newFlakyGroup(t *testing.T, seed uint64, options Options) *flakyGroup {
	inner := newCounter()
	return &flakyGroup{
		t: t, random: rand.New(rand.NewPCG(seed, 2)), inner: inner, machine: newMachine(t, inner, options), options: options,
		seen: map[string]int{},
	}
}

func (g *flakyGroup) propose(ctx context.Context, operation []byte) replication.Result {
	g.mu.Lock()
	pause := time.Duration(g.random.IntN(8)) * time.Millisecond
	if g.calm {
		pause = 0
	}
	g.mu.Unlock()
	select {
	case <-time.After(pause):
	case <-ctx.Done():
		return g.outcome(operation, context.Cause(ctx))
	}
	return g.outcome(operation, nil)
}

// outcome picks the fault for one attempt.
func (g *flakyGroup) outcome(operation []byte, ended error) replication.Result {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calm && ended == nil {
		return g.log(operation)
	}
	if g.random.IntN(40) == 0 {
		g.restart()
	}
	for len(g.late) > 0 && g.random.IntN(3) == 0 {
		g.seen["late copies"]++
		i := g.random.IntN(len(g.late))
		g.log(g.late[i])
		g.late = append(g.late[:i], g.late[i+1:]...)
	}
	outcome := g.random.IntN(10)
	if ended != nil {
		outcome %= 3
	}
	unknown := replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, errDoubt)}
	switch outcome {
	case 0:
		g.seen["lost"]++
		return unknown
	case 1:
		g.seen["answers lost"]++
		g.log(operation)
		return unknown
	case 2:
		g.seen["late"]++
		g.late = append(g.late, operation)
		return unknown
	case 3:
		g.seen["not primary"]++
		return replication.Result{Err: &replication.NotPrimaryError{View: 1}}
	case 4:
		if g.random.IntN(4) == 0 {
			g.seen["overloaded"]++
			return replication.Result{Err: replication.ErrOverloaded}
		}
	}
	g.seen["clean"]++
	return g.log(operation)
}

var errDoubt = fmt.Errorf("the line went dead")

func (g *flakyGroup) log(operation []byte) replication.Result {
	g.op++
	return replication.Result{Op: g.op, Value: g.machine.Apply(g.op, [][]byte{bytes.Clone(operation)})[0]}
}

// restart replaces the machine by one that was restored from its checkpoint.
func (g *flakyGroup) restart() {
	g.seen["restarts"]++
	data := snapshotBytes(g.t, g.machine)
	for name, n := range g.machine.Counters() {
		g.seen[name] += int(n)
	}
	g.inner = newCounter()
	g.machine = newMachine(g.t, g.inner, g.options)
	if err := g.machine.Restore(bytes.NewReader(data)); err != nil {
		panic(err)
	}
}

// flush logs all delayed attempts, and heals the network.
func (g *flakyGroup) flush() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, operation := range g.late {
		g.log(operation)
	}
	g.late, g.calm = nil, true
	g.restart()
}

func (g *flakyGroup) times(id uint64) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inner.times[id]
}

// evictSessions registers sessions to evict others.
func (g *flakyGroup) evictSessions(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for range n {
		g.log(table.Register(g.random.Uint64()))
	}
}

// client returns a Client that uses the group's random source.
func (g *flakyGroup) client(options ClientOptions) *Client {
	options.Rand = func() uint64 {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.random.Uint64()
	}
	c, err := NewClient(g.propose, options)
	require.NoError(g.t, err)
	return c
}

// valueIs checks that a reply belongs to the request.
func valueIs(reply Reply, id uint64) bool {
	return reply.Op > 0 && (reply.Dropped && reply.Value == nil || !reply.Dropped && len(reply.Value) == 8 && binary.LittleEndian.Uint64(reply.Value) == id)
}
