package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// leased is a replica of a group with leases of 1000, which the primary shortens to 900.
func leased(t *testing.T, self ReplicaID, members int, rules ...omit.Rule) *harness {
	t.Helper()
	b := newHarness(t, self, Restored{}, rules...)
	b.config.LeaseDuration, b.config.LeaseMargin, b.config.LeaseLongest = 1000, 100, 1000
	for id := 4; id <= members; id++ {
		b.config.Members = append(b.config.Members, ReplicaID(id))
	}
	b.restart(Restored{})
	return b
}

// leasedPrimary leads view 1 at time 5000.
func leasedPrimary(t *testing.T, rules ...omit.Rule) *harness {
	t.Helper()
	b := leased(t, 2, 3, rules...)
	b.setTime(4000)
	b.setTime(5000)
	b.step(Message{Kind: KindStartViewChange, From: 1, View: 1})
	b.step(Message{Kind: KindDoViewChange, From: 1, View: 1, First: 1})
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1})
	require.True(t, b.leads)
	return b
}

// leasedBackup is replica 1, normal in view 1, whose primary is replica 2, at time 5000.
func leasedBackup(t *testing.T, rules ...omit.Rule) *harness {
	t.Helper()
	b := leased(t, 1, 3, rules...)
	b.setTime(4000)
	b.setTime(5000)
	b.step(Message{Kind: KindStartView, From: 2, View: 1, First: 1})
	require.Equal(t, StatusNormal, b.Status().Status)
	return b
}

// heartbeat ticks until the primary sends its next COMMIT, and returns it.
func (h *harness) heartbeat() Message {
	h.Helper()
	sent := ofKind(h.ticks(h.config.withDefaults().HeartbeatTicks), KindCommit)
	require.NotEmpty(h, sent)
	return sent[0]
}

// grantLease responds to a COMMIT as replica 1.
func (h *harness) grantLease(asked Message) {
	h.Helper()
	h.step(Message{Kind: KindCommitOK, From: 1, View: asked.View, Round: asked.Round, Op: asked.Op, Lease: asked.Lease})
}

// read starts a read in view 1 and reports whether a lease served it at once.
func (h *harness) read() bool {
	h.Helper()
	before := len(h.reads)
	_ = h.ReadBarrier(1, 7)
	h.drain()
	if len(h.reads) == before {
		return false
	}
	return h.reads[before].OK && h.reads[before].Lease
}

func TestLeaseIsCountedFromSending(t *testing.T) {
	reads := func(rules ...omit.Rule) (last, over bool) {
		b := leasedPrimary(t, rules...)
		asked := b.heartbeat()
		require.EqualValues(t, 1000, asked.Lease)
		require.False(t, b.read(), "no backup has granted the lease")
		b.setTime(5300)
		b.grantLease(asked)
		b.setTime(5899)
		last = b.read()
		b.setTime(5900)
		return last, b.read()
	}
	last, over := reads()
	require.True(t, last)
	require.False(t, over)
	if omit.Enabled {
		for _, rule := range []omit.Rule{"core.RuleLeaseFromSending", "core.RuleLeaseMargin"} {
			_, over = reads(rule)
			require.True(t, over)
		}
	}
}

// A lease is renewed without a gap while heartbeats are answered, even if some answers are lost.
func TestLeaseIsRenewed(t *testing.T) {
	b := leasedPrimary(t)
	b.grantLease(b.heartbeat())
	for now := uint64(5200); now < 20_000; now += 200 {
		b.setTime(now)
		require.True(t, b.read(), "at %d", now)
		if asked := b.heartbeat(); now/200%3 == 0 {
			b.grantLease(asked)
		}
	}
	b.setTime(25_000)
	require.False(t, b.read())
	require.False(t, b.HoldsLease())
	asked := b.heartbeat()
	b.setTime(25_200)
	b.grantLease(asked)
	require.True(t, b.HoldsLease())
	b.setTime(25_899)
	require.True(t, b.read(), "a round that was open for longer than a lease does not count")
}

func TestShorterGrantGivesNoLease(t *testing.T) {
	b := leasedPrimary(t)
	asked := b.heartbeat()
	asked.Lease = 999
	b.grantLease(asked)
	require.False(t, b.read(), "a shorter grant does not count")

	backup := leasedBackup(t)
	for lease, granted := range map[uint64]uint64{0: 0, 500: 500, 1000: 1000, 1001: 0} {
		response := ofKind(backup.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 1, Lease: lease}), KindCommitOK)[0]
		require.Equal(t, granted, response.Lease)
	}
	off := leasedPrimary(t)
	off.config.LeaseDuration, off.lease.duration = 0, 0
	asked = off.heartbeat()
	require.Zero(t, asked.Lease)
	off.grantLease(asked)
	require.False(t, off.read())
}

// No later view can begin without one of the f backups that granted a lease.
func TestLeaseNeedsAQuorum(t *testing.T) {
	reads := func(rules ...omit.Rule) (one, two bool) {
		b := leased(t, 2, 5, rules...)
		b.setTime(5000)
		for _, kind := range []Kind{KindStartViewChange, KindDoViewChange, KindPrepareOK} {
			for _, from := range []ReplicaID{1, 3} {
				b.step(Message{Kind: kind, From: from, View: 1, First: 1})
			}
		}
		require.True(t, b.leads)
		asked := b.heartbeat()
		b.grantLease(asked)
		one = b.read()
		b.step(Message{Kind: KindCommitOK, From: 3, View: 1, Round: asked.Round, Lease: asked.Lease})
		return one, b.read()
	}
	one, two := reads()
	require.False(t, one)
	require.True(t, two)
	if omit.Enabled {
		one, _ = reads("core.RuleLeaseQuorum")
		require.True(t, one)
	}
}

// A primary that has not committed everything inherited has no lease, even if backups would grant one.
func TestLeaseOnlyWhenLeading(t *testing.T) {
	reads := func(rules ...omit.Rule) bool {
		b := leased(t, 2, 3, rules...)
		b.setTime(5000)
		inherited := entries("a", 1, 1)
		b.step(Message{Kind: KindStartViewChange, From: 1, View: 4})
		b.step(Message{
			Kind: KindDoViewChange, From: 1, View: 4, LastNormalView: 1, First: 1, Entries: inherited, Op: 2, Hash: inherited[1].Hash,
		})
		asked := b.heartbeat()
		require.EqualValues(t, 4, asked.View)
		asked.Op = 1
		b.grantLease(asked)
		require.False(t, b.leads)
		_ = b.ReadBarrier(4, 1)
		b.drain()
		return len(b.reads) > 0
	}
	require.False(t, reads())
	if omit.Enabled {
		require.True(t, reads("core.RuleLeaseLeads"))
	}
}

// A primary's lease ends whenever it stops leading.
func TestLeaseIsDropped(t *testing.T) {
	ends := map[string]func(b *harness){
		"a later view": func(b *harness) { b.step(Message{Kind: KindStartViewChange, From: 1, View: 2}) },
		"a later primary": func(b *harness) {
			b.step(Message{Kind: KindCommit, From: 3, View: 2})
		},
		"silence": func(b *harness) { b.ticks(b.config.withDefaults().ViewChangeTicksMin) },
		"a handover": func(b *harness) {
			require.NoError(b, b.HandOver(1))
			b.grantLease(ofKind(b.drain(), KindCommit)[0])
			require.EqualValues(b, 3, b.Status().View)
		},
		"a broken invariant": func(b *harness) { b.fail("a test") },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			b := leasedPrimary(t)
			b.grantLease(b.heartbeat())
			require.True(t, b.read())
			end(b)
			require.False(t, b.HoldsLease())
			require.False(t, b.read())
			require.Error(t, b.ReadBarrier(1, 8))
		})
	}
	if omit.Enabled {
		b := leasedPrimary(t, "core.RuleLeaseDropped")
		b.grantLease(b.heartbeat())
		ends["a later view"](b)
		require.True(t, b.read())
	}
}

// A process that was paused uses the clock reading from after the pause.
func TestClockIsReadAfterTheRequest(t *testing.T) {
	reads := func(rules ...omit.Rule) bool {
		b := leasedPrimary(t, rules...)
		b.setTime(5100)
		b.grantLease(b.heartbeat())
		require.True(t, b.read())
		b.setTime(60_000)
		return b.read()
	}
	require.False(t, reads())
	if omit.Enabled {
		require.True(t, reads("core.RuleLeaseClock"))
	}

	b := leasedPrimary(t)
	b.grantLease(b.heartbeat())
	b.setTime(60_000)
	b.setTime(5000)
	require.False(t, b.read(), "a clock never goes back")
}

// viewChangeTriggers returns the messages that move a replica into a change to view 3.
func viewChangeTriggers() []Message {
	return []Message{
		{Kind: KindStartViewChange, View: 3},
		{Kind: KindDoViewChange, View: 3, First: 1},
		{Kind: KindRecovery, View: 3, First: 1},
	}
}

func TestGrantDelaysViewChanges(t *testing.T) {
	granted := func(rules ...omit.Rule) *harness {
		b := leasedBackup(t, rules...)
		response := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 1, Lease: 1000}), KindCommitOK)
		require.EqualValues(t, 1000, response[0].Lease)
		return b
	}
	for _, leave := range viewChangeTriggers() {
		t.Run(leave.Kind.String(), func(t *testing.T) {
			leave.From = 3
			b := granted()
			require.Empty(t, b.step(leave))
			require.EqualValues(t, 3, b.Status().Awaited)
			b.setTime(5500)
			response := ofKind(b.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 2, Lease: 1000}), KindCommitOK)
			require.Zero(t, response[0].Lease, "no lease is granted while a view change waits")
			b.setTime(5999)
			b.ticks(1)
			require.EqualValues(t, 1, b.Status().View)
			b.setTime(6000)
			require.NotEmpty(t, ofKind(b.ticks(1), KindStartViewChange), "it joins the view change as soon as the grant expires")
			require.EqualValues(t, 3, b.Status().View)
			require.Zero(t, b.Status().Awaited)

			b = granted()
			leave.From = 2
			b.step(leave)
			require.EqualValues(t, 3, b.Status().View, "the primary itself has left, and its lease with it")

			if omit.Enabled {
				b = granted("core.RuleLeaseGrant")
				leave.From = 3
				b.step(leave)
				require.EqualValues(t, 3, b.Status().View)
			}
		})
	}
}

// A replica whose timeout has expired, in ticks, still honors its grant, by the clock.
func TestGrantDelaysProbes(t *testing.T) {
	b := leasedBackup(t)
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 1, Lease: 1000})
	sent := b.ticks(2 * b.config.withDefaults().ViewChangeTicksMax)
	require.Empty(t, ofKind(sent, KindProbe))
	response := ofKind(b.step(Message{Kind: KindProbe, From: 3, View: 1, Nonce: 5}), KindProbeOK)
	require.False(t, response[0].Agree)
	b.setTime(6000)
	response = ofKind(b.step(Message{Kind: KindProbe, From: 3, View: 1, Nonce: 6}), KindProbeOK)
	require.True(t, response[0].Agree)
	require.NotEmpty(t, ofKind(b.ticks(1), KindProbe))
}

// A view that has started proves that the lease has expired, so it is joined at once.
func TestGrantDoesNotDelayAStartedView(t *testing.T) {
	b := leasedBackup(t)
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Round: 1, Lease: 1000})
	b.step(Message{Kind: KindStartView, From: 3, View: 2, First: 1})
	require.EqualValues(t, 2, b.Status().View)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.False(t, b.grant.binds(b.view, b.now))
}

// Grants are not durable, so after a start every replica that may have granted one behaves as if it had.
func TestNoViewChangeForALeaseAfterAStart(t *testing.T) {
	started := func(state HardState, rules ...omit.Rule) (*harness, []Outgoing) {
		b := leased(t, 1, 3, rules...)
		b.config.Now = 7000
		b.restart(Restored{HardState: state})
		return b, b.drain()
	}
	backup := HardState{View: 1, LastNormalView: 1}
	for _, leave := range viewChangeTriggers() {
		leave.From = 3
		b, _ := started(backup)
		b.step(leave)
		b.setTime(7999)
		b.ticks(1)
		require.EqualValues(t, 1, b.Status().View)
		b.setTime(8000)
		b.ticks(1)
		require.EqualValues(t, 3, b.Status().View)

		b, _ = started(backup)
		leave.From = 2
		b.step(leave)
		require.EqualValues(t, 3, b.Status().View, "the old primary has left, perhaps by a restart")

		if omit.Enabled {
			b, _ = started(backup, "core.RuleLeaseAfterStart")
			leave.From = 3
			b.step(leave)
			require.EqualValues(t, 3, b.Status().View)
		}
	}
	_, sent := started(HardState{View: 3, LastNormalView: 3})
	require.Len(t, ofKind(sent, KindStartViewChange), 2, "a primary has granted no lease, so it does not wait")
	_, sent = started(HardState{View: 2, LastNormalView: 1})
	require.Len(t, ofKind(sent, KindStartViewChange), 2, "a replica in a view change has no valid grant")
}

func TestLeaseConfigIsValidated(t *testing.T) {
	for name, change := range map[string]func(c *Config){
		"longer than is granted": func(c *Config) { c.LeaseDuration = 1001 },
		"all margin":             func(c *Config) { c.LeaseMargin = 1000 },
		"no end":                 func(c *Config) { c.LeaseLongest = 1 << 62 },
	} {
		b := leased(t, 1, 3)
		change(&b.config)
		require.ErrorIs(t, b.config.Validate(), ErrConfig, name)
	}
}

// A primary drops its lease before it proposes a RECONFIGURATION, because the next epoch does not wait for
// the lease. It takes no new lease in this epoch, so reads take a round.
func TestAReconfigurationEndsTheLease(t *testing.T) {
	b := leasedPrimary(t)
	b.grantLease(b.heartbeat())
	require.True(t, b.read())
	_, err := b.Reconfigure(membersOf(1, 2), false)
	require.NoError(t, err)
	require.False(t, b.HoldsLease())
	b.drain()
	asked := b.heartbeat()
	asked.Op = 0 // replica 1 has not acknowledged the RECONFIGURATION
	b.grantLease(asked)
	require.True(t, b.leads)
	require.False(t, b.read())
}

// A lease granted in one epoch does not keep a replica from views of the next epoch, which may have the
// same numbers.
func TestGrantsEndWithTheirEpoch(t *testing.T) {
	log, m := epochLog(membersOf(1, 3, 4), []ReplicaID{1, 2, 3}, 2)
	b := leasedBackup(t)
	b.step(suffix(KindPrepare, 2, 1, log, 1))
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 3, Commit: 2, Lease: 1000})
	require.Empty(t, b.step(Message{Kind: KindStartViewChange, From: 3, View: 7}))
	require.Equal(t, ViewNumber(7), b.Status().Awaited)
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 3, Commit: 3})
	require.Equal(t, m.Epoch, b.Status().Epoch)
	require.Zero(t, b.Status().Awaited)
	b.setTime(9000)
	b.ticks(1)
	require.Equal(t, m.View, b.Status().View)
	require.NotEmpty(t, ofKind(b.step(Message{Kind: KindStartViewChange, Epoch: 1, From: 4, View: 3}), KindStartViewChange))
}

func TestLeaseGrantBindsOneViewUntilItExpires(t *testing.T) {
	g := leaseGrant{longest: 200}
	require.False(t, g.binds(1, 0))
	require.Zero(t, g.extend(1, 0, 201), "too long")
	require.EqualValues(t, 100, g.extend(1, 0, 100))
	require.EqualValues(t, 40, g.extend(1, 10, 40))
	require.True(t, g.binds(1, 99), "a shorter grant does not shorten the promise")
	require.False(t, g.binds(1, 100))
	require.False(t, g.binds(2, 99))
	require.False(t, g.delays(&Message{Kind: KindStartViewChange, From: 2, View: 3}, 1, 2, 99), "the primary has left its view")
	require.False(t, g.delays(&Message{Kind: KindStartView, From: 3, View: 3}, 1, 2, 99), "the view has started")
	require.True(t, g.delays(&Message{Kind: KindStartViewChange, From: 3, View: 3}, 1, 2, 99))
	require.Zero(t, g.extend(1, 0, 200), "a view change is waiting")
	require.False(t, g.binds(1, 100))
	require.Equal(t, ViewNumber(3), g.awaitedAfter(2))
	require.Zero(t, g.awaitedAfter(3))
}

func TestPrimaryLeaseStartsAtTheNewestGrantedRequest(t *testing.T) {
	l := primaryLease{duration: 1000, margin: 100}
	grant := func(round uint64) { l.renew(4, tracker{{leaseRound: round}, {}}, 1) }
	for round := uint64(1); round <= leaseRequestsMax+4; round++ {
		l.request(round, 10*round)
	}
	require.Len(t, l.requests, leaseRequestsMax)
	for range 2 { // the second grant is a duplicate
		grant(2)
		require.True(t, l.valid(4, 919))
		require.False(t, l.valid(4, 920))
		require.False(t, l.valid(5, 919))
	}
	grant(leaseRequestsMax + 4)
	require.EqualValues(t, 10*leaseRequestsMax+900, l.until, "a grant for an unrecorded round covers the earlier rounds")

	l.request(30, 300)
	l.request(31, 1300)
	grant(30)
	require.EqualValues(t, 10*leaseRequestsMax+900, l.until, "that lease would have expired")

	l.drop()
	grant(31)
	require.False(t, l.valid(4, 0), "a grant that arrives after the lease was dropped")
}
