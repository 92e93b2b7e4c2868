package cluster

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// player builds a script step by step, as the page does.
type player struct {
	t      *testing.T
	script Script
	*Playback
}

func newPlayer(t *testing.T, shards int) *player {
	p := &player{t: t, script: Script{Shards: shards}}
	p.do(1050)
	return p
}

// do appends actions, runs for some milliseconds, and requires that the earlier events have not changed.
func (p *player) do(millis int64, actions ...Action) {
	p.t.Helper()
	for _, a := range actions {
		a.At = p.script.Until
		p.script.Actions = append(p.script.Actions, a)
	}
	p.script.Until += millis * 1000
	next, err := RunScript(p.t.Context(), p.script)
	require.NoError(p.t, err)
	require.Empty(p.t, next.Problems)
	require.True(p.t, next.Check.OK, next.Check.Text)
	if p.Playback != nil {
		require.Equal(p.t, p.Events, next.Events[:len(p.Events)])
	}
	p.Playback = next
}

func (p *player) last(clerk int) PlayCommand {
	return p.Clerks[clerk].Transcript[len(p.Clerks[clerk].Transcript)-1]
}

func (p *player) messages(state, kind string) []PlayMessage {
	return slices.DeleteFunc(slices.Clone(p.Messages), func(m PlayMessage) bool { return m.State != state || m.Message.Type != kind })
}

// received counts the events in which a replica has received the message.
func (p *player) received(m PlayMessage) (count int) {
	m.Message.Sent = false
	for _, e := range p.Events {
		if e.Group == m.Group && e.Message != nil && *e.Message == m.Message {
			count++
		}
	}
	return count
}

func commands(clerk string, lines ...string) (actions []Action) {
	for _, line := range lines {
		actions = append(actions, Action{Do: "command", Clerk: clerk, Command: line})
	}
	return actions
}

func TestPlayCommands(t *testing.T) {
	p := newPlayer(t, 3)
	p.do(2000, commands("A", `put x "a b"`, "get x", "commit", "BEGIN", "begin", "put y 1", "get y", "abort", "get y",
		"begin", "delete x", `put z "\xff<"`, "commit", "get x", "get z", "begin")...)
	var outputs []string
	var shards []uint32
	for _, c := range p.Clerks[0].Transcript {
		outputs, shards = append(outputs, c.Output), append(shards, c.Shard)
	}
	require.Equal(t, []string{
		"OK", `"a b"`, "commit without begin", "OK", "begin is not allowed in a transaction: commit or abort first", "OK", `"1"`, "ABORTED", "NOT FOUND",
		"OK", "OK", "OK", "COMMITTED", "NOT FOUND", `"\xff<"`, "OK",
	}, outputs)
	require.Equal(t, []uint32{1, 1, 0, 0, 0, 2, 2, 0, 2, 0, 1, 3, 0, 1, 3, 0}, shards)
	require.True(t, p.Clerks[0].InTransaction)
	require.GreaterOrEqual(t, p.Check.Transactions, 2)
}

func TestPlayActionsOnOneMessage(t *testing.T) {
	p := newPlayer(t, 1)
	p.do(0, commands("A", "put x 1")...)
	for len(p.messages(stateInFlight, "PREPARE")) == 0 {
		p.do(10)
	}
	prepares := p.messages(stateInFlight, "PREPARE")
	require.Len(t, prepares, 2)
	first, second := prepares[0], prepares[1]
	require.Equal(t, first.Message, *p.Events[first.Event].Message)

	p.do(15, Action{Do: "hold", Message: first.ID}, Action{Do: "drop", Message: second.ID})
	require.Equal(t, first.ID, p.messages(stateHeld, "PREPARE")[0].ID)
	require.Zero(t, p.received(first)+p.received(second))
	require.Equal(t, statePending, p.last(0).State)

	p.do(11, Action{Do: "duplicate", Message: first.ID}, Action{Do: "deliver", Message: first.ID})
	require.Equal(t, 2, p.received(first))
	require.Zero(t, p.received(second))
	p.do(50)
	require.Equal(t, stateDone, p.last(0).State)
}

func TestPlayFaultsEndWithTheirUndo(t *testing.T) {
	for name, faults := range map[string][]Action{
		"hold":    {{Do: "hold", Group: 1}},
		"cut":     {{Do: "cut", Group: 1, From: 2, To: 1}, {Do: "cut", Group: 1, From: 2, To: 3}, {Do: "cut", Group: 1, From: 1, To: 3}},
		"isolate": {{Do: "isolate", Group: 1, Replica: 1}, {Do: "isolate", Group: 1, Replica: 3}},
		"pause":   {{Do: "pause", Group: 1, Replica: 1}, {Do: "pause", Group: 1, Replica: 3}},
		"crash":   {{Do: "pause", Group: 1, Replica: 1}, {Do: "crash", Group: 1, Replica: 1}, {Do: "crash", Group: 1, Replica: 3}},
		"clerk":   {{Do: "hold", Clerk: "A", Group: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlayer(t, 1)
			p.do(800, append(faults, commands("A", "put x 1")...)...)
			require.Equal(t, "busy", p.Clerks[0].State)
			var undo []Action
			for _, f := range p.Faults {
				undo = append(undo, f.Undo)
			}
			p.do(2500, undo...)
			require.Empty(t, p.Faults)
			require.Equal(t, "OK", p.last(0).Output)
		})
	}
}

func TestPlayHoldsOnlyMatchingMessages(t *testing.T) {
	p := newPlayer(t, 2)
	p.do(500, append(commands("A", "put x 1", "put y 1"), Action{Do: "hold", Group: 1, From: 1, To: 2, Type: "PREPAREOK"})...)
	require.Equal(t, "OK", p.last(0).Output)
	require.NotEmpty(t, p.messages(stateHeld, "PREPAREOK"))
	for _, m := range p.Messages {
		require.Equal(t, m.Group == 1 && m.Message.From == 1 && m.Message.Type == "PREPAREOK" && m.Sent > 1e6, m.State == stateHeld, "%+v", m)
	}
}

// TestPlayChecksTheCommitOfAKilledClerk: its writes are in the history, although no hook has reported them.
func TestPlayChecksTheCommitOfAKilledClerk(t *testing.T) {
	p := newPlayer(t, 1)
	p.do(140, append(commands("A", "put x 1", "get x"), Action{Do: "hold", Group: 1, Type: "prepareok"})...)
	p.do(200, Action{Do: "kill", Clerk: "A"}, Action{Do: "heal_all"})
	require.Equal(t, stateKilled, p.Clerks[0].Transcript[0].State)
	p.do(300, commands("A", "get x")...)
	require.Equal(t, `"1"`, p.last(0).Output)
	require.Equal(t, 2, p.Check.Transactions)
}

// TestPlayCheckFindsAMissedWrite shows that the verdict can be negative.
func TestPlayCheckFindsAMissedWrite(t *testing.T) {
	p := newPlayground(&Script{Shards: 1, Replicas: 1})
	defer p.world.Close()
	for i, line := range []string{"put x 1", "get x"} {
		require.NoError(t, p.clerks[i].submit(line))
		require.NoError(t, p.advance(t.Context(), int64(i+1)*1_000_000))
	}
	require.True(t, p.checkCommits().OK)
	p.clerks[1].commits[0].Reads[0].Present = false
	require.False(t, p.checkCommits().OK)
}

// TestPlayRandomScripts: no sequence of actions fails the cluster, or changes earlier events.
func TestPlayRandomScripts(t *testing.T) {
	testutil.SkipUnlessFull(t)
	verbs := strings.Fields("hold release deliver drop duplicate crash restart pause resume isolate cut heal kill heal_all")
	lines := []string{"begin", "get x", "get y", "put x 1", "put y 2", "delete x", "commit", "commit"}
	for seed := range testutil.Size[uint64](1, 5) {
		p, random := newPlayer(t, 2), virtual.NewRandom(seed, 1)
		id := func() uint32 { return uint32(random.Between(1, 3)) }
		for len(p.script.Actions) < 20 {
			a, clerk := Action{Do: verbs[random.Below(len(verbs))], Group: id() - 1}, []string{"A", "B"}[random.Below(2)]
			switch random.Below(16) {
			case 0:
				a = commands(clerk, lines[random.Below(len(lines))])[0]
			case 1, 2:
				a.Clerk = clerk
			case 3, 4, 5:
				a.Replica = id()
			case 6, 7:
				a.From, a.To = id(), id()
			case 8, 9:
				a.Message = p.Messages[len(p.Messages)-1].ID
			default:
				continue
			}
			a.At = p.script.Until
			if _, err := RunScript(t.Context(), Script{Actions: append(slices.Clip(p.script.Actions), a), Until: a.At}); err == nil {
				p.do(int64(random.Below(60)), a)
			} else {
				require.ErrorIs(t, err, ErrScript)
			}
		}
	}
}

func TestPlayRefuses(t *testing.T) {
	of := func(actions ...Action) Script { return Script{Actions: actions} }
	crash := Action{Do: "crash", Group: 1, Replica: 1}
	for want, script := range map[string]Script{
		"4 shards":                            {Shards: 4},
		"2 replicas":                          {Replicas: 2},
		"501 actions exceed the limit of 500": of(make([]Action, 501)...),
		"the limit of 2m0s":                   {Until: math.MaxInt64},
		"action 2 is at 1 microseconds":       {Until: 5, Actions: []Action{{At: 2}, {At: 1}}},
		"action 1 is at 6 microseconds":       {Until: 5, Actions: []Action{{At: 6}}},
		"action 1 (fly): an action without":   of(Action{Do: "fly"}),
		"there is no shard 3":                 of(Action{Do: "crash", Group: 3, Replica: 1}),
		"shard 1 has no replica 4":            of(Action{Do: "cut", Group: 1, From: 1, To: 4}),
		"must be two replicas":                of(Action{Do: "cut", Group: 1, From: 1}),
		"unknown message type":                of(Action{Do: "hold", Type: "HELLO"}),
		"message -1 has not been sent":        of(Action{Do: "drop", Message: -1}),
		"message 1 is already":                {Until: 1e6, Actions: []Action{{At: 1e6, Do: "drop", Message: 1}}},
		"already active":                      of(crash, crash),
		"no such fault":                       of(Action{Do: "resume", Group: 1, Replica: 1}),
		"cannot recover a lost log":           of(Action{Do: "crash", Replica: 1}, Action{Do: "restart", Replica: 1, LoseLog: true}),
		`there is no clerk "C"`:               of(commands("C", "begin")...),
		"clerk A is dead":                     of(Action{Do: "kill", Clerk: "A"}, commands("A", "begin")[0]),
		`"" is not begin`:                     of(commands("A", "")...),
		`with 1 to 16 writers`:                of(commands("A", "increment x 17")...),
		`the form is increment`:               of(commands("A", "increment")...),
		`"scan x" is not begin`:               of(commands("A", "scan x")...),
		"put takes 2 arguments":               of(commands("A", "put x")...),
		"the key has 65 bytes":                of(commands("A", "get "+strings.Repeat("k", 65))...),
		"the value has 129 bytes":             of(commands("A", "put x "+strings.Repeat("v", 129))...),
		"the command has 1025 bytes":          of(commands("A", strings.Repeat(" ", 1025))...),
	} {
		_, err := RunScript(t.Context(), script)
		require.ErrorIs(t, err, ErrScript, want)
		require.ErrorContains(t, err, want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := RunScript(ctx, Script{Until: 1e6})
	require.ErrorIs(t, err, context.Canceled)

	p := newPlayground(&Script{Shards: 1, Replicas: 3})
	defer p.world.Close()
	p.events = make([]trace.Event, playEventsMax)
	require.ErrorContains(t, p.advance(t.Context(), 1e6), "the limit of 100000 events")
}
