package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestANewPrimaryWithoutRoomOffersItsRole(t *testing.T) {
	const now, stall = 100 * second, 3 * second
	spacious, full := Peer{Replica: 2, HasRoom: true, Follows: true}, Peer{Replica: 3, Follows: true}
	fullAnd := func(change func(*Peer)) []Peer {
		changed := spacious
		change(&changed)
		return []Peer{full, changed}
	}
	serves, waits, handsOver := Condition{}, Condition{Declines: true}, Condition{Declines: true, Successor: 2}
	for name, c := range map[string]struct {
		election Election
		peers    []Peer
		want     Condition
	}{
		"one peer has room":             {Election{}, []Peer{full, spacious}, handsOver},
		"the handover is slow":          {Election{Age: 2*stall - 1}, []Peer{spacious}, handsOver},
		"the handover does not end":     {Election{Age: 2 * stall}, []Peer{spacious}, serves},
		"no peer has room":              {Election{}, fullAnd(func(p *Peer) { p.HasRoom = false }), serves},
		"a peer has not answered":       {Election{Age: StallMin - 1}, []Peer{full}, waits},
		"a peer is down":                {Election{Age: StallMin}, []Peer{full}, serves},
		"the predecessor is down":       {Election{Predecessor: 2}, []Peer{full}, serves},
		"only the predecessor has room": {Election{Predecessor: 2}, []Peer{full, spacious}, serves},
		"a peer is in another view":     {Election{}, fullAnd(func(p *Peer) { p.Follows = false }), waits},
		"a peer recovers":               {Election{}, fullAnd(func(p *Peer) { p.Replica = recovering }), waits},
		"a peer has stalled":            {Election{}, fullAnd(func(p *Peer) { p.DiskDelay = stall }), waits},
		"a peer is cut off":             {Election{}, fullAnd(func(p *Peer) { p.Silence = stall }), waits},
		"the predecessor is faster": {
			Election{Predecessor: 3},
			[]Peer{{Replica: 3, HasRoom: true, Follows: true}, {Replica: 2, HasRoom: true, Follows: true, DiskDelay: 9}},
			handsOver,
		},
	} {
		group := answered(now, primary(c.peers...))
		group.Election = &c.election
		require.Equal(t, c.want, new(Assessor).Assess(now, Vitals{StallAfter: stall, Full: true}, group), name)
	}
}
