package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

// played is the result of a lesson's step.
type played struct {
	*cluster.Playback
	t *testing.T
	// facts describe the step's events, such as "1.2 sends PREPARE to 3" for shard 1, replica 2.
	facts []string
}

// playLesson runs a lesson as the page does, and calls one function for each step.
func playLesson(t *testing.T, id string, checks ...func(played)) {
	lessons := Lessons()
	lesson := lessons[slices.IndexFunc(lessons, func(l Lesson) bool { return l.ID == id })]
	require.Len(t, checks, len(lesson.Steps))
	script := cluster.Script{Shards: lesson.Shards, Replicas: lesson.Replicas}
	for i, step := range lesson.Steps {
		t.Logf("step %d: %s", i+1, step.Text)
		require.Contains(t, []int{2, 3}, strings.Count(step.Text+" ", ". "), "sentences")
		script.Actions, script.Until = append(script.Actions, step.Actions...), step.Until
		playback, err := cluster.RunScript(t.Context(), script)
		require.NoError(t, err)
		require.Empty(t, playback.Problems)
		require.True(t, playback.Check.OK, playback.Check.Text)
		p := played{Playback: playback, t: t}
		for _, e := range playback.Events {
			require.NoError(t, e.Validate())
			if e.Time >= step.From && e.Group > 0 && e.Fault == nil {
				p.facts = append(p.facts, fmt.Sprintf("%d.%d %s", e.Group, e.Replica, describe(e)))
			}
		}
		checks[i](p)
	}
}

func describe(e trace.Event) string {
	switch m, r := e.Message, e.Request; {
	case m != nil && m.Sent:
		return fmt.Sprintf("sends %s to %d", m.Type, m.To)
	case m != nil:
		return fmt.Sprintf("receives %s from %d", m.Type, m.From)
	case e.State != nil:
		return fmt.Sprintf("is %s in view %d of primary %d", e.State.Status, e.State.View, e.State.Primary)
	case e.Entry != nil && e.Entry.Applied:
		return "applies " + e.Entry.Type
	case e.Entry != nil:
		return "proposes " + e.Entry.Type
	case r.Verdict != nil:
		return fmt.Sprintf("answers %s: %s %s%v", r.Caller, r.Verdict.Status, r.Verdict.Reason, r.Verdict.Keys)
	default:
		return fmt.Sprintf("answers %s: %s%v", r.Caller, r.Type, r.Reads)
	}
}

// saw requires facts with these prefixes, in this order.
func (p played) saw(prefixes ...string) {
	p.t.Helper()
	rest := p.facts
	for _, prefix := range prefixes {
		i := slices.IndexFunc(rest, func(fact string) bool { return strings.HasPrefix(fact, prefix) })
		require.GreaterOrEqual(p.t, i, 0, "no %q in:\n%s", prefix, strings.Join(rest, "\n"))
		rest = rest[i+1:]
	}
}

func (p played) never(parts ...string) {
	p.t.Helper()
	for _, part := range parts {
		require.NotContains(p.t, strings.Join(p.facts, "\n"), part)
	}
}

// outputs requires the last results of a clerk's commands: the output, or the state if there is none.
func (p played) outputs(clerk string, want ...string) {
	p.t.Helper()
	var got []string
	for _, c := range p.Clerks[clerk[0]-'A'].Transcript {
		if got = append(got, c.Output); c.Output == "" {
			got[len(got)-1] = c.State
		}
	}
	require.Equal(p.t, want, got[max(0, len(got)-len(want)):])
}

// replica returns the latest state of a replica of shard 1.
func (p played) replica(id uint32) (state trace.ReplicaState) {
	for _, e := range p.Events {
		if e.Group == 1 && e.Replica == id && e.State != nil {
			state = *e.State
		}
	}
	return state
}

func TestLessonCommit(t *testing.T) {
	playLesson(t, "commit", func(p played) {
		p.saw("1.2 proposes commit_one_phase", "1.2 sends PREPARE to 1", "1.2 sends PREPARE to 3")
		p.never("receives PREPARE ")
		require.Equal(t, p.replica(2).Commit+1, p.replica(2).Op)
		p.outputs("A", "pending")
	}, func(p played) {
		p.saw("1.1 receives PREPARE from 2", "1.1 sends PREPAREOK to 2")
		p.saw("1.3 receives PREPARE from 2", "1.3 sends PREPAREOK to 2")
		p.never("receives PREPAREOK", "applies")
		p.outputs("A", "pending")
	}, func(p played) {
		p.saw("1.2 receives PREPAREOK", "1.2 applies commit_one_phase", "1.2 answers clerk A: committed", "1.1 receives COMMIT ", "1.1 applies commit_one_phase")
		p.saw("1.3 receives COMMIT ", "1.3 applies commit_one_phase")
		p.outputs("A", "OK")
	})
}

func TestLessonNoQuorum(t *testing.T) {
	playLesson(t, "no-quorum", func(p played) {
		p.never("1.3 ")
		p.outputs("A", "OK")
	}, func(p played) {
		p.saw("1.2 proposes commit_one_phase")
		p.never("applies", "1.1 ", "1.3 ")
		p.outputs("A", "pending")
	}, func(p played) {
		p.never("1.3 ", "recovering")
		require.Greater(t, p.replica(1).View, uint64(1))
		require.Equal(t, p.replica(2).View, p.replica(1).View)
		p.outputs("A", "OK", `"2"`)
	})
}

func TestLessonViewChange(t *testing.T) {
	playLesson(t, "view-change", func(p played) {
		p.saw("1.2 is normal in view 1 of primary 2", "1.2 answers clerk A: committed")
		p.outputs("A", "OK")
	}, func(p played) {
		p.saw("1.3 sends STARTVIEWCHANGE to 1")
		p.saw("1.1 sends STARTVIEWCHANGE to 3", "1.1 sends DOVIEWCHANGE to 3", "1.3 is normal in view 2 of primary 3", "1.3 sends STARTVIEW to 1")
	}, func(p played) {
		p.saw("1.3 answers clerk B: read[x]")
		p.outputs("B", `"1"`)
	}, func(p played) {
		p.saw("1.2 sends GETSTATE", "1.2 receives NEWSTATE", "1.2 is normal in view 2 of primary 3")
		require.Equal(t, p.replica(3).Op, p.replica(2).Op)
	})
}

func TestLessonRecovery(t *testing.T) {
	playLesson(t, "recovery", func(p played) {
		p.outputs("A", "OK", "OK")
		require.Equal(t, []uint64{p.replica(2).Op, p.replica(2).Op}, []uint64{p.replica(1).Op, p.replica(3).Op})
	}, func(p played) {
		p.saw("1.3 is recovering", "1.3 sends RECOVERY to 1", "1.3 sends RECOVERY to 2")
		p.never("1.3 is normal", "receives RECOVERYRESPONSE")
		require.Zero(t, p.replica(3).Op)
	}, func(p played) {
		p.saw("1.3 receives PREPARE ")
		p.never("1.3 sends PREPAREOK", "1.3 is normal")
		p.outputs("A", "OK", "OK", "OK")
	}, func(p played) {
		p.saw("1.3 receives RECOVERYRESPONSE from 1", "1.3 receives NEWSTATE from 2")
		p.saw("1.3 receives RECOVERYRESPONSE from 2", "1.3 receives NEWSTATE from 2", "1.3 is normal")
		require.Equal(t, p.replica(2).Op, p.replica(3).Op)
	})
}

func TestLessonTwoShards(t *testing.T) {
	playLesson(t, "two-shards", func(p played) {
		p.never("clerk A")
		p.outputs("A", "OK", "OK", "OK")
	}, func(p played) {
		p.saw("1.2 proposes prepare_txn", "1.2 receives PREPAREOK", "1.2 answers clerk A: prepared")
		p.never("2.2 proposes")
		p.outputs("A", "pending")
	}, func(p played) {
		p.saw("2.2 answers clerk A: prepared", "2.2 applies commit_txn")
		p.saw("1.2 applies commit_txn")
		p.outputs("A", "COMMITTED")
		commit := p.Clerks[0].Transcript[3]
		first := slices.IndexFunc(p.Events, func(e trace.Event) bool { return e.Entry != nil && e.Entry.Type == "commit_txn" })
		require.Less(t, commit.Ended, p.Events[first].Time)
		require.Equal(t, commit.Attempt, p.Events[first].Entry.Attempt)
	}, func(p played) {
		p.outputs("B", `"1"`, `"1"`, "COMMITTED")
	})
}

func TestLessonDeadClerk(t *testing.T) {
	playLesson(t, "dead-clerk", func(p played) {
		p.saw("1.2 answers clerk A: prepared")
		p.never("2.2 proposes")
	}, func(p played) {
		p.outputs("A", "killed")
		p.never("proposes")
	}, func(p played) {
		p.saw("2.2 applies fence", "2.2 answers shard 1, replica 2: aborted fenced", "1.2 applies abort_txn")
		at := func(kind string) int64 {
			return p.Events[slices.IndexFunc(p.Events, func(e trace.Event) bool { return e.Entry != nil && e.Entry.Type == kind })].Time
		}
		require.InDelta(t, 2e6, at("fence")-at("prepare_txn"), 2e5)
	}, func(p played) {
		p.outputs("B", "NOT FOUND", "NOT FOUND")
		require.Equal(t, "dead", p.Clerks[0].State)
	})
}

func TestLessonWriteSkew(t *testing.T) {
	playLesson(t, "write-skew", func(p played) {
		p.outputs("A", "OK", "OK")
	}, func(p played) {
		p.outputs("A", `"on"`, "OK")
		p.outputs("B", `"on"`, "OK")
	}, func(p played) {
		p.saw("1.2 answers clerk A: prepared")
		p.never("2.2 answers clerk A")
		p.outputs("A", "pending")
	}, func(p played) {
		p.saw("2.2 answers clerk B: prepared")
		p.outputs("B", "COMMITTED")
		p.outputs("A", "pending")
	}, func(p played) {
		p.saw("2.2 answers clerk A: refused read by later[y]", "1.2 answers clerk A: refused stale read[x]")
		p.outputs("A", "ABORTED: stale read at shard 1, key x", `"on"`)
	})
}

func TestLessonHotKey(t *testing.T) {
	result := func(p played, command int) (millis, retries int) {
		output := p.Clerks[0].Transcript[command].Output
		_, err := fmt.Sscanf(output, "COMMITTED in %d ms, retries: %d", &millis, &retries)
		require.NoError(t, err, output)
		return millis, retries
	}
	waits := func(p played) (micros []int64) {
		for _, e := range p.Events {
			if r := e.Request; r != nil && r.Wait != nil && !r.Wait.Blocked {
				require.Equal(t, "x", r.Wait.Key)
				micros = append(micros, r.Wait.Micros)
			}
		}
		return micros
	}
	playLesson(t, "hot-key", func(p played) {
		const read, rejected = "1.2 answers clerk A: read[x]", "1.2 answers clerk A: refused"
		p.saw(read, read, read, read, rejected, rejected, rejected, read, rejected)
		_, retries := result(p, 0)
		require.Greater(t, retries, 3)
		require.Empty(t, waits(p))
	}, func(p played) {
		without, _ := result(p, 0)
		with, retries := result(p, 1)
		require.Less(t, with, without)
		require.Zero(t, retries)
		require.Len(t, waits(p), 3)
	}, func(p played) {
		p.never("refused")
		_, retries := result(p, 2)
		require.Zero(t, retries)
		require.Len(t, waits(p), 3+15)
		require.GreaterOrEqual(t, slices.Max(waits(p)), int64(15*20_000), "a round trip for each")
	})
}
