//go:build e2e

package benchcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/backends"
)

func replicationRuns(backend string, proposers int, rates ...float64) (records []backends.Record) {
	for i, rate := range rates {
		records = append(records, backends.Record{
			Cell: backends.Cell{Scenario: backends.Throughput, Proposers: proposers}, Backend: backend, Run: i + 1,
			Speed: &backends.ThroughputResult{PerSecond: rate},
		})
	}
	return records
}

func TestReplicationOutput(t *testing.T) {
	vr := replicationRuns("vr", 1, 100, 100, 100, 100, 100, 100)
	slower, busy := replicationRuns("raft", 1, 40, 50, 50, 50, 50, 80), replicationRuns("raft", 1, 50)
	busy[0].Place.Interference.Others = 0.9
	for name, c := range map[string]struct {
		others []backends.Record
		want   string
	}{
		"alone":     {nil, `^BACKEND +OPS/S +P50 MS +P99 MS\n.*\n\nvr \(bbolt\) reached 100 ops/s.\nnew clusters do not use bbolt.*\n$`},
		"ratio":     {slower, `\) +50 +0.52 \(0.41 to 0.66\) x vr .*\n\nraft \(bbolt\) has 0.52 .* of vr \(bbolt\).\n`},
		"noise":     {replicationRuns("raft", 1, 50, 200, 50, 200, 60, 150), `\?0.98 .*\n\nInconclusive: 1 of 1 .* rounds`},
		"equal":     {replicationRuns("raft", 1, 99, 101, 98, 102, 100, 100), `=1.00 .*\n\nThe backends are equal`},
		"few runs":  {slower[:2], `\?0.45 .*\n\nInconclusive`},
		"other log": {replicationRuns("raft/wal", 1, 200), `raft/wal reached 200 ops/s`},
		"busy":      {busy, `^warning: `},
		"a difference only if taken alone": {
			slices.Concat(replicationRuns("raft", 1, 98, 105, 115, 125, 130, 140),
				replicationRuns("vr", 64, 1, 1, 1), replicationRuns("raft", 64, 1, 1, 1)),
			`(?s) 1.18 \(1.0\d to .*\n\nInconclusive: 1 of 2 `,
		},
		"two cells": {
			slices.Concat(slower, replicationRuns("vr", 64, 1, 1, 1, 1, 1, 1), replicationRuns("raft", 64, 3, 3, 3, 3, 3, 3)),
			`(?s)^PROPOSERS .*raft \(bbolt\) has 3.00 .* times the throughput of vr \(bbolt\), the largest`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			a := &app{App: &cli.App{}}
			a.Out, a.Err = &out, &out
			require.NoError(t, a.writeReplication(slices.Concat(vr, c.others), false))
			require.Regexp(t, c.want, out.String())
		})
	}
}
