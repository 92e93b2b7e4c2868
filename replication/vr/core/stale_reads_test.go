package core

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// clockNumber identifies the clock of the replica under test.
const clockNumber = 77

// withClock gives the replica a clock id and a drift margin of 10 percent.
func withClock(b *harness) *harness {
	b.staleness.margin, b.staleness.clock = 100, clockNumber
	return b
}

// readStale starts a stale read. It returns the messages sent and the result, which is nil while the read waits.
func (h *harness) readStale(token, atMost uint64) (sent []Outgoing, answer *StaleRead) {
	h.Helper()
	require.NoError(h, h.ReadStale(token, atMost))
	sent = h.drain()
	return sent, h.staleResult(token)
}

func (h *harness) staleResult(token uint64) *StaleRead {
	for i := range h.stale {
		if h.stale[i].Token == token {
			return &h.stale[i]
		}
	}
	return nil
}

// echo returns a COMMIT of view 1 that echoes a clock reading.
func echo(stamp uint64, commit OpNumber) Message {
	return Message{Kind: KindCommit, From: 2, View: 1, Op: commit, Commit: commit, Stamp: stamp, Clock: clockNumber}
}

// A backup sends its clock reading, and computes the age of its state from the echo.
func TestAgeIsMeasuredFromTheClockReading(t *testing.T) {
	read := func(rules ...omit.Rule) *StaleRead {
		b := withClock(leasedBackup(t, rules...))
		answer := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 1}), KindCommitOK)[0]
		require.EqualValues(t, 4999, answer.Stamp)
		require.EqualValues(t, clockNumber, answer.Clock)
		b.setTime(5899)
		b.step(echo(answer.Stamp, 0))
		asOf, known := b.AsOf()
		require.True(t, known)
		require.LessOrEqual(t, asOf, uint64(5899))
		_, stale := b.readStale(1, 1002)
		return stale
	}
	require.Equal(t, &StaleRead{Token: 1, OK: true, Age: 1000}, read(), "900 by a clock that is slower by a tenth")
	if omit.Enabled {
		require.EqualValues(t, 0, read("core.RuleStaleFromStamp").Age)
		require.EqualValues(t, 900, read("core.RuleStaleMargin").Age)
	}
}

func TestAgesAreThoseOfTheFastestClock(t *testing.T) {
	for _, test := range []struct {
		margin           ClockMargin
		elapsed, longest uint64
	}{
		{0, 12345, 12345},
		{100, 9, 10},
		{100, 10, 12},
		{100, 900, 1000},
		{500, 7, 14},
		{900, 1 << 60, 10 << 60},
		{100, 0, 0},
	} {
		require.Equal(t, test.longest, test.margin.Longest(test.elapsed), "%+v", test)
	}
	for margin := ClockMargin(0); margin <= clockMarginMax; margin += 45 {
		for _, bound := range []uint64{0, 1, 7, 999, 1000, 12_345_678, math.MaxInt64} {
			within := margin.shortest(bound)
			require.LessOrEqual(t, margin.Longest(within), bound)
			require.Greater(t, margin.Longest(within+1), bound, "no more than that is left out")
		}
	}
}

// A late or duplicate COMMIT does not change the age of the state.
func TestLateAndDuplicateEchoesAreHarmless(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.setTime(6000)
	for _, stamp := range []uint64{5100, 5300, 5200, 5300, 0} {
		b.step(echo(stamp, 0))
	}
	asOf, known := b.AsOf()
	require.True(t, known)
	require.EqualValues(t, 5300, asOf)
	b.step(echo(6001, 0))
	asOf, _ = b.AsOf()
	require.EqualValues(t, 5300, asOf, "a reading from the future is ignored")
	b.step(Message{Kind: KindStartView, From: 3, View: 2, First: 1})
	asOf, known = b.AsOf()
	require.True(t, known)
	require.EqualValues(t, 5300, asOf, "a view change does not affect the age")
}

// The clock of an earlier process is unrelated to the current one.
func TestReadingsOfAnotherClockAreIgnored(t *testing.T) {
	known := func(rules ...omit.Rule) bool {
		b := withClock(leasedBackup(t, rules...))
		other := echo(5000, 0)
		other.Clock++
		b.step(other)
		_, known := b.AsOf()
		return known
	}
	require.False(t, known())
	if omit.Enabled {
		require.True(t, known("core.RuleStaleClock"))
	}
}

// Entries that are known to be committed but have not arrived here do not count.
func TestFreshnessDependsOnAppliedEntries(t *testing.T) {
	answered := func(rules ...omit.Rule) (before, after bool) {
		b := withClock(leasedBackup(t, rules...))
		log := entries("a", 1, 1)
		b.step(suffix(KindPrepare, 2, 1, log[:1], 1))
		b.setTime(5100)
		b.step(echo(5050, 2))
		_, answer := b.readStale(1, 500)
		before = answer != nil
		b.step(suffix(KindPrepare, 2, 1, log, 2))
		return before, b.staleResult(1) != nil
	}
	before, after := answered()
	require.False(t, before)
	require.True(t, after)
	if omit.Enabled {
		before, _ = answered("core.RuleStaleApplied")
		require.True(t, before)
	}
}

// Each echo takes effect when its commit-number is applied.
func TestEchoesTakeEffectInOrder(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.setTime(6000)
	log := entries("a", 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1)
	for op := OpNumber(1); op <= 20; op++ {
		b.step(echo(5000+uint64(op), op))
	}
	require.Len(t, b.staleness.unapplied, unappliedMax)
	at := func(op OpNumber) uint64 {
		b.step(suffix(KindPrepare, 2, 1, log[:op], b.Status().Op+1))
		asOf, _ := b.AsOf()
		return asOf
	}
	require.EqualValues(t, 5003, at(3))
	require.EqualValues(t, 5015, at(15))
	require.EqualValues(t, 5015, at(19), "the newest echo has replaced those after 15")
	require.EqualValues(t, 5020, at(20))
}

// commitOKWithReading returns a backup's COMMITOK with a clock reading.
func commitOKWithReading(from ReplicaID, round, stamp uint64) Message {
	return Message{Kind: KindCommitOK, From: from, View: 1, Round: round, Stamp: stamp, Clock: 10 + uint64(from)}
}

// echoFor returns the clock reading that the primary's next heartbeat echoes to a backup.
func (h *harness) echoFor(backup ReplicaID) uint64 {
	h.Helper()
	for _, m := range ofKind(h.ticks(h.config.withDefaults().HeartbeatTicks), KindCommit) {
		if m.To == backup {
			require.True(h, m.Stamp == 0 || m.Clock == 10+uint64(backup))
			return m.Stamp
		}
	}
	h.Fatal("no COMMIT")
	return 0
}

// Without a lease, a reading is echoed once a quorum has responded to a round that started after the reading arrived.
func TestRoundConfirmsOnlyEarlierReadings(t *testing.T) {
	b := primaryOfFive(t)
	require.Zero(t, b.echoFor(1)) // round 1
	b.step(commitOKWithReading(1, 1, 900))
	require.Zero(t, b.echoFor(1), "no backup has responded since") // round 2
	b.step(commitOKWithReading(1, 2, 901))
	b.step(commitOKWithReading(3, 2, 500))
	require.EqualValues(t, 900, b.echoFor(1)) // round 3
	b.step(commitOKWithReading(4, 2, 600))
	b.step(commitOKWithReading(5, 2, 700))
	require.EqualValues(t, 900, b.echoFor(1), "only round 3 can confirm the readings of round 2, and no backup has responded to it")

	if omit.Enabled {
		early := primaryOfFive(t, "core.RuleStaleRound")
		require.Zero(t, early.echoFor(1))
		early.step(commitOKWithReading(3, 1, 500))
		early.step(commitOKWithReading(1, 1, 900))
		require.EqualValues(t, 900, early.echoFor(1))
	}
}

func TestReadingIsConfirmedBeforeItsEcho(t *testing.T) {
	b := primaryOfFive(t)
	b.heartbeat()
	b.step(commitOKWithReading(1, 1, 900))
	require.Zero(t, b.echoFor(1))

	if omit.Enabled {
		b = primaryOfFive(t, "core.RuleStaleConfirmed")
		b.heartbeat()
		b.step(commitOKWithReading(1, 1, 900))
		require.EqualValues(t, 900, b.echoFor(1))
	}
}

// primaryOfFive is the leading primary of view 1 in a group of five without leases.
func primaryOfFive(t *testing.T, rules ...omit.Rule) *harness {
	t.Helper()
	b := leased(t, 2, 5, rules...)
	b.lease.duration = 0
	b.setTime(5000)
	for _, kind := range []Kind{KindStartViewChange, KindDoViewChange, KindPrepareOK} {
		for _, from := range []ReplicaID{1, 3} {
			b.step(Message{Kind: kind, From: from, View: 1, First: 1})
		}
	}
	require.True(t, b.leads)
	return b
}

// Under a lease, a reading is echoed in the next COMMIT, or at once if the backup requests it.
func TestLeaseConfirmsReadings(t *testing.T) {
	b := withClock(leasedPrimary(t))
	asked := b.heartbeat()
	b.setTime(5100)
	b.grantLease(asked)
	require.True(t, b.HoldsLease())
	b.step(commitOKWithReading(3, 0, 900))
	require.EqualValues(t, 900, b.echoFor(3))
	ask := commitOKWithReading(3, 0, 950)
	ask.Agree = true
	sent := ofKind(b.step(ask), KindCommit)
	require.Len(t, sent, 1)
	require.EqualValues(t, 3, sent[0].To)
	require.EqualValues(t, 950, sent[0].Stamp)
	require.Len(t, b.step(ask), 1, "the answer may have been lost")
	b.setTime(9000)
	b.step(commitOKWithReading(3, 0, 960))
	require.EqualValues(t, 950, b.echoFor(3), "the lease is over")
}

// Without a lease, an echo request starts a round, and is answered when the round completes.
func TestEchoRequestStartsARound(t *testing.T) {
	b := primaryOfFive(t)
	ask := commitOKWithReading(1, 0, 900)
	ask.Agree = true
	sent := ofKind(b.step(ask), KindCommit)
	require.Len(t, sent, 4)
	require.Zero(t, sent[0].Stamp)
	round := sent[0].Round
	require.Empty(t, b.step(ask), "the round is in flight")
	b.step(commitOKWithReading(3, round, 500))
	sent = ofKind(b.step(commitOKWithReading(4, round, 500)), KindCommit)
	require.Len(t, sent, 1)
	require.EqualValues(t, 1, sent[0].To)
	require.EqualValues(t, 900, sent[0].Stamp)
	b.ticks(b.config.withDefaults().ViewChangeTicksMin - 1)
	for range 3 {
		ask.Stamp++
		b.step(ask)
	}
	b.ticks(1)
	require.False(t, b.leads, "an echo request does not count towards the quorum")
	require.Empty(t, b.step(ask), "a primary that has stepped down sends no echo")
}

// A primary that has not committed all that it inherited does not know what was acknowledged in earlier views.
func TestOnlyALeadingPrimaryConfirmsReadings(t *testing.T) {
	confirmed := func(rules ...omit.Rule) uint64 {
		b := leased(t, 2, 3, rules...)
		b.lease.duration = 0
		b.setTime(5000)
		inherited := entries("a", 1, 1)
		b.step(Message{Kind: KindStartViewChange, From: 1, View: 4})
		b.step(Message{
			Kind: KindDoViewChange, From: 1, View: 4, LastNormalView: 1, First: 1, Entries: inherited, Op: 2, Hash: inherited[1].Hash,
		})
		for range 2 {
			asked := b.heartbeat()
			b.step(Message{Kind: KindCommitOK, From: 1, View: 4, Round: asked.Round, Op: 1, Stamp: 800 + asked.Round, Clock: 11})
		}
		require.False(t, b.leads)
		return b.echoFor(1)
	}
	require.Zero(t, confirmed())
	if omit.Enabled {
		require.EqualValues(t, 801, confirmed("core.RuleStaleLeads"))
	}
}

// A late reading does not replace a newer one. Readings of different clocks are not compared.
func TestReadingQueueKeepsTheNewestPerRound(t *testing.T) {
	var q readingQueue
	for _, reading := range []clockReading{{5, 1, 1}, {4, 1, 1}, {6, 1, 1}, {7, 1, 2}, {3, 2, 2}, {8, 2, 3}, {9, 2, 4}, {10, 2, 5}} {
		q.add(reading)
	}
	require.Equal(t, readingQueue{{6, 1, 1}, {3, 2, 2}, {8, 2, 3}, {10, 2, 5}}, q)
	require.Equal(t, clockReading{8, 2, 3}, q.confirm(3))
	require.Equal(t, readingQueue{{10, 2, 5}}, q)
	require.Zero(t, q.confirm(4))
	require.Len(t, q, 1)
}

func TestEchoIsDueOnceARequestedReadingIsConfirmed(t *testing.T) {
	var e echoState
	e.record(clockReading{time: 5, clock: 1, round: 1}, false)
	e.confirm(1)
	require.False(t, e.due(), "no echo was requested")
	e.record(clockReading{time: 7, clock: 1, round: 2}, true)
	e.record(clockReading{time: 6, clock: 1, round: 2}, true) // a reordered request
	require.False(t, e.due())
	e.confirm(2)
	require.True(t, e.due())
	require.EqualValues(t, 7, e.confirmed.time)
	e.record(clockReading{time: 3, clock: 2, round: 3}, true)
	require.False(t, e.due(), "the backup has restarted with another clock")
}

func TestStalenessTrackerCompletesReadsWhenTheirBoundIsApplied(t *testing.T) {
	var s stalenessTracker
	require.True(t, s.add(1, 50, 100, false))
	require.True(t, s.add(2, 10, 100, false))
	s.record(60, 3, 0)
	s.record(95, 5, 0)
	s.record(95, 9, 0)
	require.Equal(t, []freshnessBound{{60, 3}, {95, 5}}, s.unapplied, "a duplicate is ignored")
	s.advance(2)
	require.Empty(t, s.results)
	s.advance(4)
	require.Equal(t, []StaleRead{{Token: 1, OK: true, Age: 40}}, s.results)
	require.False(t, s.startRequest(101), "the needed bound has arrived and only has to be applied")
	s.advance(5)
	require.Equal(t, StaleRead{Token: 2, OK: true, Age: 5}, s.results[1])
	s.margin = 500
	require.False(t, s.add(3, 30, 105, false))
	require.Equal(t, StaleRead{Token: 3, OK: true, Age: 20}, s.results[2], "10 on a clock that may run at half speed")
}

func TestStalenessTrackerHasOneRequestInFlight(t *testing.T) {
	var s stalenessTracker
	require.False(t, s.startRequest(10), "no read waits")
	s.add(1, 0, 10, false)
	require.True(t, s.startRequest(10))
	require.False(t, s.onEcho(&Message{Stamp: 10, Clock: 7}, 10, 0), "a reading of another clock")
	require.False(t, s.onEcho(&Message{Stamp: 11}, 10, 0), "a reading from the future")
	require.True(t, s.onEcho(&Message{Stamp: 9}, 10, 0))
	s.tick(2)
	require.False(t, s.startRequest(11), "an older echo does not end the request")
	s.tick(2)
	require.False(t, s.startRequest(10), "a reserved reading is used only once")
	require.True(t, s.startRequest(11))
	require.True(t, s.onEcho(&Message{Stamp: 11}, 11, 0))
	require.False(t, s.requesting)
	require.True(t, s.add(2, 0, 12, false))
	s.cancel(2, 12)
	require.False(t, s.startRequest(12), "the only read is cancelled")
	require.False(t, s.full(1))
}

// A backup whose state is too old sends one echo request for all waiting reads, and retries it after a timeout.
func TestBackupBatchesAndRetriesEchoRequests(t *testing.T) {
	b := withClock(leasedBackup(t))
	sent, answer := b.readStale(1, 100)
	require.Nil(t, answer)
	require.Len(t, sent, 1)
	require.Equal(t, Message{Kind: KindCommitOK, From: 1, To: 2, View: 1, Stamp: 5000, Clock: clockNumber, Agree: true, Past: DurableState{View: 1}}, sent[0].Message)
	b.setTime(5001)
	sent, answer = b.readStale(2, 0)
	require.Nil(t, answer)
	require.Empty(t, sent, "a request is in flight")
	sent = b.step(echo(5000, 0))
	require.Equal(t, &StaleRead{Token: 1, OK: true}, b.staleResult(1), "a state newer than the call has age 0")
	require.Nil(t, b.staleResult(2), "it was asked for after that")
	asks := ofKind(sent, KindCommitOK)
	require.Len(t, asks, 2, "the response to the COMMIT, and another request")
	require.EqualValues(t, 5001, asks[1].Stamp)
	require.True(t, asks[1].Agree)
	require.Empty(t, b.ticks(b.config.withDefaults().ResendTicks-1))
	b.setTime(5050)
	again := ofKind(b.ticks(1), KindCommitOK)
	require.Len(t, again, 1)
	require.EqualValues(t, 5050, again[0].Stamp)
	b.step(echo(5001, 0))
	require.NotNil(t, b.staleResult(2), "the response to the first request suffices")
	require.Empty(t, ofKind(b.ticks(b.config.withDefaults().ResendTicks), KindCommitOK))
}

func TestStaleReadIsCancelled(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.readStale(3, 10)
	b.readStale(5, 10)
	for _, none := range []uint64{0, 4, 6} {
		b.CancelReadStale(none)
	}
	require.Empty(t, b.drain())
	require.Empty(t, b.stale)
	b.CancelReadStale(3)
	b.CancelReadStale(3)
	b.drain()
	require.Equal(t, []StaleRead{{Token: 3, Age: math.MaxUint64}}, b.stale, "no echo has arrived")
	b.setTime(5090)
	b.step(echo(4900, 0))
	b.CancelReadStale(5)
	b.drain()
	require.Equal(t, StaleRead{Token: 5, Age: 212}, b.stale[1], "190 by the slowest clock")
	b.step(echo(5090, 0))
	require.Len(t, b.stale, 2)
	require.Empty(t, b.staleness.waiting)
}

func TestStaleReadsAreBounded(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.Replica.config.ReadsMax = 2
	b.readStale(1, 0)
	b.readStale(2, 0)
	require.ErrorIs(t, b.ReadStale(3, 0), ErrOverloaded)
	b.CancelReadStale(1)
	require.NoError(t, b.ReadStale(4, 0))
	require.ErrorIs(t, b.ReadStale(5, 0), ErrOverloaded)
	b.fail("a test")
	require.ErrorIs(t, b.ReadStale(6, 0), ErrStopped)
}

// A primary serves stale reads too. Under a lease its state has age 0; otherwise a read may need a round.
func TestAPrimaryAnswersStaleReads(t *testing.T) {
	b := withClock(leasedPrimary(t))
	asked := b.heartbeat()
	b.grantLease(asked)
	b.setTime(5100)
	sent, answer := b.readStale(1, 0)
	require.Empty(t, sent)
	require.Equal(t, &StaleRead{Token: 1, OK: true}, answer)

	b.setTime(9000)
	sent, answer = b.readStale(2, 1000)
	require.Nil(t, answer)
	require.Len(t, sent, 2)
	b.setTime(9100)
	b.step(commitOKWithReading(1, ofKind(sent, KindCommit)[0].Round, 5))
	require.Equal(t, &StaleRead{Token: 2, OK: true}, b.staleResult(2))
	b.setTime(9500)
	_, answer = b.readStale(3, 1000)
	require.Equal(t, &StaleRead{Token: 3, OK: true, Age: 556}, answer, "500 since the round was sent")
}

func TestAGroupOfOneAnswersStaleReads(t *testing.T) {
	b := newHarness(t, 1, Restored{})
	b.config.Members = []ReplicaID{1}
	b.restart(Restored{})
	b.setTime(100)
	b.drain()
	require.True(t, b.leads)
	_, answer := b.readStale(1, 0)
	require.Equal(t, &StaleRead{Token: 1, OK: true}, answer)
}

// Times known before a restart belong to another clock.
func TestARestartKnowsNoAge(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.step(echo(5000, 0))
	b.config.Now = 10_000
	b.crash()
	_, known := b.AsOf()
	require.False(t, known)
	_, answer := b.readStale(1, math.MaxInt64)
	require.Nil(t, answer, "an unknown age satisfies no bound")
}

// While the clock does not advance, a reading never satisfies a read that started after the reading was sent.
func TestStaleReadsWithAStoppedClock(t *testing.T) {
	b := withClock(leasedBackup(t))
	b.setTime(5100)
	common := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 1}), KindCommitOK)[0]
	sent, _ := b.readStale(1, 0)
	own := ofKind(sent, KindCommitOK)[0]
	b.readStale(2, 0)
	b.step(echo(common.Stamp, 0))
	require.Nil(t, b.staleResult(1))
	sent = echoRequests(b.step(echo(own.Stamp, 0)))
	require.NotNil(t, b.staleResult(1))
	require.Nil(t, b.staleResult(2))
	require.Empty(t, sent, "there is no unused reading for another request")
	_, answer := b.readStale(3, 0)
	require.Nil(t, answer)
	b.setTime(5101)
	asks := echoRequests(b.ticks(1))
	require.Len(t, asks, 1)
	b.step(echo(asks[0].Message.Stamp, 0))
	require.NotNil(t, b.staleResult(2))
	require.NotNil(t, b.staleResult(3))

	p := primaryOfFive(t)
	sent, _ = p.readStale(1, 0)
	first := ofKind(sent, KindCommit)[0].Round
	sent, _ = p.readStale(2, 0)
	second := ofKind(sent, KindCommit)[0].Round
	require.Greater(t, second, first)
	confirm := func(round uint64) {
		for _, from := range []ReplicaID{1, 3} {
			p.step(Message{Kind: KindCommitOK, From: from, View: 1, Round: round})
		}
	}
	confirm(first)
	require.NotNil(t, p.staleResult(1))
	require.Nil(t, p.staleResult(2))
	confirm(second)
	require.Nil(t, p.staleResult(2), "its round has no reserved reading")
	p.setTime(5001)
	confirm(p.heartbeat().Round)
	require.NotNil(t, p.staleResult(2))
}

// echoRequests filters the echo requests from sent messages.
func echoRequests(sent []Outgoing) []Outgoing {
	return slices.DeleteFunc(sent, func(out Outgoing) bool { return !out.Message.Agree })
}
