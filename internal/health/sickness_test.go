package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCondition(t *testing.T) {
	var (
		stalled   = Vitals{Disk: Disk{Pending: 1200}}
		hung      = Vitals{Disk: Disk{Pending: 6000}}
		slow      = Vitals{Disk: Disk{WriteLatency: 500}}
		slowReads = Vitals{Disk: Disk{ReadLatency: 500}}
		cutOff    = Vitals{Unanswered: 1200}
		well      = []Peer{{Replica: 2, DiskDelay: 9, Contact: 9000}, {Replica: 3, DiskDelay: 1, Contact: 9000}}
		asSlow    = []Peer{{Replica: 2, DiskDelay: 400}, {Replica: 3, DiskDelay: 400}}
		silent    = []Peer{{Replica: 2, Silence: 1100, Contact: 9000}, {Replica: 3}}
		witness   = Peer{Replica: 4, Witness: true, Contact: 9000}
	)
	primary := func(peers ...Peer) Group { return Group{Members: 3, Primary: true, Peers: peers} }
	stuck := func(peers ...Peer) Group { return Group{Members: 3, Primary: true, HandoverFailed: true, Peers: peers} }
	for name, c := range map[string]struct {
		own   Vitals
		group Group
		want  Condition
	}{
		"stalled primary":                        {stalled, primary(well...), Condition{Cause: DiskStalled, Withdrawn: true}},
		"stalled backup":                         {stalled, Group{Members: 3, Peers: well}, Condition{Cause: DiskStalled, Withdrawn: true}},
		"stalled with a witness":                 {stalled, primary(well[0], witness), Condition{Cause: DiskStalled, Withdrawn: true}},
		"stalled and needed":                     {stalled, primary(well[0]), Condition{}},
		"stalled like the others":                {stalled, primary(asSlow...), Condition{}},
		"stalled, two of five":                   {stalled, Group{Members: 5, Primary: true, Peers: well}, Condition{}},
		"hung and alone":                         {hung, Group{Members: 1, Primary: true}, Condition{Cause: DiskStalled, Hung: true}},
		"slow primary":                           {slow, primary(well...), Condition{Cause: DiskSlow, Withdrawn: true}},
		"slow, cannot hand over":                 {slowReads, stuck(well...), Condition{Cause: DiskSlow, Withdrawn: true}},
		"slow backup":                            {slow, Group{Members: 3, Peers: well}, Condition{Cause: DiskSlow}},
		"slow, with a long write":                {Vitals{Disk: Disk{WriteLatency: 500, Pending: 1500}}, Group{Members: 3, Peers: well}, Condition{Cause: DiskSlow}},
		"slow like the others":                   {slow, primary(asSlow...), Condition{}},
		"slow reads":                             {slowReads, primary(well...), Condition{Cause: DiskSlow, Successor: 3}},
		"slow reads, as earlier on another node": {slowReads, primary(well[0], Peer{Replica: 3, ReadDelay: 400}), Condition{}},
		"slow, beside one that is cut off": {
			slow, primary(well[0], Peer{Replica: 3, Silence: 4000}), Condition{},
		},
		"cut off":                 {cutOff, primary(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off and needed":      {cutOff, stuck(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off, but a witness":  {cutOff, primary(witness), Condition{}},
		"the coordinator is down": {cutOff, primary(silent...), Condition{}},
		"a new coordinator":       {cutOff, primary(Peer{Replica: 2, Contact: 300}), Condition{}},
		"the coordinator itself":  {cutOff, Group{IsCoordinator: true, Members: 3, Peers: well}, Condition{}},
	} {
		t.Run(name, func(t *testing.T) {
			c.own.StallAfter = StallMin
			require.True(t, c.own.Suspicious())
			got := Assess(c.own, c.group)
			require.Equal(t, c.want.Cause != "", IsSickness(got.Problem), got.Problem)
			got.Problem = ""
			require.Equal(t, c.want, got)
		})
	}
}
