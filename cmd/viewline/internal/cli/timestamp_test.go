package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestParseAtAcceptsTheTimesOfImport(t *testing.T) {
	for _, text := range []string{
		"2027-01-31T12:00:00Z", "2027-01-31T13:00:00+0100", "2027-01-31 13:00 +01", " 2027-01-31 12:00:00 utc\r",
	} {
		at, err := ParseMoment("at", text)
		require.NoError(t, err, text)
		require.True(t, at.IsTime)
		require.Equal(t, "2027-01-31T12:00:00.000Z", FormatTimestamp(at.Timestamp))
	}
}

func TestClockJudgesATime(t *testing.T) {
	local := time.Unix(1_800_000_000, 0)
	timestampOf := func(at time.Time) txn.Timestamp { return txn.TimestampAt(uint64(at.UnixMilli())) }
	for name, c := range map[string]struct {
		ahead, roundTrip, lag time.Duration
		doubt                 string
		hasLag                bool
	}{
		"small differences":  {ahead: 2 * time.Second, lag: 2 * time.Second},
		"slow request":       {ahead: 5 * time.Second, roundTrip: 10 * time.Second},
		"slow local clock":   {ahead: time.Minute, doubt: "1m0s ahead of"},
		"fast local clock":   {ahead: -time.Minute, doubt: "1m0s behind"},
		"just corrected":     {ahead: time.Hour, lag: time.Second, doubt: "1h0m0s ahead of", hasLag: true},
		"caught up recently": {lag: time.Minute, doubt: "have been ahead", hasLag: true},
	} {
		clock := ClockOf(timestampOf(local.Add(c.ahead)), local, local.Add(c.roundTrip))
		choice := clock.judgeTime(Moment{Timestamp: timestampOf(local.Add(-time.Hour)), IsTime: true}, c.lag)
		require.Equal(t, c.hasLag, choice.HasLag, name)
		if c.doubt == "" {
			require.NoError(t, choice.Doubt, name)
		} else {
			require.ErrorContains(t, choice.Doubt, c.doubt, name)
		}
	}
}
