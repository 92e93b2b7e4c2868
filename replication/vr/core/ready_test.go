package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

// All messages of a Ready are sent before its write, so a PREPAREOK comes in a second Ready. The step in between
// ignores its input.
func TestAPromiseComesAfterItsWrite(t *testing.T) {
	prepare := withTo(suffix(KindPrepare, 2, 1, entries("a", 1), 1), 1)
	b := backup1(t, nil)
	var first, second Ready
	require.True(t, b.Process(&In{Messages: []Message{prepare}}, &first))
	require.Len(t, first.Entries, 1)
	require.True(t, first.MustSync)
	require.True(t, first.More)
	require.Empty(t, first.Messages)
	second = first
	require.True(t, b.Process(&In{}, &second))
	require.True(t, second.Batch().Empty())
	require.False(t, second.More)
	require.Equal(t, KindPrepareOK, second.Messages[0].Message.Kind)
	require.False(t, b.Process(&In{}, &second))

	if omit.Enabled {
		broken := backup1(t, nil, "core.RulePrepareOKDurable")
		require.True(t, broken.Process(&In{Messages: []Message{prepare}}, &first))
		require.Equal(t, KindPrepareOK, first.Messages[0].Message.Kind, "without the rule it leaves at once")
	}
}

// The tick follows the messages, so a queued heartbeat prevents a timeout. Calls see the effects of both.
func TestProcessHandlesMessagesThenTickThenCalls(t *testing.T) {
	b := backup1(t, nil)
	b.elapsed = b.timeout - 1
	var out Ready
	var stepped []error
	in := In{
		Messages: []Message{{Kind: KindCommit, From: 2, To: 1, View: 1}, {Kind: KindCommit, From: 7, To: 1, View: 1}}, Ticked: true,
		Stepped: func(_ *Message, before ProtocolState, err error) {
			require.Equal(t, StatusNormal, before.Status)
			stepped = append(stepped, err)
		},
		Calls: func() { require.Equal(t, 1, b.elapsed) },
	}
	b.Process(&in, &out)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Len(t, stepped, 2)
	require.NoError(t, stepped[0])
	require.ErrorIs(t, stepped[1], ErrUnknownPeer)
}

// A primary waits for a disk that is too far behind.
func TestDeferredWritesAreBounded(t *testing.T) {
	for name, limit := range map[string]func(c *Config){
		"Readies": func(c *Config) { c.DeferredMax = 2 },
		"bytes":   func(c *Config) { c.deferredBytesMax = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			b := primary2(t)
			limit(&b.Replica.config)
			var out Ready
			propose := func(written uint64) bool {
				in := In{Written: written, Calls: func() {
					_, err := b.Propose(1, [][]byte{[]byte("a")})
					require.NoError(t, err)
				}}
				require.True(t, b.Process(&in, &out))
				return out.Deferrable
			}
			require.True(t, propose(0))
			require.True(t, propose(0))
			require.Equal(t, 1, b.DeferredBytes(), "the second one is not carried out yet")
			require.False(t, propose(0))
			require.Equal(t, 2, b.DeferredBytes())
			require.True(t, propose(2), "the third one was waited for")
		})
	}
	never := primary2(t)
	never.Replica.config.DeferredMax = -1
	_, err := never.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	require.False(t, never.Ready().Deferrable)
}

// deferred proposes an operation as the primary and defers its Ready: nothing is durable yet.
func deferred(b *harness, payload string) (number uint64, sent []Outgoing) {
	b.Helper()
	_, err := b.Propose(1, [][]byte{[]byte(payload)})
	require.NoError(b, err)
	ready := b.Ready()
	require.True(b, ready.Deferrable)
	require.True(b, ready.MustSync)
	sent = append(sent, ready.Messages...)
	return b.Defer(), sent
}

// A primary continues while its disk writes. Any f+1 durable copies commit an operation, with or without the primary's.
func TestCommitWithoutThePrimarysDisk(t *testing.T) {
	b := primary2(t)
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 1})
	first, sent := deferred(b, "a")
	require.Len(t, ofKind(sent, KindPrepare), 2)
	second, sent := deferred(b, "b")
	require.Greater(t, second, first)
	require.Len(t, ofKind(sent, KindPrepare), 2, "the next PREPARE is sent before the first is durable here")

	b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 2})
	require.Empty(t, b.committed, "one backup is no quorum")
	b.Durable(first)
	b.drain()
	require.Len(t, b.committed, 1, "this log counts up to where it is durable")
	b.step(Message{Kind: KindPrepareOK, From: 3, View: 1, Op: 2})
	require.Len(t, b.committed, 2, "two backups are a quorum")
	b.Durable(second)
	b.Durable(first) // a repeated report
	require.Empty(t, b.drain())
}

// The primary's own log counts only as far as it is durable.
func TestDeferredEntriesDoNotCount(t *testing.T) {
	for _, broken := range mutantModes() {
		rules := omitIf(broken, "core.RuleOwnLogDurable")
		b := primary2(t, rules...)
		deferred(b, "a")
		b.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: 1})
		require.Equal(t, len(rules), len(b.committed), "without the rule it is committed by one disk")
	}
}

// Any other write or promise waits for all deferred Readies.
func TestPromisesWaitForDeferredWrites(t *testing.T) {
	log := entries("a", 1)
	for name, then := range map[string]func(b *harness){
		"a new view": func(b *harness) {
			require.NoError(b, b.Step(Message{Kind: KindStartViewChange, From: 1, To: 2, View: 2}))
		},
		"a response": func(b *harness) {
			require.NoError(b, b.Step(Message{Kind: KindGetState, From: 1, To: 2, View: 1, First: 1, Nonce: 7}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := primary2(t)
			number, _ := deferred(b, "a1")
			require.Equal(t, log[0].Hash, b.Replica.log.at(1).Hash)
			then(b)
			ready := b.Ready()
			require.NotEmpty(t, ready.Messages)
			require.True(t, ready.MustSync, "also where there is nothing to write")
			require.False(t, ready.Deferrable)
			b.Advance()
			require.Empty(t, b.deferred, "all of it is durable")
			b.Durable(number)
		})
	}
}

// Entries deferred in one view do not count in a later view until they are durable.
func TestDeferredEntriesDoNotCountInALaterView(t *testing.T) {
	b := primary2(t)
	number, _ := deferred(b, "a1")
	// Replica 2 is primary of view 4 too. All messages arrive before the next Ready.
	log := entries("a", 1)
	for _, m := range []Message{
		{Kind: KindStartViewChange, From: 1, View: 4},
		{Kind: KindDoViewChange, From: 1, View: 4, LastNormalView: 1, Op: 1, Hash: log[0].Hash, First: 1, Entries: log},
	} {
		m.To = 2
		require.NoError(t, b.Step(m))
	}
	require.NotNil(t, b.primary, "it is primary of view 4")
	require.Zero(t, b.primary.durable)
	require.NoError(t, b.Step(Message{Kind: KindPrepareOK, From: 1, To: 2, View: 4, Op: 1}))
	require.Zero(t, b.commit)
	b.Durable(number)
	require.Equal(t, OpNumber(1), b.commit)
}

// Only a primary's appends may be deferred.
func TestOnlyAPrimarysAppendsAreDeferrable(t *testing.T) {
	log := entries("a", 1)
	backup := backup1(t, nil)
	m := suffix(KindPrepare, 2, 1, log, 1)
	m.To = 1
	require.NoError(t, backup.Step(m))
	require.False(t, backup.Ready().Deferrable, "a backup acknowledges what it has")

	b := newHarness(t, 2, Restored{})
	require.NoError(t, b.Step(Message{Kind: KindStartViewChange, From: 1, To: 2, View: 1}))
	require.False(t, b.Ready().Deferrable, "a view is promised")

	// The receiver of a NEWSTATE assumes that its entries are durable at the sender.
	answers := primary2(t)
	require.NoError(t, answers.Step(Message{Kind: KindGetState, From: 1, To: 2, View: 1, First: 1, Nonce: 7}))
	_, err := answers.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	ready := answers.Ready()
	require.NotEmpty(t, ready.Entries)
	require.NotEmpty(t, ofKind(ready.Messages, KindNewState))
	require.False(t, ready.Deferrable)

	// The removed entries were durable, and counted.
	removes := primary2(t)
	for range 2 {
		_, err = removes.Propose(1, [][]byte{[]byte("a")})
		require.NoError(t, err)
		removes.drain()
		removes.step(Message{Kind: KindPrepareOK, From: 1, View: 1, Op: removes.Status().Op})
		meta, ok := removes.MetaAt(removes.Status().Commit)
		require.True(t, ok)
		removes.CheckpointCreated(meta)
	}
	_, err = removes.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	ready = removes.Ready()
	require.NotEmpty(t, ready.Entries)
	require.NotZero(t, ready.TruncateBelow)
	require.False(t, ready.Deferrable)

	memory := primary2(t)
	memory.Replica.config.Durability = DurabilityMemory
	_, err = memory.Propose(1, [][]byte{[]byte("a")})
	require.NoError(t, err)
	require.False(t, memory.Ready().Deferrable, "nothing waits for a disk")
}

// An idle replica persists its commit-number once. After a crash, that is the only evidence that its newest operations
// were committed.
func TestIdleReplicaPersistsItsCommitNumber(t *testing.T) {
	for _, c := range []struct {
		ticks int
		want  OpNumber
	}{{0, 0}, {3, 2}} {
		b := backup1(t, entries("a", 1, 1))
		b.config.NoteTicks = c.ticks
		b.restart(Restored{HardState: HardState{View: 1, LastNormalView: 1}, Entries: entries("a", 1, 1)})
		b.step(Message{Kind: KindCommit, From: 2, View: 1, Commit: 2})
		noted, writes := OpNumber(0), 0
		for range 10 {
			b.Tick()
			if !b.HasReady() {
				continue
			}
			if ready := b.Ready(); ready.HardState != nil {
				require.True(t, ready.MustSync)
				noted, writes = ready.HardState.Commit, writes+1
			}
			b.Advance()
		}
		require.Equal(t, c.want, noted)
		require.Equal(t, min(c.ticks, 1), writes)
		b.PersistCommit()
		require.Equal(t, c.ticks == 0, b.HasReady(), "the commit-number is persisted before shutdown")
	}
}

// A replica whose commit-number is beyond the primary's log requests entries that do not exist. It is sent the end of
// that log and stops. Otherwise it would wait until the others had overwritten the lost operations.
func TestLogShorterThanTheCommitNumberIsDetected(t *testing.T) {
	log := entries("a", 1, 1, 1)
	returns := newHarness(t, 1, Restored{HardState: HardState{View: 1, LastNormalView: 1, Commit: 3}, Entries: log})
	asked := ofKind(returns.step(Message{Kind: KindCommit, From: 3, View: 2, Commit: 2}), KindGetState)
	require.Equal(t, OpNumber(4), asked[0].First)

	primary := newHarness(t, 3, Restored{HardState: HardState{View: 2, LastNormalView: 1}, Entries: log[:2]})
	vote := suffix(KindDoViewChange, 2, 2, log[:2], 1)
	vote.LastNormalView = 1
	require.NotEmpty(t, ofKind(primary.step(vote), KindStartView))
	primary.ticks(10) // wait out the STARTVIEW backoff
	responses := ofKind(primary.step(asked[0]), KindStartView)
	require.Len(t, responses, 1)
	require.NoError(t, returns.Step(responses[0]))
	var lost *ReplacedError
	require.ErrorAs(t, returns.Failure(), &lost)
	require.Equal(t, ReplacedError{First: 3, Last: 3, View: 2}, *lost)
}
