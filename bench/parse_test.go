package bench

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const threeRegions = "\ufeff# one replica each\r\nReplica 1 in EU\r\nreplica 2 in us\r\nreplica 3 in asia\r\n\r\nclients in eu\r\n" +
	"eu us 80ms\r\nasia eu 160ms   # by way of the Red Sea\r\nus asia 120ms\r\n"

func TestParseRegions(t *testing.T) {
	regions, err := ParseRegions(strings.NewReader(threeRegions))
	require.NoError(t, err)
	require.Equal(t, &Regions{
		Replicas: map[uint32]string{1: "eu", 2: "us", 3: "asia"}, Clients: "eu",
		RoundTrips: map[string]time.Duration{"eu us": 80 * time.Millisecond, "asia eu": 160 * time.Millisecond, "asia us": 120 * time.Millisecond},
	}, regions)
	require.Equal(t, 80*time.Millisecond, regions.oneWay("eu", "asia"))
	require.Zero(t, regions.oneWay("eu", "eu"))
	again, err := ParseRegions(strings.NewReader(strings.ReplaceAll(regions.String(), ", ", "\n")))
	require.NoError(t, err)
	require.Equal(t, regions, again)
	require.Zero(t, regions.primaryReplica())
	regions, err = ParseRegions(strings.NewReader(threeRegions + "PRIMARIES in Asia"))
	require.NoError(t, err)
	require.Equal(t, uint32(3), regions.primaryReplica())
	whole := "replica 1 in a\nreplica 2 in a\nreplica 3 in b\nclients in b\n"
	for text, message := range map[string]string{
		"replica 9 in eu":                 `line 1: there is no replica "9": they are 1 to 7`,
		"replica 1 in a\nreplica 1 in b":  "line 2: replica 1 is already in a",
		"clients in a\nclients in a":      "line 2: the clients are already in a",
		"a b 80":                          `line 1: "80" is not a duration such as 5s or 80ms`,
		"a b -80ms":                       `"-80ms" is not a duration`,
		"a b 501ms":                       "line 1: 501ms between a and b is too long: a group cannot keep a primary with round trips above 500ms",
		"a b 1ms\nb a 1ms":                "line 2: b and a already have a round-trip time",
		"\n\nthree regions":               "line 3: unexpected [\"three\" \"regions\"]; use one of",
		"":                                "the regions lack a line: clients in REGION",
		whole + "replica 5 in a":          "the regions lack a line: replica 4 in REGION",
		whole + "a b 1ms\nprimaries in c": "the primaries cannot be in c, which has no replica",
		whole:                             "the regions lack the round-trip time for a b",
		whole + "a b 1ms\nb mars 180ms\n": "the round trip b mars names a region without replicas or clients",
	} {
		_, err := ParseRegions(strings.NewReader(text))
		require.ErrorIs(t, err, ErrOptions, text)
		require.ErrorContains(t, err, message)
	}
}

func TestParseFaults(t *testing.T) {
	faults, err := ParseFaults(strings.NewReader("heal at 12s\nKill Primary at 5s\nat 5s restart # is no sentence\n"))
	require.ErrorContains(t, err, `line 3: unknown action "at"; use kill, restart, cut, heal or transfer`)
	require.Len(t, faults, 3)
	faults, err = ParseFaults(strings.NewReader(
		"heal of shard 2 at 12s\r\nKill Primary at 5s\r\ncut replica 2 of shard 2 at 10s\r\nrestart at 8s\r\ntransfer at 15s of coordinator\r\n"))
	require.NoError(t, err)
	var said []string
	for _, fault := range faults {
		said = append(said, fault.String()+" at "+fault.At.String())
	}
	require.Equal(t, []string{
		"kill primary of shard 1 at 5s", "restart of shard 1 at 8s", "cut replica 2 of shard 2 at 10s", "heal of shard 2 at 12s",
		"transfer of coordinator at 15s",
	}, said)
	for text, message := range map[string]string{
		"kill primary":                  "line 1: missing time, such as: at 5s",
		"kill primary at noon":          `"noon" is not a duration such as 5s or 80ms`,
		"kill primary at":               `"" is not a duration`,
		"kill replica one at 5s":        `"one" is not a replica number`,
		"kill replica":                  `"" is not a replica number`,
		"kill replica 8 at 5s":          "there is no replica 8: they are 1 to 7",
		"heal primary at 5s":            `unexpected "primary"; a valid fault is: heal of shard 1 at 5s`,
		"kill primary now at 5s":        `unexpected "now"; a valid fault is: kill primary of shard 1 at 5s`,
		"kill primary at 1s at 2s":      `duplicate "at 2s": a fault has one replica, one group and one time`,
		"kill primary replica 2 at 1s":  `duplicate "replica 2"`,
		"cut primary of shard 0 at 1s":  `"0" is not a shard number`,
		"kill primary of shard at 5s":   `"at" is not a shard number`,
		"# a comment\ndestroy it at 1s": `line 2: unknown action "destroy"; use kill`,
	} {
		_, err := ParseFaults(strings.NewReader(text))
		require.ErrorIs(t, err, ErrOptions, text)
		require.ErrorContains(t, err, message)
	}
}

func FuzzParseSchedules(f *testing.F) {
	f.Add(threeRegions)
	f.Add("kill primary of shard 1 at 5s")
	f.Fuzz(func(t *testing.T, text string) {
		if faults, err := ParseFaults(strings.NewReader(text)); err == nil {
			for _, fault := range faults {
				again, err := ParseFaults(strings.NewReader(fault.String() + " at " + fault.At.String()))
				require.NoError(t, err)
				require.Equal(t, []Fault{fault}, again)
			}
		}
		_, _ = ParseRegions(strings.NewReader(text))
	})
}

// The number is that of docs/measure/MEASURING.md.
func TestLimitOfARoundTrip(t *testing.T) {
	const regions = "replica 1 in a\nreplica 2 in a\nreplica 3 in b\nclients in b\na b "
	_, err := ParseRegions(strings.NewReader(regions + "500ms"))
	require.NoError(t, err)
	_, err = ParseRegions(strings.NewReader(regions + "500.001ms"))
	require.ErrorContains(t, err, "is too long")
}
