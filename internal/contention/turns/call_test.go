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

// holding returns a call that has reserved the key a at shard 1, after calls that wrote it in runs of these lengths.
func holding(options Options, earlierRuns ...int64) *Call {
	options.Profiles = &letterProfiles{}
	options.Began = start
	begin := func() *Call {
		c := &Call{}
		c.Begin(options)
		c.BeginRound([]string{"a"}, []txn.ShardID{1}, false, Moment{Now: start})
		c.Reserved(1, true, start)
		return c
	}
	for _, run := range earlierRuns {
		c := begin()
		c.BeginCommit([]txn.WriteEntry{{OID: "a"}}, start+run)
		c.End(Succeeded, start+run)
	}
	return begin()
}

func TestEndOfATurn(t *testing.T) {
	usual := []int64{10 * ms, 10 * ms}
	for name, test := range map[string]struct {
		call *Call
		want int64
	}{
		"no estimate":     {holding(Options{}), 0},
		"usual run":       {holding(Options{}, usual...), start + 32*ms},
		"after one stall": {holding(Options{}, 10*ms, 900*ms), start + 32*ms},
		"slow remote run": {holding(Options{IsRemote: true, FirstRun: 40 * ms}, usual...), start + 80*ms},
	} {
		assert.Equal(t, test.want, test.call.ResumeFunction(Moment{Now: start}), name)
		assert.False(t, test.call.IsTurnOver(start+ms), name)
		assert.Equal(t, test.want != 0, test.call.IsTurnOver(max(test.want, start)), name)
	}
}

// trying returns the retry of a function of three round trips, which has two tries, at its read of the shards 1 and 2.
func trying() *Call {
	c := holding(Options{})
	c.SetRoundTrip(ms)
	c.ResumeFunction(Moment{Now: start})
	c.BeginCommit(nil, start+3*ms)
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
			step := c.AfterRead(next.blocked, ms, at)
			require.Equal(t, next.want, step, "%s: step %d", name, i)
			if step.Release {
				c.Released()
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
			c.AfterRead(Blockage{}, ms, at)
			c.ResumeFunction(at)
			c.BeginCommit(nil, start+function)
			c.End(Succeeded, start+function)
		}
	}
}

func TestTryWithdrawsItsPromiseEverywhere(t *testing.T) {
	c := trying()
	c.Reserved(2, true, start)
	assert.Equal(t, []txn.ShardID{1, 2}, c.BeginRound([]string{"c"}, []txn.ShardID{3}, false, Moment{Now: start}))
}

func TestFlagsOfASecondRead(t *testing.T) {
	first := []txn.ShardID{1}
	for name, test := range map[string]struct {
		retries  int
		isIntent bool
		shard    txn.ShardID
		renew    []txn.ShardID
		want     Flags
	}{
		"same shard":    {shard: 1, want: Flags{Optimistic: true, LastWait: true, LimitsWait: true}},
		"another shard": {shard: 2, want: Flags{Optimistic: true, LimitsWait: true}},
		"write intent":  {isIntent: true, shard: 2, renew: first},
		"retry":         {retries: 1, shard: 2, renew: first, want: Flags{ReserveAll: true, Optimistic: true}},
		"late retry": {
			retries: optimisticRuns, shard: 1, want: Flags{ReserveAll: true, LastWait: true, KeepsTurn: true},
		},
	} {
		c := holding(Options{})
		for range test.retries {
			c.BeginRetry(false, start)
		}
		at := Moment{Now: start}
		assert.Equal(t, test.renew, c.BeginRound([]string{"b"}, []txn.ShardID{test.shard}, test.isIntent, at), name)
		assert.Equal(t, test.want, c.Request(true, at), name)
	}
}

func TestFirstRunGivesUpItsKeysAtABusyOne(t *testing.T) {
	c := holding(Options{})
	at := Moment{Now: start}
	c.BeginRound([]string{"b"}, []txn.ShardID{2}, false, at)
	require.Equal(t, Step{Release: true}, c.AfterRead(Blockage{Shard: 2, HotKey: []byte("b")}, 0, at))
	c.Released()
	assert.Empty(t, c.Held())
	assert.Equal(t, PlaceNone, c.Request(true, at).Place)
	assert.Equal(t, "b", c.ExpectedConflict(2, at))
	assert.Empty(t, c.ExpectedConflict(1, at))
}

// The call has 200 ms, of which it keeps 20.
func TestEndOfAWait(t *testing.T) {
	for name, test := range map[string]struct {
		sent, answered int64
		hotKey         []byte
		again          bool
	}{
		"queued with time left":    {0, 100 * ms, nil, true},
		"queued at the limit":      {0, 180 * ms, nil, false},
		"queued although overdue":  {180 * ms, 181 * ms, nil, false},
		"removed at the limit":     {0, 180 * ms, []byte("a"), false},
		"removed with little time": {0, 170 * ms, []byte("a"), false},
		"removed with much time":   {0, 100 * ms, []byte("a"), true},
	} {
		const deadline = start + 200*ms
		c := holding(Options{})
		c.Waited(test.sent)
		assert.Equal(t, 180*ms-test.sent, c.Request(true, Moment{start + test.sent, deadline}).WaitMax, name)
		c.Waited(test.answered - test.sent)
		blocked := Blockage{Shard: 1, Queued: test.hotKey == nil, HotKey: test.hotKey}
		assert.Equal(t, test.again, c.WaitsAgain(blocked, Moment{start + test.answered, deadline}), name)
		assert.Equal(t, !test.again, c.RefusedAt() == 1, name)
	}
}

func TestOnlyOldReservationsAreRenewed(t *testing.T) {
	const later = start + 150*ms
	c := holding(Options{})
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
