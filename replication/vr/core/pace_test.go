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
