package group

// instant is a moment of simulated time, or a duration in moments.
type instant int64

// momentsPerTick is the length of a tick on a clock without drift.
const momentsPerTick = 8

// eventKind is the kind of an event.
type eventKind uint8

const (
	eventTick eventKind = iota + 1
	eventDeliver
	eventDiskDone
	eventServeCheckpoint
	eventCheckpointArrived
	eventCheckpointFailed
	eventCheckpointCreated
	eventRestart
	eventResume
	eventHealPartition
	eventFaults
	eventClient
	eventCancelHandover
	eventFetchAgain
	eventHoldExpires
	eventStale
	eventCancelStale
	eventWrittenBehind
)

// event is a scheduled event. It is skipped if its replica's generation has changed since it was scheduled.
type event struct {
	at         instant
	kind       eventKind
	replica    int
	generation uint32
	// argument depends on kind: a message's or a transfer's slot, a partition's number.
	argument int
}

// wheelMoments is the number of slots in the timer wheel.
const wheelMoments = 1 << 11

// eventQueue is a timer wheel: it returns the earliest event first, and events of the same moment in the order of
// scheduling. Nothing is ever scheduled in the past.
type eventQueue struct {
	// moments has one slot for each moment of the revolution that begins at start. now is the moment that pop has
	// reached.
	moments [wheelMoments]wheelSlot
	start   instant
	now     instant
	count   int // of all events
	// nodes holds the events of this revolution, and free is the head of the free list. Index 0 means none.
	nodes []eventNode
	free  int32
	// later holds the events of future revolutions, in the order of scheduling.
	later []event
}

// eventNode is an event with the index of the next one in its moment. It is small, so that many fit into a cache.
type eventNode struct {
	at         instant
	argument   int32
	generation uint32
	next       int32
	replica    int16
	kind       eventKind
}

// wheelSlot is a linked list of the events of one moment.
type wheelSlot struct{ first, last int32 }

func (q *eventQueue) push(e event) {
	q.count++
	if e.at >= q.start+wheelMoments {
		q.later = append(q.later, e)
		return
	}
	node := eventNode{at: e.at, argument: int32(e.argument), generation: e.generation, replica: int16(e.replica), kind: e.kind}
	at := q.free
	if at == 0 {
		if len(q.nodes) == 0 {
			q.nodes = append(q.nodes, eventNode{})
		}
		at = int32(len(q.nodes))
		q.nodes = append(q.nodes, node)
	} else {
		q.free = q.nodes[at].next
		q.nodes[at] = node
	}
	m := &q.moments[e.at-q.start]
	if m.first == 0 {
		m.first = at
	} else {
		q.nodes[m.last].next = at
	}
	m.last = at
}

func (q *eventQueue) pop() (event, bool) {
	if q.count == 0 {
		return event{}, false
	}
	q.count--
	for q.moments[q.now-q.start].first == 0 {
		q.now++
		if q.now == q.start+wheelMoments {
			q.advanceWheel()
		}
	}
	m := &q.moments[q.now-q.start]
	at := m.first
	node := &q.nodes[at]
	m.first = node.next
	node.next, q.free = q.free, at
	return event{
		at: node.at, kind: node.kind, replica: int(node.replica), generation: node.generation, argument: int(node.argument),
	}, true
}

// advanceWheel starts the next revolution and inserts the events that belong to it.
func (q *eventQueue) advanceWheel() {
	q.start += wheelMoments
	waiting := q.later
	q.later = q.later[:0]
	for _, e := range waiting {
		q.count--
		q.push(e) // events of later revolutions return to q.later
	}
}

// reset empties the queue, and keeps its memory.
func (q *eventQueue) reset() {
	clear(q.moments[:])
	q.start, q.now, q.count, q.free = 0, 0, 0, 0
	q.nodes, q.later = q.nodes[:0], q.later[:0]
}
