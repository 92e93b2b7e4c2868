package shardserver

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/contention/locktable"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file drives package locktable, for the two-phase locking of `viewline bench`. Only lock requests wait for locks,
// and validation ignores them, so a lock that is lost costs a retry and nothing else.

// lockedBytesMax limits the memory of all locks. The largest transaction fits.
const lockedBytesMax = 32 << 20

// lockManager connects a locktable.Table to the event loop.
type lockManager struct {
	server  *Server
	table   *locktable.Table
	holders map[locktable.Owner]*lockHolder
}

// lockHolder is the driver's state for an owner in the table.
type lockHolder struct {
	expiry  timer
	waiting *lockCall // or nil
	// commits counts the owner's commit requests in progress. If released is set, the locks end with the last one.
	commits  int
	released bool
}

func newLockManager(s *Server) *lockManager {
	return &lockManager{server: s, table: locktable.New(lockedBytesMax), holders: map[locktable.Owner]*lockHolder{}}
}

// renew returns the holder of an owner, with a new timeout.
func (m *lockManager) renew(owner locktable.Owner) *lockHolder {
	h := m.holders[owner]
	if h == nil {
		h = &lockHolder{expiry: timer{fire: func() { m.end(owner) }}}
		m.holders[owner] = h
	}
	m.server.stopTimer(&h.expiry)
	m.server.setTimer(&h.expiry, m.server.loop.Now().Add(timeouts.ReservationMax))
	return h
}

// release ends an owner's locks once its commits have their responses. The release of a cancelled call could otherwise
// overtake a commit that still waits for its timestamp.
func (m *lockManager) release(owner locktable.Owner) {
	if h := m.holders[owner]; h != nil && h.commits > 0 { // rule: LockOutlastsCommit
		h.released = true
	} else {
		m.end(owner)
	}
}

// end ends an owner's locks at once, and continues the requests that have waited for them.
func (m *lockManager) end(owner locktable.Owner) {
	h := m.holders[owner]
	if h == nil {
		return
	}
	delete(m.holders, owner)
	m.server.stopTimer(&h.expiry)
	h.wake((*lockCall).replyBlocked)
	for _, next := range m.table.Release(owner) {
		m.holders[next].wake((*lockCall).read)
	}
}

// endWhere ends the locks of some owners, in a deterministic order.
func (m *lockManager) endWhere(matches func(locktable.Owner) bool) {
	for _, owner := range slices.SortedFunc(maps.Keys(m.holders), func(a, b locktable.Owner) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Claim, b.Claim))
	}) {
		if matches(owner) {
			m.end(owner)
		}
	}
}

func (m *lockManager) endAll() { m.endWhere(func(locktable.Owner) bool { return true }) }

func (m *lockManager) endStream(stream uint64) {
	m.endWhere(func(owner locktable.Owner) bool { return owner.Stream == stream })
}

// wake continues the holder's waiting request, if it has one.
func (h *lockHolder) wake(resume func(*lockCall)) {
	if l := h.waiting; l != nil {
		h.waiting = nil
		l.server.stopTimer(&l.timeout)
		l.queuedMicros = uint32(l.server.loop.Now().Sub(l.queuedAt).Microseconds())
		resume(l)
	}
}

// holdForCommit keeps the locks of a commit's claim until its response. A single-shard commit is decided then, and
// releases them without another round trip. Such a commit has no reservation in the wait queues.
func (m *lockManager) holdForCommit(work handler) {
	p, isCommit := work.(*prepareCall)
	if !isCommit {
		return
	}
	owner := locktable.Owner{Stream: p.caller.Session, Claim: p.claim}
	h, respond := m.holders[owner], p.respond
	if h == nil {
		return
	}
	h.commits++
	p.claim, p.reserved = 0, true
	p.respond = func(response *pb.Response) {
		committed := response.GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED
		m.server.loop.Step(func() {
			h.commits--
			if committed || h.released {
				m.release(owner)
			}
		})
		respond(response)
	}
}

// lockCall is a Lock request in progress.
type lockCall struct {
	*call
	request  locktable.Request
	reads    []string
	queuedAt time.Time
	timeout  timer
}

func (c *call) parseLock(message *pb.LockRequest) (*lockCall, error) {
	l := &lockCall{call: c, request: locktable.Request{
		Owner: locktable.Owner{Stream: c.caller.Session, Claim: message.GetClaim()},
		Age:   locktable.Age{Start: message.GetStart(), Tiebreak: message.GetTiebreak()},
		Wait:  message.GetWait(), Shared: len(message.GetShared()),
	}}
	oids := slices.Concat(message.GetShared(), message.GetExclusive())
	switch {
	case message.GetClaim() == 0 || uint64(message.GetReads()) > uint64(len(oids)):
		return nil, fmt.Errorf("%w: a lock request needs a claim, and reads only keys that it locks", wire.ErrMalformed)
	case len(oids) == 0:
		c.endsTxn = true
		return l, nil
	case c.caller.ReadOnly:
		return nil, errorf(pb.Code_CODE_DENIED, "user %s has no write grant, and may not take locks", c.caller.User)
	}
	keys, err := c.parseOIDs(oids)
	if err != nil {
		return nil, err
	}
	l.request.Keys, l.reads = keys, keys[:message.GetReads()]
	return l, nil
}

func (l *lockCall) begin() {
	m, owner := l.server.locks, l.request.Owner
	if len(l.request.Keys) == 0 {
		m.release(owner)
		l.replyRead(&pb.ReadResponse{})
		return
	}
	if err := l.checkServable(); err != nil {
		l.fail(err)
		return
	}
	switch status, deniedKey := m.table.Acquire(l.request); status {
	case locktable.Granted:
		m.renew(owner)
		l.read()
	case locktable.Waiting:
		l.awaitGrant(m.renew(owner))
	case locktable.Denied:
		m.release(owner)
		l.hotKey = []byte(deniedKey)
		l.replyRead(&pb.ReadResponse{})
	case locktable.Full:
		l.fail(&txn.LimitError{Name: "bytes of a shard's locks", Limit: lockedBytesMax, Actual: lockedBytesMax + 1})
	}
}

func (l *lockCall) checkServable() error {
	err := l.server.checkServing()
	for _, oid := range l.request.Keys {
		if err == nil && !l.server.state.Owns(oid) {
			err = l.server.notOwnedError(oid)
		}
	}
	return err
}

// awaitGrant suspends the request, in place of an earlier copy. The wait is short, so that the node does not look hung.
func (l *lockCall) awaitGrant(h *lockHolder) {
	l.timeout.fire = func() { h.wake((*lockCall).replyBlocked) }
	h.wake((*lockCall).replyBlocked)
	h.waiting, l.queuedAt = l, l.server.loop.Now()
	l.server.setTimer(&l.timeout, l.queuedAt.Add(timeouts.Blocked))
}

// read responds with the newest values. It first waits for the undecided writers of all keys: a call that was cancelled
// during its commit releases its locks without knowing the outcome.
func (l *lockCall) read() {
	s := l.server
	if err := l.checkServable(); err != nil {
		l.fail(err)
		return
	}
	if writers := s.primary.Undecided(l.request.Keys); len(writers) > 0 { // rule: LockAwaitsDecision
		l.awaitBlockers(s.primary.WaitForNewest, writers, timeouts.Blocked, l.read, l.replyBlocked)
		return
	}
	response, size := &pb.ReadResponse{At: uint64(s.primary.ProposedOp())}, 0
	for _, oid := range l.reads {
		value := s.primary.Read(oid)
		response.Values, size = append(response.Values, valueOf(value)), size+len(value.Value)
	}
	if limit := s.options.replyBytesMax; size > limit {
		l.fail(&txn.LimitError{Name: wire.ResponseLimit, Limit: uint64(limit), Actual: uint64(size)})
		return
	}
	l.replyRead(response)
}

func (l *lockCall) replyRead(read *pb.ReadResponse) {
	l.reply(&pb.Response{Body: &pb.Response_Read{Read: read}})
}

func (l *lockCall) replyBlocked() {
	l.reply(&pb.Response{Blocked: true, Body: &pb.Response_Read{Read: &pb.ReadResponse{}}})
}
