package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
)

// All messages of a Ready are sent before its write, so a PREPAREOK comes in a second Ready. The step in between
// ignores its input.
func TestAPromiseComesAfterItsWrite(t *testing.T) {
	prepare := withTo(suffix(KindPrepare, 2, 1, entries("a", 1), 1), 1)
	b := backup1(t, nil)
	var first, second Ready
	require.True(t, b.Turn(&In{Messages: []Message{prepare}}, &first))
	require.Len(t, first.Entries, 1)
	require.True(t, first.MustSync)
	require.True(t, first.More)
	require.Empty(t, first.Messages)
	second = first
	require.True(t, b.Turn(&In{}, &second))
	require.True(t, second.Batch().Empty())
	require.False(t, second.More)
	require.Equal(t, KindPrepareOK, second.Messages[0].Message.Kind)
	require.False(t, b.Turn(&In{}, &second))

	if omit.Enabled {
		broken := backup1(t, nil, RulePrepareOKDurable)
		require.True(t, broken.Turn(&In{Messages: []Message{prepare}}, &first))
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
		Stepped: func(_ *Message, before Standing, err error) {
			require.Equal(t, StatusNormal, before.Status)
			stepped = append(stepped, err)
		},
		Calls: func() { require.Equal(t, 1, b.elapsed) },
	}
	b.Turn(&in, &out)
	require.Equal(t, StatusNormal, b.Status().Status)
	require.Len(t, stepped, 2)
	require.NoError(t, stepped[0])
	require.ErrorIs(t, stepped[1], ErrStranger)
}

// A primary waits for a disk that is too far behind.
func TestDeferredWritesAreBounded(t *testing.T) {
	for name, limit := range map[string]func(c *Config){
		"Readies": func(c *Config) { c.DeferredMax = 2 },
		"bytes":   func(c *Config) { c.DeferredBytesMax = 2 },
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
				require.True(t, b.Turn(&in, &out))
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
