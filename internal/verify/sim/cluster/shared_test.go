package cluster

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

// runProfile runs a tenth of seedCount seeds with a profile, and then more until no count of the sums is 0.
func runProfile(t *testing.T, name string, counts func(*Report) []uint64) {
	params, err := Profile(name)
	require.NoError(t, err)
	sums := make([]uint64, len(counts(&Report{})))
	least := uint64(0)
	for i := uint64(0); i < seedCount/10 || least == 0; i++ {
		require.Less(t, i, 20+seedCount, "an event never occurred: %v", sums)
		report := Run(search.First()+i, params(search.First()+i), nil)
		require.Empty(t, report.Problems, describeFailure(report, name))
		least = ^uint64(0)
		for k, count := range counts(&report) {
			sums[k] += count
			least = min(least, sums[k])
		}
	}
	t.Log(sums)
}

func TestSharedRuns(t *testing.T) {
	runProfile(t, "sharedRuns", func(r *Report) []uint64 {
		return []uint64{r.shared.runs, r.shared.views, r.shared.racing}
	})
}

func TestStampedFailovers(t *testing.T) {
	runProfile(t, "stampedFailovers", func(r *Report) []uint64 {
		return []uint64{r.stamps.entries, r.stamps.unknown, r.stamps.rebuilt, r.Coverage[EventHandover]}
	})
}

func TestStampedMoves(t *testing.T) {
	runProfile(t, "stampedMoves", func(r *Report) []uint64 { return []uint64{r.stamps.entries, r.Moves.Done} })
}

func TestManySeedsShareAndStamp(t *testing.T) {
	var shared, stamped int
	for seed := range uint64(1000) {
		shared += min(1, DrawParams(seed).shared)
		stamped += min(1, DrawParams(seed).stamped)
	}
	assert.InDelta(t, 333, shared, 60)
	assert.InDelta(t, 333, stamped, 60)
}

// checkerOf returns the checker of a history with one run at each of the timestamps 10, 20 and so on. Each puts its
// value into the key "k".
func checkerOf(t *testing.T, values ...string) *checker {
	c := &cluster{world: virtual.New(virtual.Options{}), params: Params{Changes: 1}}
	t.Cleanup(c.world.Close)
	c.operator = c.world.Machine("operator", virtual.Clock{}).Start()
	chk := &checker{cluster: c, committed: map[*run]*attempt{}}
	for i, value := range values {
		r := &run{number: i + 1, call: &call{}}
		writes := check.WritesOf([]txn.WriteEntry{{OID: "k", Kind: txn.Put, Value: []byte(value)}})
		a := &attempt{run: r, committed: 1, writes: writes}
		a.TS = txn.Timestamp(10 * r.number)
		c.runs = append(c.runs, r)
		chk.attempts = append(chk.attempts, a)
		chk.committed[r] = a
	}
	return chk
}

func TestEveryReadOfASharedRunIsJudged(t *testing.T) {
	saw := func(value string) observation { return observation{oid: "k", present: value != "", value: value} }
	all := []txn.Range{{}}
	found := func(value string) scan { return scan{covers: all, seen: []observation{saw(value)}} }
	for name, test := range map[string]struct {
		races   bool
		seen    []observation
		scans   []scan
		isValid bool
	}{
		"equal gets":                {seen: []observation{saw("b"), saw("b")}, isValid: true},
		"an older get":              {seen: []observation{saw("a"), saw("b")}},
		"an older scan":             {seen: []observation{saw("b")}, scans: []scan{found("a")}},
		"a scan without the key":    {scans: []scan{{covers: all}}},
		"a write that came later":   {seen: []observation{saw("c")}},
		"both sides of a race":      {races: true, seen: []observation{saw("c"), saw("b")}, isValid: true},
		"a scan after a race":       {races: true, scans: []scan{found("c")}, isValid: true},
		"an older value in a race":  {races: true, seen: []observation{saw("a")}},
		"an older scan in a race":   {races: true, scans: []scan{found("a")}},
		"an empty scan in a race":   {races: true, scans: []scan{{covers: all}}},
		"an absent key in the race": {races: true, seen: []observation{saw("")}},
	} {
		chk := checkerOf(t, "a", "b", "c")
		r := chk.cluster.runs[2]
		r.isShared = true
		if test.races {
			r.racingWrites = []string{"k"}
		}
		r.addShared(test.seen, test.scans)
		recorded := chk.history()
		chk.checkRacingReads(recorded)
		assert.Equal(t, test.isValid, check.Strict(recorded) == nil && len(chk.cluster.problems) == 0, name)
	}
}

func TestStampsMustEqualTheCommitTimestamp(t *testing.T) {
	first := &run{number: 1}
	for name, test := range map[string]struct {
		inValue, inKey txn.Timestamp
		want           string
	}{
		"both right":    {10, 10, "[]"},
		"a wrong value": {9, 10, "did not write its timestamp"},
		"a wrong key":   {10, 9, "no transaction committed with that timestamp"},
	} {
		chk := checkerOf(t, string(first.stampedValue(test.inValue)))
		c := chk.cluster
		c.runs[0].stamps = stampPlan{entries: 1, oid: "k"}
		c.follower.Log = stampedLog
		c.follower.Received = []stamplog.Entry{{Key: stampedLog.Key(test.inKey, 0), Value: first.value()}}
		chk.checkStamps()
		assert.Contains(t, fmt.Sprint(c.problems), test.want, name)
	}
}
