package shardserver

import (
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// latestTimeoutFactor multiplies Options.HandBackAfter for a latest read. Its retry has to wait for newer
	// transactions, so with a short timeout it could starve on a busy key.
	latestTimeoutFactor = 8
	// expiryMargin covers the age of the coordinator's bound and the skew of this machine's clock.
	expiryMargin = time.Second
)

// newestRead is the common part of the reads without a timestamp.
//
// They compare TTLs with the largest timestamp that the primary has observed, which can be a minute old on an idle
// shard. A read that finds a key that may have expired since then fetches a timestamp, and starts again.
type newestRead struct {
	read
	maxObserved txn.Timestamp // the largest timestamp that the primary had observed when the read started
	isSettled   bool          // the read has become a snapshot at maxObserved; see settle
	hasTime     bool          // it has fetched a timestamp; see restartAtCurrentTime
}

func (r *newestRead) target() readTarget { return readTarget{oids: r.oids} }

// bindTerm is that of read, and also notes the time.
func (r *newestRead) bindTerm() error {
	r.maxObserved = r.server.primary.MaxObserved()
	r.isSettled = false
	return r.read.bindTerm()
}

// mayHaveExpired reports whether the read needs a new timestamp before it can return a value with this expiry. 0 means
// no TTL.
func (r *newestRead) mayHaveExpired(expires txn.Timestamp) bool {
	if expires == 0 || r.hasTime {
		return false
	}
	s := r.server
	now := max(s.options.Router.Bound().Millis(), uint64(max(s.loop.Now().UnixMilli(), 0)))
	return expires.Before(uint64(expiryMargin.Milliseconds())).Millis() <= now
}

// restartAtCurrentTime fetches a timestamp and repeats the read, including any read barrier: a newer primary may have
// renewed the key below that timestamp.
func (r *newestRead) restartAtCurrentTime(start func()) {
	r.server.timestamps.awaitCurrent(r.call, func(ts txn.Timestamp) {
		r.server.primary.Observe(ts)
		r.hasTime = true
		start()
	})
}

// appliedValue returns the value of a key in the applied state.
func (r *newestRead) appliedValue(oid string) (history.Value, error) {
	if r.isSettled {
		return r.server.state.ReadAt(oid, r.maxObserved)
	}
	return r.server.primary.ReadApplied(oid), nil
}

// needsToSettle reports whether a read of the applied state must be repeated as a snapshot. After an atomic operation
// or a TTL, a later write can commit below the newest version and change its value retroactively.
func (r *newestRead) needsToSettle(values readValues) bool {
	return values.isComposed && !r.isSettled // rule: Settle
}

// settle repeats the read as a snapshot at maxObserved. That is at least the timestamp of every acknowledged write, and
// of every read that saw a key as expired.
func (r *newestRead) settle(timeout time.Duration, finish func()) {
	primary := r.server.primary
	r.isSettled = true
	primary.RecordSnapshotRead(r.oids, r.maxObserved)
	if blockers := primary.BlockersAt(r.oids, r.maxObserved); len(blockers) > 0 {
		r.awaitOrReturn(writerWait{blockers: blockers, register: primary.Wait, timeout: timeout, resume: finish})
		return
	}
	finish()
}

// newReadResponse returns a response and its body, in one allocation.
func newReadResponse(values []*pb.Value, at txn.OpNumber) (*pb.Response, *pb.ReadResponse) {
	all := &struct {
		response pb.Response
		body     pb.Response_Read
		read     pb.ReadResponse
	}{}
	all.read.Values = values
	all.read.At = uint64(at)
	all.body.Read = &all.read
	all.response.Body = &all.body
	return &all.response, &all.read
}

// latestRead is linearizable for each key. It waits for a read barrier, and for the writers that it finds then. Later
// ones are concurrent with it.
type latestRead struct{ newestRead }

func (c *call) parseLatestRead(request *pb.ReadRequest) (_ *latestRead, err error) {
	r := &latestRead{newestRead{read: c.newRead()}}
	r.oids, err = c.parseOIDs(request.GetOids())
	return r, err
}

func (r *latestRead) begin() {
	r.server.counters.latestReads++
	r.start()
}

func (r *latestRead) start() {
	if err := r.bindTerm(); err != nil {
		r.fail(err)
		return
	}
	r.confirmPrimary(0, r.awaitWriters)
}

func (r *latestRead) timeout() time.Duration {
	return latestTimeoutFactor * r.server.options.HandBackAfter
}

func (r *latestRead) awaitWriters() {
	s := r.server
	writers := s.primary.Blockers(r.oids)
	if len(writers) == 0 || !r.termIsCurrent() {
		r.finish()
		return
	}
	s.hot.waits(s.loop.Now(), r.contended())
	r.awaitOrReturn(writerWait{blockers: writers, register: s.primary.Wait, timeout: r.timeout(), resume: r.finish})
}

func (r *latestRead) finish() {
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	switch values, ok := r.values(r.maxObserved, r.appliedValue); {
	case !ok:
	case r.mayHaveExpired(values.expires):
		r.restartAtCurrentTime(r.start)
	case r.needsToSettle(values):
		r.settle(r.timeout(), r.finish)
	default:
		response, _ := newReadResponse(values.all, r.server.state.Applied())
		r.reply(response)
	}
}
