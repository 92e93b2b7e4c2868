package core

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMembershipEncodingRoundTrips(t *testing.T) {
	_, m := epochLog([]Member{{ID: 1, Address: "host:1"}, {ID: 4}}, []ReplicaID{1, 2, 3}, 2)
	m.Members[0].Incarnation, m.Members[1].Incarnation, m.Members[1].Witness = 7, incarnationMax, true
	data := m.Encode()
	back, err := data.Decode()
	require.NoError(t, err)
	require.Equal(t, m, back)
	require.Equal(t, "epoch 1 from 3 on: [1(incarnation 7) 4(incarnation 4611686018427387904, witness)]", data.String())
	for cut := range len(data) {
		_, err := data[:cut].Decode()
		require.Error(t, err)
	}
	_, err = (data + "x").Decode()
	require.Error(t, err)
	for name, spoil := range map[string]func(m *Membership){
		"the largest id is below a member's": func(m *Membership) { m.LargestID = 3 },
		"no active member":                   func(m *Membership) { m.Members[0].Witness = true },
		"the incarnation is too large":       func(m *Membership) { m.Members[0].Incarnation = incarnationMax + 1 },
		"the members do not ascend":          func(m *Membership) { m.Members[0].ID = 4 },
		"an epoch that has no beginning":     func(m *Membership) { m.Op = 0 },
	} {
		corrupted := m
		corrupted.Members = append([]Member{}, m.Members...)
		spoil(&corrupted)
		_, err := corrupted.Encode().Decode()
		require.ErrorIs(t, err, errMembership, name)
	}
	for name, at := range map[string]int{"version 1": membershipHead, "version 3": membershipHead, "an unknown flag": membershipHead + 14 + 12} {
		corrupted := []byte(data)
		corrupted[at] = map[string]byte{"version 1": 1, "version 3": 3, "an unknown flag": 2}[name]
		_, err := EncodedMembership(corrupted).Decode()
		require.ErrorIs(t, err, errMembership, name)
	}
}

// The largest membership fits in what storage and wire give it.
func TestMembershipsAreBounded(t *testing.T) {
	m := Membership{Epoch: 1, Op: 1, View: 1, LargestID: math.MaxUint32}
	for i := range ReplicaID(MembersMax) {
		m.Members = append(m.Members, Member{ID: math.MaxUint32 - MembersMax + i + 1, Incarnation: incarnationMax, Address: strings.Repeat("a", addressBytesMax)})
		m.Previous = append(m.Previous, i+1)
	}
	back, err := m.Encode().Decode()
	require.NoError(t, err)
	require.Equal(t, m, back)
	require.Less(t, len(m.Encode()), 1<<16)
}

// FuzzMembership: decoding and encoding is a round trip.
func FuzzMembership(f *testing.F) {
	_, m := epochLog(membersOf(1, 2), []ReplicaID{1, 2, 3}, 1)
	f.Add(string(m.Encode()))
	m.Members[0].Incarnation, m.Members[1].Witness = 3, true
	f.Add(string(m.Encode()))
	f.Fuzz(func(t *testing.T, data string) {
		if m, err := EncodedMembership(data).Decode(); err == nil {
			require.Equal(t, EncodedMembership(data), m.Encode())
		}
	})
}
