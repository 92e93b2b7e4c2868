package coordinator

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/roster"
)

func TestTheFormatOfTheRosterIsFrozen(t *testing.T) {
	members := []state.Member{{Replica: 1, Address: "a:1"}}
	s := state.New()
	require.NoError(t, s.Apply(state.Bootstrap{Format: state.FormatSettings, Map: &state.Map{
		Version: 1, Technique: state.Hash, Coordinator: state.Group{Members: members}, Shards: []state.Group{{ID: 1, Members: members}},
		Slots: placement.Even([]uint32{1}),
	}}))
	a := []roster.Assignment{{Group: 1, Replica: 2, Incarnation: 3, Node: 7}}
	for _, test := range []struct {
		operation state.Operation
		bytes     string
	}{
		{state.RaiseFormat{Format: state.FormatRoster}, "08077200"},
		{state.ChangeRoster{Change: roster.Change{
			Policy: &roster.Policy{Mode: roster.On, Replicas: 3, DeadAfterMillis: 1000, Expect: 2}, Assign: a,
			Nodes: []roster.Node{{ID: 7, Address: "a:1", Zone: "z", Draining: true, Displaced: true, Removed: true, HeldUntilMillis: 9, Dead: true}},
		}}, "0807a2013912090803100318e80720021a1b0907000000000000001203613a311a017a20012801300138094001220f080110021803210700000000000000"},
		{state.ChangeRoster{Change: roster.Change{Seen: 1, Retire: a}}, "0807a2011308012a0f080110021803210700000000000000"},
		{state.ChangeRoster{Change: roster.Change{Seen: 2, Drop: a}}, "0807a201130802320f080110021803210700000000000000"},
	} {
		encoded := operationBytes(t, test.operation)
		require.Equal(t, test.bytes, hex.EncodeToString(encoded))
		decoded, err := decodeOperation(encoded)
		require.NoError(t, err)
		require.Equal(t, test.operation, decoded)
		require.NoError(t, s.Apply(decoded))

		checkpoint, err := encodeCheckpoint(s, 1)
		require.NoError(t, err)
		restored, _, err := decodeCheckpoint(checkpoint)
		require.NoError(t, err)
		require.Equal(t, s.Hash(), restored.Hash())
	}
}
