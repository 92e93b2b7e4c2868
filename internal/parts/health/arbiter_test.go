package health

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

func hashed(replica uint32, at, hash uint64) Standing {
	return Standing{Replica: replica, Release: "1.6.0", HashAt: at, Hash: hash}
}

func TestOnlyAMajorityStopsAReplica(t *testing.T) {
	older := Standing{Replica: 3, Release: "1.5.0", HashAt: 100, Hash: 8}
	conflict := Standing{Cause: LogConflict}
	for name, row := range map[string]struct {
		members int
		peers   []Standing
		stops   bool
		rule    omit.Rule // its mutant decides otherwise
	}{
		"a majority":          {3, []Standing{hashed(2, 100, 8), hashed(3, 100, 8)}, true, "health.RuleOtherHashStops"},
		"one faulty peer":     {3, []Standing{hashed(2, 100, 7), hashed(3, 100, 8)}, false, "health.RuleHashMajority"},
		"three hashes":        {3, []Standing{hashed(2, 100, 8), hashed(3, 100, 9)}, false, "health.RuleHashMajority"},
		"two of five":         {5, []Standing{hashed(2, 100, 8), hashed(3, 100, 8)}, false, "health.RuleHashMajority"},
		"one of two":          {2, []Standing{hashed(2, 100, 8)}, false, "health.RuleHashMajority"},
		"a later operation":   {3, []Standing{hashed(2, 200, 8), hashed(3, 200, 8)}, false, "health.RuleSameOperation"},
		"another release":     {3, []Standing{hashed(2, 100, 8), older}, false, "health.RuleSameRelease"},
		"a stopped majority":  {3, []Standing{conflict, conflict}, true, "health.RuleMajorityContinues"},
		"one stopped replica": {3, []Standing{conflict, {Cause: Outvoted}}, false, ""},
	} {
		stops := func(rules omit.Set) bool {
			members := []uint32{1, 2, 3, 4, 5}[:row.members]
			arbiter := omit.In(rules, Arbiter{})
			return arbiter.Judge(hashed(1, 100, 7), 0, row.peers, members).Stop != ""
		}
		require.Equal(t, row.stops, stops(""), name)
		if omit.Enabled && row.rule != "" {
			require.NotEqual(t, row.stops, stops(omit.Of(row.rule)), name)
		}
	}
}

func TestAMajorityResumesOnceItsOpponentIsOutvoted(t *testing.T) {
	resumes := func(own Cause, earlier int, peers ...Standing) bool {
		return new(Arbiter).Judge(Standing{Cause: own}, earlier, peers, []uint32{1, 2, 3}).Resume
	}
	conflict, outvoted := Standing{Cause: LogConflict}, Standing{Cause: Outvoted}
	require.True(t, resumes(LogConflict, 0, conflict, outvoted))
	require.True(t, resumes(LogConflict, 0, Standing{}, outvoted), "the other one has resumed first")
	require.False(t, resumes(LogConflict, 0, conflict, Standing{}), "the opponent still runs")
	require.False(t, resumes(LogConflict, 0, Standing{Serving: true}, outvoted), "the group continues without it")
	require.False(t, resumes(LogConflict, resumesMax, conflict, outvoted))
	require.False(t, resumes(Outvoted, 0, conflict, outvoted))
}

func TestADisputeLastsUntilItIsSettled(t *testing.T) {
	members := []uint32{1, 2}
	for name, settle := range map[string]struct {
		peers   []Standing
		members []uint32
	}{
		"equal hashes":          {[]Standing{hashed(2, 200, 5)}, members},
		"the peer stops":        {[]Standing{{Replica: 2, Cause: Outvoted}}, members},
		"the peer is no member": {nil, []uint32{1, 3}},
	} {
		var a Arbiter
		require.True(t, a.Judge(hashed(1, 100, 7), 0, []Standing{hashed(2, 100, 8)}, members).Disputed)
		require.True(t, a.Judge(hashed(1, 200, 5), 0, []Standing{hashed(2, 100, 8)}, members).Disputed)
		require.True(t, a.Judge(hashed(1, 200, 5), 0, nil, members).Disputed, "the peer does not respond")
		require.False(t, a.Judge(hashed(1, 200, 5), 0, settle.peers, settle.members).Disputed, name)
	}
}
