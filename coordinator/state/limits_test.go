package state

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
)

// The numbers are those of README.md and docs/internals/FORMATS.md, as literals.
func TestLimitsOfAMap(t *testing.T) {
	validate := func(shards, members, addressBytes int) error {
		var group Group
		for i := range members {
			group.Members = append(group.Members, Member{Replica: uint32(i + 1), Address: strings.Repeat("a", addressBytes)})
		}
		m := Map{Version: 1, Technique: Hash, Coordinator: group}
		for i := range shards {
			m.Shards = append(m.Shards, Group{ID: uint32(i + 1), Members: group.Members})
		}
		for slot := range placement.SlotCount {
			m.Slots[slot] = uint32(slot%shards + 1)
		}
		return m.Validate()
	}
	require.NoError(t, validate(1, 1, 1))
	require.NoError(t, validate(1024, 63, 255))
	require.ErrorContains(t, validate(1025, 63, 255), "1025 shards")
	require.ErrorContains(t, validate(1024, 64, 255), "64 members")
	require.ErrorContains(t, validate(1024, 0, 255), "0 members")
	require.ErrorContains(t, validate(1024, 63, 256), "256 bytes")
}
