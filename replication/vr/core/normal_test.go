package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// PREPAREOKs of f different backups commit an operation, and everything before it (VRR 4.1, step 5).
func TestCommitWithQuorum(t *testing.T) {
	b := primary2(t)
	first, err := b.Propose(1, [][]byte{[]byte("a"), []byte("b")})
	require.NoError(t, err)
	require.Equal(t, OpNumber(1), first)
	sent := ofKind(b.drain(), KindPrepare)
	require.Len(t, sent, 1, "one PREPARE for both, to the backup that is in the view")
	require.Len(t, sent[0].Entries, 2)
	require.Empty(t, b.committed, "no commit without a quorum")

	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	require.Len(t, b.committed, 1)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.Len(t, b.committed, 2, "an acknowledgement is cumulative")
}

func TestUnacknowledgedPayloadsAreBounded(t *testing.T) {
	b := primary2(t)
	b.Replica.config.InFlightBytesMax = 100
	for _, step := range []struct{ bytes, prepares int }{{99, 1}, {1000, 1}, {1, 0}} {
		_, err := b.Propose(1, [][]byte{make([]byte, step.bytes)})
		require.NoError(t, err)
		require.Len(t, ofKind(b.drain(), KindPrepare), step.prepares, "%d bytes", step.bytes)
	}
	require.Empty(t, ofKind(b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1}), KindPrepare))
	require.Len(t, ofKind(b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2}), KindPrepare), 1)
}

// The primary's own log counts only when it is durable.
func TestOwnLogCountsWhenDurable(t *testing.T) {
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	ready := b.Ready()
	require.True(t, ready.MustSync)
	for _, outgoing := range ready.Messages {
		require.True(t, outgoing.BeforePersist, "a PREPARE need not wait for the primary's own disk")
	}
	b.Advance()
	require.Empty(t, b.committed)
}

// Only the leading primary of the named view accepts requests (VRR 4).
func TestProposalsToOthersAreRefused(t *testing.T) {
	b := backup1(t, nil)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.ErrorIs(t, err, ErrNotPrimary)
	require.ErrorIs(t, b.ReadBarrier(1, 7), ErrNotPrimary)

	p := primary2(t)
	_, err = p.Propose(2, [][]byte{[]byte("a")})
	require.ErrorIs(t, err, ErrNotPrimary, "of another view")
}

func TestProposalsAreBounded(t *testing.T) {
	b := primary2(t)
	b.Replica.config.ProposalsBytesMax = 4
	_, err := b.Propose(1, [][]byte{[]byte("abcdef")})
	require.NoError(t, err, "a single larger proposal is accepted")
	_, err = b.Propose(1, [][]byte{[]byte("g")})
	require.ErrorIs(t, err, ErrOverloaded)
}

// A backup acknowledges nothing above a gap in its log: it fills the gap first (VRR 4.1, step 4).
func TestNoAcknowledgementAcrossAGap(t *testing.T) {
	log := entries("a", 1, 1, 1)
	b := backup1(t, log[:1])
	sent := b.step(suffix(KindPrepare, 2, 1, log, 3))
	require.Empty(t, ofKind(sent, KindPrepareOK))
	require.Equal(t, OpNumber(2), ofKind(sent, KindGetState)[0].First)

	if omit.Enabled {
		broken := backup1(t, log[:1], "core.RuleNoGap")
		require.Equal(t, OpNumber(3), ofKind(broken.step(suffix(KindPrepare, 2, 1, log, 3)), KindPrepareOK)[0].Op)
	}
}

// A commit-number above the end of the log commits only the entries that are there.
func TestCommitNumberAboveTheLog(t *testing.T) {
	log := entries("a", 1, 1)
	b := backup1(t, log[:1])
	b.step(Message{Kind: KindCommit, From: 2, View: 1, Op: 2, Commit: 2})
	require.Len(t, b.committed, 1)
	b.step(suffix(KindPrepare, 2, 1, log, 2))
	require.Len(t, b.committed, 2)
}

// PREPAREOK is sent only after the acknowledged entries are durable.
func TestPrepareOKWaitsForTheDisk(t *testing.T) {
	for _, broken := range mutantModes() {
		b := backup1(t, nil, omitIf(broken, "core.RulePrepareOKDurable")...)
		require.NoError(t, b.Step(withTo(suffix(KindPrepare, 2, 1, entries("a", 1), 1), 1)))
		ready := b.Ready()
		require.True(t, ready.MustSync)
		require.Equal(t, broken, ready.Messages[0].BeforePersist)
	}
}

func withTo(m Message, to ReplicaID) Message {
	m.To = to
	return m
}

// An acknowledgement from an earlier view of the same primary says nothing about the current log.
func TestPrepareOKCountsInItsOwnView(t *testing.T) {
	for _, broken := range mutantModes() {
		b := primary2(t, omitIf(broken, "core.RulePrepareOKView")...)
		// Views 2 and 3 pass; view 4 is replica 2's again.
		b.step(Message{Kind: KindStartViewChange, From: 1, View: 4})
		b.step(Message{Kind: KindDoViewChange, From: 1, View: 4, LastNormalView: 1, First: 1})
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 4})
		_, err := b.Propose(4, [][]byte{[]byte("x")})
		require.NoError(t, err)
		b.drain()
		b.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: 1})
		require.Equal(t, broken, len(b.committed) == 1)
	}
}

// The primary checks whether unacknowledged entries have arrived, and resends only the lost ones.
func TestOnlyLostPreparesAreResent(t *testing.T) {
	for _, has := range []OpNumber{0, 1} {
		b := primary2(t)
		_, err := b.Propose(1, [][]byte{[]byte("a")})
		require.NoError(t, err)
		require.Len(t, ofKind(b.drain(), KindPrepare), 1)
		var request Message
		for range b.Replica.config.ResendTicks {
			b.Tick()
			ready := b.Ready()
			require.Empty(t, ofKind(ready.Messages, KindPrepare), "the PREPARE may be in flight")
			for _, out := range ready.Messages {
				if out.InOrder {
					request = out.Message
				}
			}
			b.Advance()
		}
		require.Equal(t, KindCommit, request.Kind)
		sent := b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Op: has, Round: request.Round - 1})
		require.Empty(t, ofKind(sent, KindPrepare), "an answer to an earlier COMMIT, which may have overtaken the PREPARE")
		sent = b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Op: has, Round: request.Round})
		require.Len(t, ofKind(sent, KindPrepare), int(1-has))
	}
}

// Loss checks back off exponentially until the backup acknowledges something.
func TestLossChecksBackOff(t *testing.T) {
	b := primary2(t)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	resend := b.Replica.config.ResendTicks
	count := func(ticks int) (times int) {
		for range ticks {
			b.step(Message{Kind: KindCommitOK, From: 1, View: 1}) // its link is saturated
			b.Tick()
			ready := b.Ready()
			for _, out := range ready.Messages {
				if out.InOrder {
					times++
				}
			}
			require.Empty(t, ofKind(ready.Messages, KindPrepare))
			b.Advance()
		}
		return times
	}
	require.Equal(t, 3, count((1+2+4)*resend))
	require.Equal(t, 4, count(4*8*resend), "but no less often than that")
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
	_, err = b.Propose(1, [][]byte{[]byte("b")})
	require.NoError(t, err)
	b.drain()
	require.Equal(t, 1, count(resend+1))
}

// At least 32 PREPAREs may be in flight.
func TestManyPreparesInFlight(t *testing.T) {
	b := primary2(t)
	count := 0
	for range 40 {
		_, err := b.Propose(1, [][]byte{[]byte("a")})
		require.NoError(t, err)
		count += len(ofKind(b.drain(), KindPrepare))
	}
	require.Equal(t, 40, count)
	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 40})
	require.Len(t, b.committed, 40)
}

// A primary that cannot hear a quorum stops leading and stops its heartbeats, so that the others elect a
// new one.
func TestCheckQuorum(t *testing.T) {
	b := primary2(t)
	require.NoError(t, b.ReadBarrier(1, 9))
	b.ticks(b.Replica.config.ViewChangeTicksMin + 1)
	require.False(t, b.leads)
	require.Equal(t, []Read{{Token: 9}}, b.reads)
	require.Empty(t, ofKind(b.ticks(2*b.Replica.config.HeartbeatTicks), KindCommit))

	if omit.Enabled {
		broken := primary2(t, "core.RuleCheckQuorum")
		broken.ticks(broken.Replica.config.ViewChangeTicksMin + 1)
		require.True(t, broken.leads)
	}
}

// A read completes only with a round that started after it.
func TestReadWaitsForItsRound(t *testing.T) {
	b := primary2(t)
	require.NoError(t, b.ReadBarrier(1, 1))
	round := ofKind(b.drain(), KindCommit)[0].Round
	require.NoError(t, b.ReadBarrier(1, 2))
	later := ofKind(b.drain(), KindCommit)[0].Round
	require.Greater(t, later, round)
	require.Empty(t, b.reads)
	b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Round: round})
	require.Equal(t, []Read{{Token: 1, OK: true}}, b.reads)
	b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Round: later})
	require.Len(t, b.reads, 2)

	if omit.Enabled {
		broken := primary2(t, "core.RuleReadRound")
		require.NoError(t, broken.ReadBarrier(1, 1))
		broken.drain()
		require.Len(t, broken.reads, 1)
	}
}

// A group of one commits what is durable.
func TestGroupOfOne(t *testing.T) {
	b := newHarness(t, 1, Restored{})
	b.config.Members = []ReplicaID{1}
	b.restart(Restored{})
	b.drain()
	require.True(t, b.leads)
	_, err := b.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	b.drain()
	require.Len(t, b.committed, 1)
}
