package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func settingsOf(arguments string) ([]*setting, error) {
	o, err := parse(strings.Fields(arguments))
	if err != nil {
		return nil, err
	}
	return o.settings()
}

func TestSelection(t *testing.T) {
	for arguments, want := range map[string]string{
		"--rows txn1,backup,txn1":                            "txn1/old backup/old",
		"--rows backup --sizes 0.1,1":                        "backup:10000/old backup/old",
		"--rows export-*:7,export-csv:7":                     "export-csv:7/old export-jsonl:7/old",
		"--with peers --rows move,watch-event,bounded":       "move/import watch-event/etcd bounded/postgres",
		"--with peers --rows *-open,watch-event --setup tls": `"*-open" matches no row`,
		"--with peers --rows watch-event --setup raft":       "watch-event/single",
		"--with postgres --rows q*":                          "queue-take/postgres",
		"--with bbolt --rows cost-idle*":                     "cost-idle/bbolt cost-idle-32mib/bbolt",
		"--with etcd --rows bounded":                         "matches no row that runs with etcd",
		"--with etcd --rows txn1 -- --sequential":            "etcd cannot run it",
		"--rows backup,bakcup":                               `"bakcup" matches no row`,
		"--rows backup --sizes NaN":                          `"NaN" gives no size`,
		"--rows backup:1e9":                                  "no size from 1 to 100000000",
		"--rows txn1:5":                                      "a load has no size",
		"--rows backup -- --tls":                             "only to loads",
		"--rows txn1 --tls":                                  "load flags follow --",
		"--rows txn1 -- --backend paxos":                     "paxos",
		"--rows lease --new-flags --callers=2":               "exactly one caller",
		"--new-env GOGC":                                     "NAME=VALUE",
	} {
		settings, err := settingsOf(arguments)
		if !strings.Contains(want, "/") {
			assert.ErrorContains(t, err, want, arguments)
			continue
		}
		require.NoError(t, err, arguments)
		var have []string
		for _, s := range settings {
			have = append(have, s.label+"/"+s.other())
		}
		assert.Equal(t, want, strings.Join(have, " "))
	}
}

func TestEveryRowHasItsOwnNameAndIsValid(t *testing.T) {
	settings, err := settingsOf("--rows *")
	require.NoError(t, err)
	require.Len(t, settings, len(allRows()))
	for _, s := range settings {
		assert.Contains(t, help(), "\n  "+s.name+" ")
	}
}

func TestNewFlagsChangeOneSide(t *testing.T) {
	settings, err := settingsOf("--rows transfer --new-flags --leases -- --shards 4")
	require.NoError(t, err)
	changed, shared := *settings[0].jobs[ours].Load, *settings[0].jobs[theirs].Load
	assert.Equal(t, 4, shared.Shards)
	assert.False(t, shared.Leases)
	shared.Leases = true
	assert.Equal(t, shared, changed)
}

func TestPeersGetViewlinesRangesAndWholeRunsOnHotKeys(t *testing.T) {
	settings, err := settingsOf("--with postgres --rows transfer,txn1 -- --shards 4")
	require.NoError(t, err)
	assert.Equal(t, []txn.ShardID{1, 1, 2, 2, 2, 3, 3, 4, 4, 4}, settings[0].jobs[theirs].Load.Placement)
	assert.False(t, settings[0].inTurns)
	assert.True(t, settings[1].inTurns)
}
