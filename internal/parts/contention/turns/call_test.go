package turns

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

const (
	ms    = millisecond
	start = 3_600_000 * ms
)

// letterProfiles has the profiles of keys of one letter.
type letterProfiles struct{ table ProfileTable }

func letterOf(key string) uint64 { return uint64((key + " ")[0]) }

func (p *letterProfiles) Estimate(key string) Estimate  { return p.table.Estimate(letterOf(key)) }
func (p *letterProfiles) Add(key string, sample Sample) { p.table.Add(letterOf(key), sample) }

// holding returns a call that has reserved the key a at shard 1.
func holding() *Call {
	c := &Call{}
	c.Begin(Options{Profiles: &letterProfiles{}, Began: start})
	c.BeginRound([]string{"a"}, []txn.ShardID{1}, false, Moment{Now: start})
	c.Reserved(1, true, start)
	return c
}

// trying returns the retry of a function of three round trips, which has two tries, at its read of the shards 1 and 2.
func trying() *Call {
	c := holding()
	c.SetRoundTrip(ms)
	c.ResumeFunction(Moment{Now: start})
	c.BeginCommit(nil, Moment{Now: start + 3*ms})
	c.BeginRetry(false, start)
	c.BeginRound([]string{"a", "b"}, []txn.ShardID{1, 2}, false, Moment{Now: start})
	return c
}

func TestStepsOfATry(t *testing.T) {
	type exchange struct {
		blocked Blockage
		after   int64
		want    Step
	}
	busy := exchange{Blockage{Shard: 2, HotKey: []byte("b")}, 0, Step{Release: true, Read: KeysAtShard, Shard: 2}}
	queued := Blockage{Shard: 2, Queued: true}
	turn := exchange{want: Step{Read: KeysElsewhere, Shard: 2}}
	inOrder := Step{Read: AllKeys}
	for name, script := range map[string][]exchange{
		"free keys":             {{}},
		"one wait":              {busy, {queued, 0, Step{Read: KeysAtShard, Shard: 2}}, turn, {}},
		"no tries left":         {busy, turn, busy, {want: inOrder}, {queued, 0, inOrder}, {}},
		"old priority":          {busy, {queued, reservationMax, inOrder}},
		"a quarter of the time": {busy, {after: reservationMax / 2, want: inOrder}},
		"shard of 1.0.0":        {{queued, 0, inOrder}, {}},
		"deadline":              {busy, {busy.blocked, 2 * reservationMax, Step{Refuse: true}}},
	} {
		c := trying()
		for i, next := range script {
			at := Moment{Now: start + next.after, Deadline: start + 2*reservationMax}
			step := c.AfterRead(next.blocked, 0, ms, at)
			require.Equal(t, next.want, step, "%s: step %d", name, i)
			if step.Release {
				c.Release(at)
			}
			if step.Read != NoKeys {
				c.RepeatRound(slices.DeleteFunc([]txn.ShardID{1, 2}, func(s txn.ShardID) bool { return !step.Reads(s) }))
				flags := c.Request(true, at)
				assert.Equal(t, PlaceByAge, flags.Place, name)
				assert.Equal(t, step.Read != AllKeys, flags.LastWait, name)
				assert.Equal(t, step.Read == KeysElsewhere, flags.WaitMax == 0, name)
			}
		}
	}
}

// A call knows no round trip of its own before its first request.
func TestOnlySlowFirstRunsTry(t *testing.T) {
	for function, tries := range map[int64]bool{ms / 100: false, 5 * ms: true} {
		options := Options{Profiles: &letterProfiles{}, Began: start}
		at := Moment{Now: start}
		for call := range 3 {
			c := &Call{}
			c.Begin(options)
			c.BeginRound([]string{"a", "b"}, []txn.ShardID{1, 2}, false, at)
			assert.Equal(t, tries && call > 0, c.Request(true, at).LimitsWait)
			c.Reserved(1, true, start)
			c.AfterRead(Blockage{}, 0, ms, at)
			c.ResumeFunction(at)
			c.BeginCommit(nil, Moment{Now: start + function})
			c.End(Succeeded, start+function)
		}
	}
}

func TestTryWithdrawsItsPromiseEverywhere(t *testing.T) {
	c := trying()
	c.Reserved(2, true, start)
	round := c.BeginRound([]string{"c"}, []txn.ShardID{3}, false, Moment{Now: start})
	assert.Equal(t, Round{Renew: []txn.ShardID{1, 2}}, round)
}

func TestFlagsOfASecondRead(t *testing.T) {
	first := []txn.ShardID{1}
	for name, test := range map[string]struct {
		retries   int
		isIntent  bool
		shard     txn.ShardID
		renew     []txn.ShardID
		isAwaited bool
		want      Flags
	}{
		"same shard":    {shard: 1, isAwaited: true, want: Flags{Optimistic: true, LastWait: true, LimitsWait: true}},
		"another shard": {shard: 2, isAwaited: true, want: Flags{Optimistic: true, LimitsWait: true}},
		"write intent":  {isIntent: true, shard: 2, renew: first},
		"retry":         {retries: 1, shard: 2, renew: first, want: Flags{ReserveAll: true, Optimistic: true}},
		"late retry": {
			retries: optimisticRuns, shard: 1, isAwaited: true,
			want: Flags{ReserveAll: true, LastWait: true, KeepsTurn: true},
		},
	} {
		c := holding()
		for range test.retries {
			c.BeginRetry(false, start)
		}
		at := Moment{Now: start}
		round := c.BeginRound([]string{"b"}, []txn.ShardID{test.shard}, test.isIntent, at)
		assert.Equal(t, Round{Renew: test.renew, IsAwaited: test.isAwaited}, round, name)
		test.want.Priority = start
		assert.Equal(t, test.want, c.Request(true, at), name)
	}
}

// The call has 200 ms, of which it keeps 20.
func TestEndOfAWait(t *testing.T) {
	for name, test := range map[string]struct {
		sent, answered int64
		hotKey         []byte
		again          bool
	}{
		"queued with time left":   {0, 100 * ms, nil, true},
		"queued at the limit":     {0, 180 * ms, nil, false},
		"queued although overdue": {180 * ms, 181 * ms, nil, false},
		"removed at the limit":    {0, 180 * ms, []byte("a"), false},
	} {
		const deadline = start + 200*ms
		c := holding()
		c.Waited(test.sent)
		assert.Equal(t, 180*ms-test.sent, c.Request(true, Moment{start + test.sent, deadline}).WaitMax, name)
		blocked := Blockage{Shard: 1, Queued: test.hotKey == nil, HotKey: test.hotKey}
		want := Step{Refuse: true, Waited: test.answered}
		refusedAt := txn.ShardID(1)
		if test.again {
			want = Step{Read: AllKeys}
			refusedAt = 0
		}
		at := Moment{start + test.answered, deadline}
		assert.Equal(t, want, c.AfterWait(blocked, test.answered-test.sent, at), name)
		assert.Equal(t, refusedAt, c.End(OutOfTime, at.Now), name)
	}
}

func TestOnlyOldReservationsAreRenewed(t *testing.T) {
	const later = start + 150*ms
	c := holding()
	c.Reserved(2, true, later)
	assert.Equal(t, []txn.ShardID{1}, c.RenewExpiring(later))
	assert.Empty(t, c.RenewExpiring(later))
	c.Committed([]txn.ShardID{1})
	assert.Equal(t, []txn.ShardID{2}, c.RenewAll(later))
}

func TestProfileTableForgetsOldKeys(t *testing.T) {
	var table ProfileTable
	for hash := range uint64(2*profilesMax + 1) {
		table.Add(hash, Sample{work: work{run: ms}})
	}
	assert.Zero(t, table.Estimate(profilesMax-1).calls)
	assert.Equal(t, 1, table.Estimate(profilesMax).calls)
}
