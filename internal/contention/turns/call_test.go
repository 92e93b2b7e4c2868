package turns

import (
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

func (p *letterProfiles) Estimate(key string) Estimate  { return p.table.Estimate(uint64(key[0])) }
func (p *letterProfiles) Add(key string, sample Sample) { p.table.Add(uint64(key[0]), sample) }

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
		c.End(Outcome{}, start+run)
	}
	return begin()
}

func TestEndOfATurn(t *testing.T) {
	usual := []int64{10 * ms, 10 * ms}
	for name, test := range map[string]struct {
		call           *Call
		deadline, want int64
	}{
		"no estimate":       {holding(Options{}), 0, 0},
		"only a deadline":   {holding(Options{}), start + 50*ms, start + 50*ms},
		"usual run":         {holding(Options{}, usual...), start + 50*ms, start + 32*ms},
		"after one stall":   {holding(Options{}, 10*ms, 900*ms), 0, start + 32*ms},
		"early deadline":    {holding(Options{}, usual...), start + 5*ms, start + 5*ms},
		"extended deadline": {holding(Options{ExcludesFunction: true}, usual...), start + 5*ms, start + 32*ms},
		"slow remote run":   {holding(Options{FirstRun: 40 * ms}, usual...), 0, start + 80*ms},
	} {
		assert.Equal(t, test.want, test.call.ResumeFunction(Moment{start, test.deadline}), name)
		release, checkAt := test.call.CheckTurn(Moment{start + ms, test.deadline})
		assert.False(t, release, name)
		assert.Equal(t, test.want, checkAt, name)
		release, _ = test.call.CheckTurn(Moment{max(test.want, start), test.deadline})
		assert.Equal(t, test.want != 0, release, name)
	}
}

func TestFlagsOfASecondRead(t *testing.T) {
	for name, test := range map[string]struct {
		retries      int
		isIntent     bool
		shard, renew txn.ShardID
		want         Flags
	}{
		"same shard":    {shard: 1, want: Flags{Optimistic: true, LastWait: true, LimitsWait: true}},
		"another shard": {shard: 2, want: Flags{Optimistic: true, LimitsWait: true}},
		"write intent":  {isIntent: true, shard: 2, renew: 1},
		"retry":         {retries: 1, shard: 2, renew: 1, want: Flags{ReserveAll: true, Optimistic: true}},
		"late retry":    {retries: optimisticRuns, shard: 1, want: Flags{ReserveAll: true, LastWait: true}},
	} {
		c := holding(Options{})
		for range test.retries {
			c.BeginRetry(nil, start)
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
	require.Equal(t, Release, c.CheckWait(2, []byte("b"), at))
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
		want           WaitAction
	}{
		"queued with time left":    {0, 100 * ms, nil, Repeat},
		"queued at the limit":      {0, 180 * ms, nil, Repeat},
		"queued although overdue":  {180 * ms, 181 * ms, nil, Refuse},
		"removed at the limit":     {0, 180 * ms, []byte("a"), Refuse},
		"removed with little time": {0, 170 * ms, []byte("a"), Refuse},
		"removed with much time":   {0, 100 * ms, []byte("a"), Repeat},
	} {
		const deadline = start + 200*ms
		c := holding(Options{})
		c.Waited(test.sent)
		assert.Equal(t, 180*ms-test.sent, c.Request(true, Moment{start + test.sent, deadline}).WaitMax, name)
		c.Waited(test.answered - test.sent)
		assert.Equal(t, test.want, c.CheckWait(1, test.hotKey, Moment{start + test.answered, deadline}), name)
		assert.Equal(t, test.want == Refuse, c.RefusedAt() == 1, name)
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
		table.Add(hash, Sample{})
	}
	assert.Zero(t, table.Estimate(profilesMax-1).calls)
	assert.Equal(t, 1, table.Estimate(profilesMax).calls)
}
