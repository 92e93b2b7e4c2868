package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Timeouts grow, up to a limit, with failed view changes and late responses. They shrink after a period without delays.
func TestTimeoutsAdapt(t *testing.T) {
	b := backup1(t, nil)
	least := b.Replica.config.ViewChangeTicksMin
	require.Equal(t, least, b.timeoutMin())
	for view := ViewNumber(2); view < 12; view++ {
		b.step(Message{Kind: KindStartViewChange, From: 3, View: view})
	}
	require.Equal(t, 8*least, b.timeoutMin(), "and no longer than that")
	heartbeat := Message{Kind: KindCommit, From: 2, View: 13}
	b.step(suffix(KindStartView, 2, 13, nil, 1))
	b.step(heartbeat)
	require.Equal(t, 8*least, b.timeoutMin(), "the backoff persists in a working view")
	calm := backoffDecayTimeouts * b.Replica.config.ViewChangeTicksMax
	for range 2 * calm {
		b.step(heartbeat)
		b.ticks(1)
	}
	require.Equal(t, 2*least, b.timeoutMin())
	for range 2 * calm / least {
		b.step(heartbeat)
		b.ticks(least - 1)
	}
	require.Equal(t, 2*least, b.timeoutMin(), "heartbeats that come this late need it")

	b = backup1(t, nil)
	asked := ofKind(b.ticks(3*b.Replica.config.ViewChangeTicksMax), KindProbe)
	first, last := asked[0].Nonce, asked[len(asked)-1].Nonce
	require.NotEqual(t, first, last)
	b.step(Message{Kind: KindProbeOK, From: 3, View: 1, Nonce: first})
	require.Equal(t, 2*least, b.timeoutMin(), "a response to an earlier probe")
}

// A response from a suspected replica, after the view has changed, shows that it was only slow.
func TestLateResponsesLengthenTimeouts(t *testing.T) {
	b := backup1(t, nil)
	least := b.Replica.config.ViewChangeTicksMin
	asked := ofKind(b.ticks(b.timeout), KindProbe)
	response := Message{Kind: KindProbeOK, From: 3, View: 1, Nonce: asked[0].Nonce, Agree: true}
	b.step(response)
	require.Equal(t, StatusViewChange, b.Status().Status)
	b.step(response)
	b.step(Message{Kind: KindProbeOK, From: 2, View: 2, Nonce: asked[0].Nonce + 1})
	require.Equal(t, least, b.timeoutMin(), "neither is the primary's response to that probe")
	for range 2 {
		b.step(Message{Kind: KindProbeOK, From: 2, View: 1, Nonce: asked[0].Nonce})
		require.Equal(t, 2*least, b.timeoutMin(), "once")
	}

	b = primary2(t)
	b.ticks(least)
	require.False(t, b.leads)
	b.step(Message{Kind: KindStartViewChange, From: 3, View: 2})
	require.Equal(t, least, b.timeoutMin())
	for range 2 {
		b.step(Message{Kind: KindCommitOK, From: 1, View: 1, Round: 1})
		require.Equal(t, 2*least, b.timeoutMin(), "once")
	}
}

// Timeouts shrink even with the longest allowed heartbeat interval: the gap between two heartbeats is no sign of delay.
func TestTimeoutBackoffDecays(t *testing.T) {
	for _, test := range []struct{ heartbeat, least int }{{1, 3}, {10, 30}, {20, 40}, {5, 30}} {
		b := backup1(t, nil)
		b.config.HeartbeatTicks, b.config.ViewChangeTicksMin, b.config.ViewChangeTicksMax = test.heartbeat, test.least, 2*test.least
		b.crash()
		b.backoff.raiseTo(timeoutDoublingsMax)
		for range timeoutDoublingsMax * backoffDecayTimeouts * 2 * test.least / test.heartbeat * 2 {
			b.ticks(test.heartbeat)
			b.step(Message{Kind: KindCommit, From: 2, View: 1})
		}
		require.Equal(t, test.least, b.timeoutMin(), "a heartbeat each %d ticks", test.heartbeat)
	}
}

// The wait doubles with each resend, and the next request starts from the observed response time.
func TestRetryTimerBacksOff(t *testing.T) {
	var p retryTimer
	var sent []int
	for tick := 1; tick <= 31; tick++ {
		if p.due(2) {
			sent = append(sent, tick)
		}
	}
	require.Equal(t, []int{2, 6, 14, 30}, sent)
	for _, c := range []struct{ age, next int }{{0, 2}, {1, 2}, {2, 4}, {3, 4}, {4, 8}, {8, 16}, {1000, 16}} {
		p = retryTimer{age: c.age, retries: 3}
		p.recordResponse(2)
		wait := 1
		for !p.due(2) {
			wait++
		}
		require.Equal(t, c.next, wait, "after an answer that took %d ticks", c.age)
	}
}

// A response counts even after the request was resent to other replicas, and only the first response counts.
func TestLateResponseIsAccepted(t *testing.T) {
	whole := entries("b", 2, 2, 2)
	b := backup1(t, entries("a", 1))
	sent := b.step(suffix(KindPrepare, 3, 2, whole, 3))
	first := newStateFor(t, sent, whole)
	for range 4 {
		again := b.ticks(b.Replica.config.ResendTicks << 1)
		for _, m := range ofKind(again, KindGetState) {
			require.Equal(t, first.Nonce, m.Nonce, "a retry keeps its nonce")
		}
	}
	outsider := first
	outsider.Nonce++
	b.step(outsider)
	require.Equal(t, ViewNumber(1), b.Status().View)
	b.step(first)
	require.Equal(t, ViewNumber(2), b.Status().View)
	require.Equal(t, whole, b.log)
	require.Empty(t, b.step(first), "it was answered")
}

// DOVIEWCHANGE and STARTVIEW are resent with backoff, so that they do not saturate a slow link.
func TestViewChangeResendsBackOff(t *testing.T) {
	const ticks = 16
	log := entries("a", 1, 1)
	b := backup1(t, log)
	b.step(Message{Kind: KindStartViewChange, From: 3, View: 2})
	resend := b.Replica.config.ResendTicks
	require.Equal(t, ViewNumber(2), b.Status().View)
	b.timeout = 1000 // the link is slower than the shortest timeout
	sent := b.ticks(ticks * resend)
	require.LessOrEqual(t, len(ofKind(sent, KindDoViewChange)), 5)
	require.GreaterOrEqual(t, len(ofKind(sent, KindDoViewChange)), 3)

	p := primary2(t)
	responses := 0
	for tick := range ticks * resend {
		if tick%resend == 0 {
			responses += len(ofKind(p.step(Message{Kind: KindStartViewChange, From: 3, View: 1}), KindStartView))
		}
		p.step(Message{Kind: KindCommitOK, From: 1, View: 1})
		p.ticks(1)
	}
	require.LessOrEqual(t, responses, 6)
	require.GreaterOrEqual(t, responses, 3)
	p.step(Message{Kind: KindCommitOK, From: 3, View: 1})
	for range ticks * resend {
		p.step(Message{Kind: KindCommitOK, From: 1, View: 1})
		p.ticks(1)
	}
	require.Len(t, ofKind(p.step(Message{Kind: KindStartViewChange, From: 3, View: 1}), KindStartView), 1, "the backoff resets after an idle period")
}

// A learner that backs off its requests still reports its progress at the usual rate, so that it counts as reachable.
func TestLearnerReportsProgressDuringBackoff(t *testing.T) {
	b := wiped3(t, Restored{})
	resend := b.Replica.config.ResendTicks
	requests, responses, nonce := 0, 0, uint64(0)
	for range 20 {
		sent := b.ticks(resend)
		require.NotEmpty(t, ofKind(sent, KindGetCommitted))
		requests += len(entryRequests(sent))
		for _, m := range entryRequests(sent) {
			require.True(t, nonce == 0 || nonce == m.Nonce, "a retry keeps its nonce")
			nonce = m.Nonce
		}
		responses += len(ofKind(sent, KindGetCommitted))
	}
	require.LessOrEqual(t, requests, 5)
	require.GreaterOrEqual(t, responses, 2*20)
}

// Each recovery attempt has a longer timeout. Otherwise, on a slow link, every response would belong to an earlier
// attempt.
func TestARecoveryOverASlowLink(t *testing.T) {
	b, asked := recovering1(t, nil, 0)
	late := 5 * recoveryTimeoutResends * b.Replica.config.ResendTicks / 2 // the response time, in ticks
	due := map[int]uint64{late: asked.Nonce}
	for tick := 1; b.Status().Status == StatusRecovering; tick++ {
		require.Less(t, tick, 20*late, "every answer is too late")
		for _, m := range ofKind(b.ticks(1), KindRecovery) {
			due[tick+late] = m.Nonce
		}
		if nonce, arrives := due[tick]; arrives {
			b.step(recoveryResponse(3, 1, nonce, nil))
			b.step(recoveryResponse(2, 1, nonce, nil))
		}
	}
}

// The first source of a transfer may fail, and the end of its log with it. The shorter log of another member of the
// view suffices.
func TestShorterLogOfTheViewCompletesATransfer(t *testing.T) {
	whole := entries("b", 2, 2, 2, 2)
	b := backup1(t, entries("a", 1))
	first := newStateFor(t, b.step(suffix(KindPrepare, 3, 2, whole, 4)), whole)
	first.Entries = first.Entries[:2]
	sent := b.step(first)
	for tick := 0; len(ofKind(sent, KindGetState)) == 0 || ofKind(sent, KindGetState)[0].To != 2; tick++ {
		require.Less(t, tick, 1000, "replica 2 is never asked")
		sent = b.ticks(1)
	}
	b.step(newStateFor(t, sent, whole[:3]))
	require.Equal(t, ViewNumber(2), b.Status().View)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Equal(t, whole[:3], b.log)
}
