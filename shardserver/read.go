package shardserver

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// readKind is the guarantee of a read.
type readKind uint8

const (
	// forUpdate: the newest committed version that this primary knows; the transaction validates it later.
	forUpdate readKind = iota + 1
	// latest: linearizable for each of its objects.
	latest
	// asOf: every committed version up to a timestamp, and none after it.
	asOf
)

const (
	// latestTimeoutFactor is how many times HandBackAfter a read of the latest values waits. When the clerk tries again, the
	// read must wait for later transactions: if there is always an undecided one, it would never be answered.
	latestTimeoutFactor = 8
	// stalledBlockerWait is how long a read waits for a transaction that has already been prepared for longer than such a
	// read waits.
	stalledBlockerWait = 10 * time.Millisecond
)

// readCall is a read in progress. Its steps are begin, takeLead, confirm (not for an update), awaitWriters and finish,
// in this order; each is a turn, or part of one.
type readCall struct {
	contender     // for an update with a claim; it reads the versions that are on their way into the log, too
	kind          readKind
	queued        bool          // it had to wait for its turn
	commitTS      txn.Timestamp // for the commit, if it had to; or 0
	oids          []string
	ts            txn.Timestamp // of an asOf read
	scan          *history.Scan // for an asOf read of a range instead of oids; see scan.go
	anyReplica    bool          // any replica may answer; see anywhere.go
	resolved      bool          // and this one can, also as a backup
	estimated     bool          // ts may not have been issued
	waitStart     time.Time     // when it began to wait for undecided transactions
	maxObserved   txn.Timestamp // the largest that the primary had met when it began, if it is not an asOf read
	settled       bool          // it reads as of ts, too; see settle
	expiryChecked bool          // it has fetched a timestamp to decide what has expired; see expiry.go
	// term is the one under which the read began. The snapshot stamps and the in-flight list belong to it, so the
	// read may not be answered under another lead.
	term *term
}

func (c *call) parseRead(request *pb.ReadRequest) (*readCall, error) {
	r := &readCall{contender: contender{call: c}}
	switch request.GetMode() {
	case pb.ReadMode_READ_MODE_UPDATE:
		r.kind, r.claim, r.reads = forUpdate, request.GetClaim(), true
	case pb.ReadMode_READ_MODE_LATEST:
		r.kind = latest
	default:
		return nil, fmt.Errorf("%w: a read has mode %d", wire.ErrMalformed, request.GetMode())
	}
	return r, r.parseOIDs(request.GetOids())
}

func (c *call) parseSnapshot(request *pb.SnapshotRequest) (*readCall, error) {
	r := &readCall{contender: contender{call: c}, kind: asOf, ts: txn.Timestamp(request.GetTimestamp()), anyReplica: request.GetAnywhere()}
	r.estimated = request.GetEstimated()
	if r.ts == 0 {
		return nil, fmt.Errorf("%w: a snapshot has no timestamp", wire.ErrMalformed)
	}
	return r, r.parseOIDs(request.GetOids())
}

// parseOIDs parses the objects: 1 to 10,000, in any order.
func (r *readCall) parseOIDs(messages [][]byte) error {
	if len(messages) == 0 {
		return fmt.Errorf("%w: a read names no object", wire.ErrMalformed)
	}
	if len(messages) > txn.KeysMax {
		return &txn.LimitError{Name: "keys of a read", Limit: txn.KeysMax, Actual: uint64(len(messages))}
	}
	r.oids = make([]string, len(messages))
	for i, message := range messages {
		r.oids[i] = string(message)
		if err := txn.CheckOID(r.oids[i]); err != nil {
			return err
		}
		r.bytes += entryBytes + len(message)
	}
	return nil
}

func (r *readCall) begin() {
	r.server.counters.reads[r.kind]++
	switch {
	case r.anyReplica && r.beginAtAnyReplica():
	case r.server.timestamps.isIssued(r.ts): // 0 if it has no timestamp
		r.bindTerm()
	default:
		r.server.timestamps.awaitIssued(r.call, r.ts, r.bindTerm)
	}
}

// mayRead refuses the read if the shard does not serve its objects, or no scans.
func (r *readCall) mayRead() bool {
	s := r.server
	mapVersion, owned := s.state.Owned()
	if !owned {
		r.failNoSlots()
		return false
	}
	for _, oid := range r.oids {
		if !s.state.Owns(oid) {
			r.failWrongShard(oid, mapVersion)
			return false
		}
	}
	return r.scan == nil || r.mayScan()
}

// bindTerm begins the read under the current lead. A snapshot read first raises the snapshot stamps of its objects, so
// that from then on pre-validation refuses conflicting writes at or below its timestamp.
func (r *readCall) bindTerm() {
	s := r.server
	if r.term = s.servingTerm(); r.term == nil {
		r.failNotServing()
		return
	}
	if !r.mayRead() {
		return
	}
	r.maxObserved = s.primary.MaxObserved()
	if r.kind == asOf { // rule: RaiseFirst
		s.primary.RecordSnapshotRead(r.oids, r.ts)
	}
	if r.kind != forUpdate { // rule: Barrier
		r.confirmPrimary()
		return
	}
	r.awaitWriters()
}

// confirmPrimary asks the group to confirm that this replica is still the primary, after the read began and its stamps
// were raised. Once is enough, however long the read waits afterwards: a later primary fetches its floor after this
// round, so it lets only transactions above the snapshot prepare, and all transactions that may still commit below
// it are already on this replica's lines.
func (r *readCall) confirmPrimary() {
	if r.scan != nil && r.ts <= r.term.confirmed { // the round for another page was late enough
		r.awaitWriters()
		return
	}
	r.server.loop.ReadBarrier(r.term.view, func(err error) {
		switch {
		case err == nil:
			r.term.confirmed = max(r.term.confirmed, r.ts)
			r.awaitWriters()
		case errors.Is(err, replication.ErrOverloaded):
			r.failReplication(err)
		default:
			r.failNotServing()
		}
	})
}

// awaitWriters waits for undecided transactions that write the objects and may still commit before the read. If
// there are none, it reads. Later writers need not be considered: they are refused by the snapshot stamps, or began
// after a latest read, or are found by validation.
func (r *readCall) awaitWriters() {
	s := r.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	if r.scan != nil {
		r.readPage()
		return
	}
	if r.waitsForItsTurn() {
		return
	}
	var blockers []txn.Attempt
	switch {
	case r.kind == asOf:
		blockers = s.primary.BlockersAt(r.oids, r.ts)
	case r.claim != 0:
		blockers = s.primary.Undecided(r.oids)
	default:
		blockers = s.primary.Blockers(r.oids)
	}
	if len(blockers) == 0 {
		r.finish()
		return
	}
	s.hot.waits(s.loop.Now(), r.contended())
	if r.kind == forUpdate && r.claim != 0 {
		r.awaitNewest(blockers, s.options.ReadWait, r.finish)
		return
	}
	if r.kind == forUpdate {
		r.awaitDecisions(blockers, s.options.ReadWait, r.finish, r.finish)
		return
	}
	r.awaitOrReturn(blockers, r.finish)
}

// awaitOrReturn waits until transactions are decided that a read must see or not see, and then calls resume.
func (r *readCall) awaitOrReturn(blockers []txn.Attempt, resume func()) {
	s := r.server
	// handBack refuses the read with an error code after which every clerk tries again. A read that waited long would
	// occupy capacity of its clerk, and many of them could block all other requests to the shard.
	giveUp := func() {
		s.counters.readsReturned++
		r.fail(pb.Code_CODE_DEADLINE, "the read waits for transaction %v, which is not decided yet", blockers[0])
	}
	timeout := s.options.HandBackAfter
	if s.terminator.anyOlderThan(blockers, timeout) && s.congested() {
		giveUp()
		return
	}
	if r.kind == latest {
		timeout *= latestTimeoutFactor
	}
	if s.terminator.anyOlderThan(blockers, timeout) {
		timeout = min(timeout, stalledBlockerWait)
	}
	if r.waitStart.IsZero() {
		r.waitStart = s.loop.Now()
	}
	r.awaitDecisions(blockers, timeout-s.loop.Now().Sub(r.waitStart), resume, giveUp)
}

// termIsCurrent reports whether the lead under which the read began is still the current one, if it needs one.
func (r *readCall) termIsCurrent() bool {
	return r.resolved || r.term == r.server.servingTerm() // not nil, since it began
}

// failTooOld refuses a request for values as of a timestamp that are not kept any more.
func (c *call) failTooOld(ts txn.Timestamp) {
	s := c.server
	s.counters.snapshotsTooOld++
	now, keeps := max(s.options.Router.Bound(), s.state.VersionHorizon()).Millis(), s.options.VersionHorizonLag
	age := now - ts.Millis()
	if age < uint64(keeps.Milliseconds()) { // the history is shorter than configured, as after a restore
		keeps = time.Duration(now-s.state.VersionHorizon().Millis()) * time.Millisecond
	}
	c.reply(errorResponse(&pb.Error{
		Code: pb.Code_CODE_SNAPSHOT_TOO_OLD, Message: fmt.Sprintf("shard %d keeps old values for about %v", s.options.Shard, keeps),
		LimitName: "age of a snapshot in milliseconds", Limit: uint64(keeps.Milliseconds()), Actual: age,
	}))
}

// finish reads the values and answers, if the lead is still the one under which the read began.
func (r *readCall) finish() {
	s := r.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	if r.needsTimestamp() {
		return
	}
	values, size, composed, expires := make([]*pb.Value, len(r.oids)), 0, false, txn.Timestamp(0)
	for i, oid := range r.oids {
		value, err := r.value(oid)
		if err != nil {
			r.failTooOld(r.ts)
			return
		}
		if size += len(value.Value); size > s.options.ReplyBytesMax {
			r.failArgument(&txn.LimitError{Name: "bytes of a read's values", Limit: uint64(s.options.ReplyBytesMax), Actual: uint64(size)})
			return
		}
		values[i], composed, expires = valueOf(value), composed || value.Composed, minNonZero(expires, value.Expires)
	}
	if r.mayHaveExpired(expires) {
		r.readAtCurrentTime()
		return
	}
	if composed && r.needsToSettle() {
		r.settle()
		return
	}
	if r.kind == asOf {
		r.reply(&pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: values}}})
		return
	}
	r.keepsPlace()
	at := s.state.Applied()
	if r.claim != 0 {
		at = s.primary.ProposedOp()
	}
	r.reply(&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{Values: values, At: uint64(at), Timestamp: uint64(r.commitTS)}}})
}

func (r *readCall) value(oid string) (history.Value, error) {
	switch s := r.server; {
	case r.kind == asOf || r.settled:
		return s.state.ReadAt(oid, r.ts)
	case r.claim != 0:
		return s.primary.Read(oid), nil
	default:
		return s.primary.ReadApplied(oid), nil
	}
}

// needsToSettle reports whether a read has to be as of a timestamp because of an object that changes or expires. A later write can land
// below the newest one, and then the value becomes one that was not there before. The latest values would not be linearizable.
// And clerks that know no claims know no prints either: the timestamp of the newest write must say enough for them.
func (r *readCall) needsToSettle() bool {
	return !r.settled && (r.kind == latest || r.kind == forUpdate && r.claim == 0) // rule: Settle
}

// settle reads again, as a snapshot at the largest timestamp that the primary had met when the read began. That is not below any write
// that was answered before, nor below the timestamp at which an object was seen to be expired.
func (r *readCall) settle() {
	s := r.server
	r.settled, r.ts = true, r.maxObserved
	s.primary.RecordSnapshotRead(r.oids, r.ts)
	if blockers := s.primary.BlockersAt(r.oids, r.ts); len(blockers) > 0 {
		r.awaitOrReturn(blockers, r.finish)
		return
	}
	r.finish()
}

func valueOf(value history.Value) *pb.Value {
	both := &struct { // one allocation
		message pb.Value
		print   uint64
	}{print: value.Print}
	message := &both.message
	message.Present, message.Value, message.Version = value.Present, value.Value, uint64(value.Version)
	message.Print, message.Expires = &both.print, uint64(value.Expires)
	return message
}

// A read of stated age is as of a timestamp a while ago. Any replica answers it that has applied enough of the log to know that
// nothing can commit up to there any more: without the group, and without stamps. Elsewhere the primary answers it as any snapshot.

// beginAtAnyReplica answers the read here, or refuses it if this is a backup that has not come so far. It returns false if the read
// has to go on as at a primary.
func (r *readCall) beginAtAnyReplica() bool {
	s := r.server
	switch r.resolved = s.state.ReadableAt(r.ts); {
	case !r.resolved && s.servingTerm() != nil:
		s.resolver.activate() // so that any replica can answer the next ones
		if !r.estimated {
			return false
		}
		// The timestamp may not have been issued, so the floor of the next Lead would not protect the read.
		r.fail(pb.Code_CODE_UNAVAILABLE, "the coordinator gave no timestamp, and shard %d has not resolved a snapshot this recent", s.options.Shard)
	case !r.resolved:
		r.failNotServing()
	case !r.mayRead(): // it is answered
	case r.scan != nil:
		page := s.primary.PageAt(*r.scan)
		r.replyWith(func() *pb.Response { return pageOf(page, r.scan) })
	default:
		r.finish()
	}
	return true
}

// A read without a timestamp treats a key as expired by the largest timestamp that the primary has met, which can be a minute old on
// an idle shard. If the read finds a key that may have expired since, it fetches a timestamp and starts again.

// expiryMargin covers the age of the coordinator's bound and the skew of this machine's clock.
const expiryMargin = time.Second

// mayHaveExpired reports whether the read needs a timestamp before it can return a value with this expiry; 0 is none.
func (r *readCall) mayHaveExpired(expires txn.Timestamp) bool {
	if expires == 0 || r.kind == asOf || r.expiryChecked {
		return false
	}
	s := r.server
	now := max(s.options.Router.Bound().Millis(), uint64(max(s.loop.Now().UnixMilli(), 0)))
	return expires.Before(uint64(expiryMargin.Milliseconds())).Millis() <= now
}

// readAtCurrentTime fetches a timestamp and repeats the read. That includes the confirmation of the primary: its successor may
// have renewed the key below that timestamp.
func (r *readCall) readAtCurrentTime() {
	r.server.timestamps.awaitCurrent(r.call, func(ts txn.Timestamp) {
		r.server.primary.Observe(ts)
		r.expiryChecked, r.settled, r.ts = true, false, 0
		r.bindTerm()
	})
}

// A page of a scan is a reading whose objects are known only when it is read. So no stamps rise before that, and it looks for
// undecided writers again after it has waited for some.

func (c *call) parseScan(request *pb.ScanRequest) (*readCall, error) {
	scan := &history.Scan{
		Range: txn.Range{From: string(request.GetFrom()), To: string(request.GetTo())}, At: txn.Timestamp(request.GetTimestamp()),
		Reverse: request.GetReverse(), NamesOnly: request.GetNamesOnly(), Limit: int(request.GetLimit()), Bytes: c.server.options.PageBytesMax,
		ChangedSince: txn.Timestamp(request.GetChangedSince()),
	}
	c.bytes += len(scan.Range.From) + len(scan.Range.To)
	r := &readCall{contender: contender{call: c}, kind: asOf, ts: scan.At, scan: scan, anyReplica: request.GetAnywhere() && scan.At != 0}
	r.estimated = request.GetEstimated()
	if scan.At == 0 {
		r.kind = forUpdate
	}
	return r, scan.Range.Check()
}

// mayScan refuses a scan if the log has an older format.
func (c *call) mayScan() bool {
	return c.requireFormat(history.FormatScans)
}

// requireFormat refuses a request if the log has an older format than it needs.
func (c *call) requireFormat(needed uint32) bool {
	format := c.server.state.Format()
	if format < needed {
		c.fail(pb.Code_CODE_VERSION, "the log of shard %d has format %d, and this request needs %d; the command is: viewline upgrade",
			c.server.options.Shard, format, needed)
	}
	return format >= needed
}

// mayUseAtomicOps refuses changes, conditions and objects that expire if the log has an older format.
func (c *call) mayUseAtomicOps() bool {
	return c.requireFormat(history.FormatAtomicOps)
}

// readPage reads a page and answers, or waits for undecided transactions first.
func (r *readCall) readPage() {
	s := r.server
	if r.kind == forUpdate {
		r.readNewestPage(false)
		return
	}
	page, writers, err := s.primary.Scan(*r.scan)
	switch {
	case errors.Is(err, history.ErrSnapshotTooOld):
		r.failTooOld(r.ts)
	case len(writers) > 0:
		r.awaitOrReturn(writers, r.awaitWriters)
	default:
		r.replyWith(func() *pb.Response { return pageOf(page, r.scan) })
	}
}

// readNewestPage reads a page for an update transaction. It waits once for undecided transactions: validation makes it harmless if
// the page lacks what they write.
func (r *readCall) readNewestPage(waited bool) {
	s := r.server
	if !r.termIsCurrent() {
		r.failNotServing()
		return
	}
	page, writers := s.primary.ScanNewest(*r.scan)
	if len(writers) > 0 && !waited {
		r.awaitNewest(writers, s.options.ReadWait, func() { r.readNewestPage(true) })
		return
	}
	if slices.ContainsFunc(page.Found, func(found history.Found) bool { return r.mayHaveExpired(found.Expires) }) {
		r.readAtCurrentTime()
		return
	}
	r.replyWith(func() *pb.Response { return pageOf(page, r.scan) })
}

func pageOf(page history.Page, scan *history.Scan) *pb.Response {
	response := &pb.ScanResponse{More: page.More}
	for _, object := range page.Found {
		response.Oids = append(response.Oids, []byte(object.OID))
		if !scan.NamesOnly {
			response.Values = append(response.Values, valueOf(object.Value))
		}
	}
	switch {
	case page.More && scan.Reverse:
		response.Next = []byte(page.Covers.From)
	case page.More:
		response.Next = []byte(page.Covers.To)
	}
	return &pb.Response{Body: &pb.Response_Scan{Scan: response}}
}
