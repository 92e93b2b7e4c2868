package core

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/anishathalye/porcupine"

	"github.com/viewline/viewline/internal/base/omit"
)

const (
	faultySteps = 1500
	// healthySteps bounds the steps in which all operations must finish once the faults have ended.
	healthySteps = 20_000
	// abandonedMax bounds the writes that never return, each of which doubles the checker's work.
	abandonedMax = 3
)

var (
	errNotLinearizable = errors.New("the history is not linearizable")
	errStuck           = errors.New("operations do not finish without faults")
)

// node is a member with its disk.
type node struct {
	member  *Member // nil while it is down
	disk    State
	batch   []Write
	syncing bool
	// slowness is the inverse of the probability that a sync ends when the disk is scheduled.
	slowness int
}

// access is an operation in the history. The empty value stands for an absent key.
type access struct {
	key, value string
	write      bool
}

// client runs one operation at a time, and retries it at any member.
type client struct {
	busy     bool
	access   access
	began    int64
	prepared *Write
	at       *node // where its request is in flight, or nil
	request  RequestID
}

// simulation is a group with clients, a faulty network and faulty disks. Its seed determines everything, including the
// group's size and the rates of faults.
type simulation struct {
	random  *rand.Rand
	omitted omit.Set
	members []uint32
	nodes   []*node
	clients []*client
	keys    int
	// The rates of faults, in thousandths.
	loss, duplication, delay, crashes int

	network, delayed []Message
	stored           []Write
	now              int64
	history          []porcupine.Operation
	events           map[string]int
}

func newSimulation(seed uint64, omitted omit.Set) *simulation {
	s := &simulation{random: rand.New(rand.NewPCG(seed, 0)), omitted: omitted, events: map[string]int{}}
	pick := func(choices ...int) int { return choices[s.random.IntN(len(choices))] }
	s.keys, s.loss, s.duplication, s.delay, s.crashes = pick(1, 1, 2), pick(0, 100, 300), pick(0, 100, 300), pick(0, 100, 300), pick(0, 5, 20)
	for id := range uint32(pick(1, 2, 3, 3, 3, 3, 4, 5)) {
		s.members = append(s.members, id+1)
	}
	for _, id := range s.members {
		s.nodes = append(s.nodes, &node{disk: State{Identity: Identity{id, s.members}}, slowness: pick(1, 1, 4, 10)})
		s.start(id)
	}
	for range pick(2, 4, 5) {
		s.clients = append(s.clients, &client{})
	}
	return s
}

// run injects faults, lets all operations finish, and checks the history.
func (s *simulation) run() error {
	for range faultySteps {
		s.injectFault()
		s.step(true)
	}
	s.loss, s.duplication, s.delay = 0, 0, 0
	for _, id := range s.members {
		s.start(id)
	}
	for steps := 0; slices.ContainsFunc(s.clients, func(c *client) bool { return c.busy }); steps++ {
		if steps == healthySteps {
			return errStuck
		}
		s.step(false)
	}
	if !porcupine.CheckOperations(registerModel(), s.history) {
		return errNotLinearizable
	}
	return nil
}

func registerModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			byKey := make([][]porcupine.Operation, 2)
			for _, op := range history {
				key, _ := strconv.Atoi(op.Input.(access).key)
				byKey[key] = append(byKey[key], op)
			}
			return byKey
		},
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			a := input.(access)
			return a.write || a.value == state, a.value
		},
	}
}

// happens decides whether an event with a rate in thousandths happens, and counts it.
func (s *simulation) happens(event string, rate int) bool {
	if s.random.IntN(1000) >= rate {
		return false
	}
	s.events[event]++
	return true
}

func (s *simulation) anyNode() *node { return s.nodes[s.random.IntN(len(s.nodes))] }

func (s *simulation) step(newOperations bool) {
	s.now++
	switch n, choice := s.anyNode(), s.random.IntN(20); {
	case choice < 11:
		s.deliver()
	case choice < 15:
		s.advanceClient(s.clients[s.random.IntN(len(s.clients))], n, newOperations)
	case n.member == nil:
	case choice < 19:
		s.advanceDisk(n)
	default:
		n.member.Tick()
	}
	for _, n := range s.nodes {
		if n.member != nil {
			s.collect(n)
		}
	}
}

func (s *simulation) injectFault() {
	n, c := s.anyNode(), s.clients[s.random.IntN(len(s.clients))]
	switch {
	case n.member == nil && s.happens("restart", 200):
		s.start(uint32(slices.Index(s.nodes, n) + 1))
	case s.happens("crash", s.crashes):
		s.crash(n)
	case s.happens("power failure", s.crashes/4):
		for _, n := range s.nodes {
			s.crash(n)
		}
	case len(s.nodes) > 2 && s.events["lost disk"] == 0 && s.happens("lost disk", s.crashes/5):
		s.crash(n)
		n.disk = State{}
	case c.at != nil && s.happens("timeout", 5):
		c.at.member.Cancel(c.request)
		c.at = nil
	case c.at == nil && c.prepared != nil && s.events["abandoned"] < abandonedMax && s.happens("abandoned", 20):
		s.finish(c, math.MaxInt64)
	case n.member != nil && len(s.stored) > 0 && s.happens("repeated store", 2):
		n.member.Store(s.stored[s.random.IntN(len(s.stored))])
	}
}

func (s *simulation) start(id uint32) {
	n := s.nodes[id-1]
	if n.member != nil {
		return
	}
	m := New(Identity{id, s.members}, s.random.Uint64())
	s.omitted.Apply(m)
	if m.Restore(n.disk) == nil {
		n.member = m
	}
}

// crash stops a member. Its batch in flight may or may not reach the disk.
func (s *simulation) crash(n *node) {
	if n.syncing && s.random.IntN(2) == 0 {
		n.disk.Writes = append(n.disk.Writes, n.batch...)
	}
	n.member, n.syncing = nil, false
	for _, c := range s.clients {
		if c.at == n {
			c.at = nil
		}
	}
}

func (s *simulation) advanceDisk(n *node) {
	switch {
	case !n.syncing && n.member.NeedsSync():
		n.batch, n.syncing = n.member.BeginSync(), true
	case n.syncing && s.random.IntN(n.slowness) == 0:
		n.disk.Writes, n.syncing = append(n.disk.Writes, n.batch...), false
		n.member.EndSync(n.batch)
	}
}

// deliver delivers a random message. Delayed ones can outlive many operations, and restarts.
func (s *simulation) deliver() {
	queue := &s.network
	if len(s.network) == 0 || s.random.IntN(10) == 0 {
		queue = &s.delayed
	}
	if len(*queue) == 0 {
		return
	}
	at := s.random.IntN(len(*queue))
	message := (*queue)[at]
	if !s.happens("duplicate", s.duplication) {
		*queue = slices.Delete(*queue, at, at+1)
	}
	switch to := s.nodes[message.To-1].member; {
	case to == nil || s.happens("loss", s.loss):
	case s.happens("delay", s.delay):
		s.delayed = append(s.delayed, message)
	default:
		to.Receive(message)
	}
}

// advanceClient sends a client's next request to a node.
func (s *simulation) advanceClient(c *client, n *node, newOperations bool) {
	if c.at != nil || n.member == nil || !c.busy && !newOperations {
		return
	}
	if !c.busy {
		c.busy, c.began, c.access = true, s.now, access{key: strconv.Itoa(s.random.IntN(s.keys)), write: s.random.IntN(5) < 2}
		if c.access.write && !s.happens("delete", 150) {
			c.access.value = fmt.Sprint(s.now)
		}
	}
	switch c.at = n; {
	case !c.access.write:
		c.request = n.member.Get(c.access.key)
	case c.prepared == nil:
		c.request = n.member.Prepare(Write{Key: c.access.key, Present: c.access.value != "", Value: []byte(c.access.value)})
	default:
		c.request = n.member.Store(*c.prepared)
	}
}

// collect takes a member's output.
func (s *simulation) collect(n *node) {
	output := n.member.TakeOutput()
	s.network = append(s.network, output.Messages...)
	for _, result := range output.Results {
		at := slices.IndexFunc(s.clients, func(c *client) bool { return c.at == n && c.request == result.Request })
		if at < 0 {
			continue // a repeated store
		}
		c := s.clients[at]
		switch c.at = nil; {
		case !c.access.write:
			c.access.value = string(result.Write.Value)
			s.events["get"]++
			s.finish(c, s.now)
		case c.prepared == nil:
			c.prepared = &result.Write
		default:
			s.stored = append(s.stored, *c.prepared)
			s.events["put"]++
			s.finish(c, s.now)
		}
	}
}

func (s *simulation) finish(c *client, returned int64) {
	s.history = append(s.history, porcupine.Operation{Input: c.access, Call: c.began, Return: returned})
	*c = client{}
}
