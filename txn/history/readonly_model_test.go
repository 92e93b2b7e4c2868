package history

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// This model explores every schedule of a reader that logs nothing, one writer of its key, and handovers of the key
// between two servers. The shards of a reader do not interact, so one key stands for all.

// unloggedRules are the steps of the protocol that the model can leave out.
type unloggedRules struct {
	noReadTimestamp, noWaitForUndecided, noWaitForProposed, noBarrier, noGuard, noOwnership, noTermCheck bool
}

type writerPhase uint8

const (
	writerUnsent writerPhase = iota
	writerProposed
	writerPrepared
	writerCommitted
	writerAborted
)

type readerPhase uint8

const (
	readerRunning readerPhase = iota
	readerSent
	readerWaiting
	readerValid
	readerCommitted
	readerRejected
)

// unloggedServer is what one server knows. A deposed one learns nothing more.
type unloggedServer struct {
	writer       writerPhase
	readTS       int
	owns, isLive bool
	term         int
}

type unloggedWorld struct {
	rules              unloggedRules
	clock              int
	servers            [2]unloggedServer
	owner, handovers   int
	writerTS, readerTS int
	reader             readerPhase
	at, term           int  // the server that validates, and its term
	sawWrite           bool // any value is possible, because reads in Update guarantee nothing
	mustSeeWrite       bool // the writer had committed when the function returned
}

func (w unloggedWorld) isWrong() bool {
	if w.reader != readerCommitted {
		return false
	}
	switch phase := w.servers[w.owner].writer; phase {
	case writerCommitted:
		return w.sawWrite != (w.writerTS < w.readerTS) || (w.mustSeeWrite && !w.sawWrite)
	default:
		return w.sawWrite
	}
}

func (w unloggedWorld) writerSteps() (next []unloggedWorld) {
	to := func(phases ...writerPhase) {
		for _, phase := range phases {
			w.servers[w.owner].writer = phase
			next = append(next, w)
		}
	}
	switch server := w.servers[w.owner]; {
	case w.writerTS == 0:
		w.clock++
		w.writerTS = w.clock
		to(writerUnsent)
	case server.writer == writerUnsent && w.writerTS > server.readTS:
		to(writerProposed, writerPrepared)
	case server.writer == writerProposed, server.writer == writerPrepared:
		to(writerCommitted, writerAborted)
	}
	return next
}

// handoverSteps returns a failover and a move. A second handover returns the key to its first server.
func (w unloggedWorld) handoverSteps() (next []unloggedWorld) {
	if w.handovers == 2 {
		return nil
	}
	w.handovers++
	w.clock++
	from := w.owner
	w.owner = 1 - from
	phase := w.servers[from].writer
	w.servers[w.owner] = unloggedServer{writer: phase, readTS: w.clock, owns: true, isLive: true, term: w.clock}
	if phase != writerProposed && phase != writerPrepared {
		moved := w
		moved.servers[from].owns = false
		moved.servers[from].term = w.clock
		next = append(next, moved)
	}
	w.servers[from].isLive = false
	return append(next, w)
}

func (w unloggedWorld) readerSteps() (next []unloggedWorld) {
	if w.readerTS == 0 {
		stamped := w
		stamped.clock++
		stamped.readerTS = stamped.clock
		next = append(next, stamped)
	}
	server := w.servers[w.at]
	isSameTerm := server.term == w.term || w.rules.noTermCheck
	switch {
	case w.reader == readerRunning:
		w.reader = readerSent
		w.mustSeeWrite = w.servers[w.owner].writer == writerCommitted
		next = append(next, w)
		w.sawWrite = true
		next = append(next, w)
	case w.reader == readerSent && w.readerTS != 0:
		next = append(next, w.validateAt(0), w.validateAt(1))
	case w.reader == readerWaiting && isSameTerm:
		next = append(next, w.validateAt(w.at))
	case w.reader == readerValid && isSameTerm && (server.isLive || w.rules.noBarrier):
		w.reader = readerCommitted
		next = append(next, w)
	}
	return next
}

func (w unloggedWorld) validateAt(at int) unloggedWorld {
	server := &w.servers[at]
	mayCommit := server.writer != writerUnsent && server.writer != writerAborted
	isEarlier := mayCommit && w.writerTS < w.readerTS
	switch {
	case !server.owns && !w.rules.noOwnership,
		w.reader == readerSent && mayCommit && !isEarlier && !w.rules.noGuard:
		w.reader = readerRejected
	case isEarlier && server.writer == writerPrepared && !w.rules.noWaitForUndecided,
		isEarlier && server.writer == writerProposed && !w.rules.noWaitForProposed:
		w.reader = readerWaiting
	case w.sawWrite != isEarlier:
		w.reader = readerRejected
	default:
		w.reader = readerValid
	}
	if !w.rules.noReadTimestamp {
		server.readTS = max(server.readTS, w.readerTS)
	}
	w.at = at
	w.term = server.term
	return w
}

func exploreUnlogged(rules unloggedRules) (commits, wrong int) {
	start := unloggedWorld{rules: rules, servers: [2]unloggedServer{{owns: true, isLive: true}}}
	seen := map[unloggedWorld]bool{}
	for queue := []unloggedWorld{start}; len(queue) > 0; queue = queue[1:] {
		w := queue[0]
		if seen[w] {
			continue
		}
		seen[w] = true
		if w.isWrong() {
			wrong++
		} else if w.reader == readerCommitted {
			commits++
		}
		queue = append(queue, w.writerSteps()...)
		queue = append(queue, w.handoverSteps()...)
		queue = append(queue, w.readerSteps()...)
	}
	return commits, wrong
}

func TestModelOfReadOnlyCommits(t *testing.T) {
	commits, wrong := exploreUnlogged(unloggedRules{})
	assert.Positive(t, commits)
	assert.Zero(t, wrong)
	for _, rules := range []unloggedRules{
		{noReadTimestamp: true},
		{noWaitForUndecided: true},
		{noWaitForProposed: true},
		{noBarrier: true},
		{noGuard: true},
		{noOwnership: true},
		{noTermCheck: true},
	} {
		_, wrong := exploreUnlogged(rules)
		assert.Positive(t, wrong, "%+v", rules)
	}
}
