package cluster

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestRecordingDoesNotChangeASeed(t *testing.T) {
	testutil.SkipUnlessFull(t)
	seen := map[string]bool{}
	missing := []string{
		"crash", "restart", "PREPARE", "read", "prepare_txn", "commit_txn", "raise_mark", "begin_term", "view reason",
		"cause", "assigned timestamp", "expected op", "result on a backup",
	}
	for seed := uint64(1); seed <= 8 || len(missing) > 0; seed++ {
		require.Less(t, seed, uint64(200), "no event shows %q", missing)
		var recording bytes.Buffer
		report, err := Record(seed, DrawParams(seed), &recording)
		require.NoError(t, err)
		require.Equal(t, Run(seed, DrawParams(seed), nil), report, "seed %d", seed)
		events, err := trace.ReadRecording(&recording)
		require.NoError(t, err)
		checkEvents(t, events, seen)
		missing = slices.DeleteFunc(missing, func(what string) bool { return seen[what] })
		faults := map[string]int{} // the console counts them to know whether a replica is cut off
		for _, e := range events {
			if e.Fault != nil {
				faults[e.Fault.Type]++
			}
		}
		require.Equal(t, faults["partition"], faults["heal"], "seed %d", seed)
	}
}

// checkEvents checks the events of one seed, and notes in seen what they show.
func checkEvents(t *testing.T, events []trace.Event, seen map[string]bool) {
	t.Helper()
	type position struct {
		group uint32
		op    uint64
	}
	applied, proposed, primaries := map[position]trace.Attempt{}, map[position]trace.Attempt{}, map[string]bool{}
	thresholds := map[string]uint64{}
	note := func(what string, is bool) { seen[what] = seen[what] || is }
	for i, e := range events {
		require.True(t, i == 0 || events[i-1].Time <= e.Time)
		if e.Fault != nil && e.Fault.Type == "restart" { // a new process replays its log
			delete(thresholds, e.Node)
		}
		require.Zero(t, e.Dropped+uint64(e.Sample))
		switch at := (position{group: e.Group}); e.Kind {
		case trace.KindFault:
			note(e.Fault.Type, true)
		case trace.KindMessage:
			note(e.Message.Type, true)
		case trace.KindReplica:
			primaries[e.Node] = e.State.Primary == e.Replica
			note("view reason", e.State.Changed == trace.ChangedView && e.State.Reason != "")
		case trace.KindEntry:
			note(e.Entry.Type, true)
			if e.Entry.Threshold > 0 {
				require.GreaterOrEqual(t, e.Entry.Threshold, thresholds[e.Node])
				thresholds[e.Node] = e.Entry.Threshold
			}
			if at.op = e.Entry.Op; e.Entry.Attempt != nil && e.Entry.Applied {
				applied[at] = *e.Entry.Attempt
				note("expected op", proposed[at] == applied[at])
				note("result on a backup", !primaries[e.Node] && e.Entry.Result == "committed")
			} else if e.Entry.Attempt != nil {
				proposed[at] = *e.Entry.Attempt
			}
		case trace.KindRequest:
			r := e.Request
			note(r.Type, true)
			require.NotEmpty(t, r.Caller)
			note("cause", r.Verdict != nil && r.Verdict.Other != nil)
			if r.Type == "commit_now" && r.Verdict != nil && r.Verdict.Status == "committed" {
				at.op = r.Verdict.Op
				require.Equal(t, applied[at], *r.Attempt, "the request has the timestamp of its log entry")
				note("assigned timestamp", true)
			}
		}
	}
}
