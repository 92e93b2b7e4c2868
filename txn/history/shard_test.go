package history

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// shard is a State with its Primary and a log. By default it is shard 1, has a new cluster's log format, owns every
// slot and serves in term 1.
type shard struct {
	*State
	primary *Primary
	t       testing.TB
	log     []Operation
}

// slotOf distributes keys over the slots by their bytes.
func slotOf(oid string) uint16 {
	sum := uint32(2166136261)
	for i := range len(oid) {
		sum = (sum ^ uint32(oid[i])) * 16777619
	}
	return uint16(sum % txn.SlotCount)
}

func allSlots() []uint16 {
	slots := make([]uint16, txn.SlotCount)
	for i := range slots {
		slots[i] = uint16(i)
	}
	return slots
}

func newShard(t testing.TB, omitted ...omit.Rule) *shard { return newShardNamed(t, 1, omitted...) }

func newShardNamed(t testing.TB, name txn.ShardID, omitted ...omit.Rule) *shard {
	t.Helper()
	return newShardWith(t, omit.In(omit.Of(omitted...), Options{Shard: name, SlotOf: slotOf}))
}

func newShardWith(t testing.TB, options Options) *shard {
	t.Helper()
	return newShardInWith(t, FormatNewest, options)
}

// newShardIn returns a shard with the given log format.
func newShardIn(t testing.TB, format uint32, omitted ...omit.Rule) *shard {
	t.Helper()
	return newShardInWith(t, format, omit.In(omit.Of(omitted...), Options{Shard: 1, SlotOf: slotOf}))
}

func newShardInWith(t testing.TB, format uint32, options Options) *shard {
	t.Helper()
	if options.attemptSpan == 0 {
		options.attemptSpan = attemptSpanNone // tests use small timestamps
	}
	state, err := New(options)
	require.NoError(t, err)
	primary, err := NewPrimary(state, omit.In(omit.From(&options), PrimaryOptions{}))
	require.NoError(t, err)
	s := &shard{State: state, primary: primary, t: t}
	s.apply(AssignSlots{MapVersion: 1, Shard: options.Shard, Slots: allSlots()})
	s.apply(firstTerm(format, 10))
	primary.StartServing(1)
	return s
}

// firstTerm returns the BeginTerm that gives a new log its format.
func firstTerm(format uint32, view uint64) BeginTerm {
	if format == formatFirst { // a BeginTerm of format 1 has no format
		format = 0
	}
	return BeginTerm{Number: 1, View: view, Format: format}
}

func (s *shard) apply(o Operation) Result {
	s.log = append(s.log, o)
	return s.Apply(s.Applied()+1, o)
}

// beginTerm applies a BeginTerm and starts serving in that term.
func (s *shard) beginTerm(number uint64, floor txn.Timestamp) {
	s.apply(BeginTerm{Number: number, View: 10 * number, Floor: floor})
	s.primary.StartServing(s.Term())
}

// inNextTerm begins the next term and returns s.
func (s *shard) inNextTerm(floor txn.Timestamp) *shard {
	s.beginTerm(s.Term()+1, floor)
	return s
}

func (s *shard) prepare(b *txnBuilder) txn.Verdict { return s.submit(b, false) }

func (s *shard) onePhase(b *txnBuilder) txn.Verdict { return s.submit(b, true) }

// submit admits a transaction and applies its operation, as a server does. In format 1 it skips Admit, so that tests of
// that format reach the validation in Apply.
func (s *shard) submit(b *txnBuilder, onePhase bool) txn.Verdict {
	if s.Format() == formatFirst {
		o := PrepareTxn{Lead: s.Term(), Txn: b.Transaction}
		if onePhase {
			return s.apply(CommitOnePhase(o)).Verdict
		}
		return s.apply(o).Verdict
	}
	verdict, admitted := s.primary.Admit(b.Transaction, onePhase)
	if !admitted {
		return verdict
	}
	s.primary.SetProposedOp(s.Applied() + 1)
	verdict = s.apply(s.primary.Operation()).Verdict
	s.primary.RemoveInFlight(s.Term(), b.Attempt)
	return verdict
}

// commit commits in one operation and fails the test if that does not work.
func (s *shard) commit(b *txnBuilder) *txnBuilder {
	s.t.Helper()
	verdict := s.onePhase(b)
	require.Equal(s.t, txn.StatusCommitted, verdict.Status, "%+v", verdict)
	return b
}

// prepared prepares and fails the test if that does not work.
func (s *shard) prepared(b *txnBuilder) *txnBuilder {
	s.t.Helper()
	verdict := s.prepare(b)
	require.Equal(s.t, txn.StatusPrepared, verdict.Status, "%+v", verdict)
	return b
}

func (s *shard) commitTxn(b *txnBuilder) txn.Verdict { return s.apply(CommitTxn{b.Attempt}).Verdict }

func (s *shard) abortTxn(b *txnBuilder) txn.Verdict { return s.apply(AbortTxn{b.Attempt}).Verdict }

func (s *shard) fence(b *txnBuilder) txn.Verdict { return s.apply(Fence{Attempt: b.Attempt}).Verdict }

func (s *shard) advance(threshold, versions, records txn.Timestamp) {
	s.apply(Advance{Lead: s.Term(), Threshold: threshold, VersionHorizon: versions, RecordHorizon: records})
}

// admit validates a transaction; passed reports whether it may be proposed.
func (s *shard) admit(b *txnBuilder) (verdict txn.Verdict, passed bool) {
	verdict, passed = s.primary.Admit(b.Transaction, b.OnePhase())
	if passed {
		b.proposal = s.primary.Operation()
	}
	return verdict, passed
}

// applyProposal applies the operation of a transaction that admit has passed. The transaction stays in flight.
func (s *shard) applyProposal(b *txnBuilder) txn.Verdict {
	s.t.Helper()
	require.NotNil(s.t, b.proposal, "it was not admitted")
	return s.apply(b.proposal).Verdict
}

// entry returns the operation of the log for a transaction that no primary has validated, in the log's format.
func (s *shard) entry(t *txn.Transaction) PrepareTxn {
	if !s.primaryValidates() {
		return PrepareTxn{Lead: s.Term(), Txn: t}
	}
	return PrepareTxn{Lead: s.Term(), Txn: withoutReads(t), Decided: true, After: s.commits}
}

// value returns the newest value, or "-" if there is none.
func (s *shard) value(oid string) string { return text(s.Read(oid)) }

// valueAt reads a snapshot.
func (s *shard) valueAt(oid string, ts txn.Timestamp) string {
	value, err := s.ReadAt(oid, ts)
	if err != nil {
		return err.Error()
	}
	return text(value)
}

func text(v Value) string {
	if !v.Present {
		return "-"
	}
	return string(v.Value)
}

// describe describes a verdict in one or two words.
func describe(v txn.Verdict) string {
	if v.Reason == txn.ReasonNone {
		return v.Status.String()
	}
	return v.Status.String() + ": " + v.Reason.String()
}

// rejectedIn describes the verdict of submit for a transaction that fails validation. Only format 1 logs it.
func rejectedIn(format uint32, reason string) string {
	if format == formatFirst {
		return "aborted: " + reason
	}
	return "refused: " + reason
}

// forEachReleasedFormat runs a test for each log format that was the newest of a release.
func forEachReleasedFormat(t *testing.T, test func(*testing.T, uint32)) {
	for _, format := range []uint32{1, 4, 7, 8, 9, FormatNewest} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) { test(t, format) })
	}
}

// txnBuilder makes a transaction.
type txnBuilder struct {
	*txn.Transaction
	shard    *shard
	proposal Operation // set by admit
}

func idOf(number int) txn.TxnID {
	return txn.TxnID{Clerk: txn.ClerkID{byte(number), byte(number >> 8)}, Sequence: uint64(number), Home: 1}
}

// txn begins attempt 1 of a transaction of this shard alone, or of the given shards.
func (s *shard) txn(number int, ts txn.Timestamp, participants ...txn.ShardID) *txnBuilder {
	if len(participants) == 0 {
		participants = []txn.ShardID{s.options.Shard}
	}
	id := idOf(number)
	id.Home = participants[0]
	return &txnBuilder{shard: s, Transaction: &txn.Transaction{
		Attempt: txn.Attempt{ID: id, Number: 1, TS: ts}, Participants: participants,
	}}
}

// nextAttempt returns the next attempt, with the same reads and writes.
func (b *txnBuilder) nextAttempt(ts txn.Timestamp) *txnBuilder {
	next := *b.Transaction
	next.Number++
	next.TS = ts
	return &txnBuilder{shard: b.shard, Transaction: &next}
}

// read adds a read of the current value.
func (b *txnBuilder) read(oid string) *txnBuilder {
	return b.readValue(oid, b.shard.Read(oid), b.shard.Applied())
}

// readValue adds a read of a value as a clerk does: with its fingerprint, if the log format has them.
func (b *txnBuilder) readValue(oid string, value Value, at txn.OpNumber) *txnBuilder {
	read := txn.ReadEntry{OID: oid, Version: value.Version, At: at, Shard: b.shard.options.Shard}
	if b.shard.Format() >= formatAtomicOps {
		read.Print, read.Printed = value.Print, true
	}
	return b.addRead(read)
}

// readByVersion adds a read of the current version without a fingerprint, as an old clerk does.
func (b *txnBuilder) readByVersion(oid string) *txnBuilder {
	return b.readAs(oid, b.shard.Read(oid).Version, b.shard.Applied())
}

// readAs adds a read of the given version, without a fingerprint.
func (b *txnBuilder) readAs(oid string, version txn.Timestamp, at txn.OpNumber) *txnBuilder {
	return b.readElsewhere(oid, version, at, b.shard.options.Shard)
}

func (b *txnBuilder) readElsewhere(oid string, version txn.Timestamp, at txn.OpNumber, where txn.ShardID) *txnBuilder {
	return b.addRead(txn.ReadEntry{OID: oid, Version: version, At: at, Shard: where})
}

func (b *txnBuilder) addRead(read txn.ReadEntry) *txnBuilder {
	b.Reads = slices.DeleteFunc(b.Reads, func(other txn.ReadEntry) bool { return other.OID == read.OID })
	b.Reads = append(b.Reads, read)
	slices.SortFunc(b.Reads, func(x, y txn.ReadEntry) int { return cmp.Compare(x.OID, y.OID) })
	return b
}

func (b *txnBuilder) put(oid, value string) *txnBuilder {
	return b.write(txn.WriteEntry{OID: oid, Kind: txn.Put, Value: []byte(value)})
}

func (b *txnBuilder) del(oid string) *txnBuilder {
	return b.write(txn.WriteEntry{OID: oid, Kind: txn.Delete})
}

func (b *txnBuilder) write(w txn.WriteEntry) *txnBuilder {
	b.Writes = slices.DeleteFunc(b.Writes, func(other txn.WriteEntry) bool { return other.OID == w.OID })
	b.Writes = append(b.Writes, w)
	slices.SortFunc(b.Writes, func(x, y txn.WriteEntry) int { return cmp.Compare(x.OID, y.OID) })
	return b
}
