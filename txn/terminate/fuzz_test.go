package terminate

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// fuzzDriver drives a machine with events chosen by the fuzzer: responses that are reordered, duplicated, contradictory
// or late. It tracks all outstanding requests.
type fuzzDriver struct {
	t       *testing.T
	machine *Machine
	sends   []Send
	open    []Send
	timers  []Timer
	answers []Outcome
	done    bool
}

func (h *fuzzDriver) take(actions []Action) {
	require.False(h.t, h.done && len(actions) > 0, "an action after Done")
	require.Less(h.t, len(actions), 20)
	for _, action := range actions {
		switch action := action.(type) {
		case Send:
			h.sends = append(h.sends, action)
			if action.Kind != EndTxn {
				h.open = append(h.open, action)
			}
		case WantTimer:
			h.timers = append(h.timers, Timer{Token: action.Token})
		case Answer:
			h.answers = append(h.answers, action.Outcome)
		case Done:
			h.done = true
		}
	}
	require.LessOrEqual(h.t, len(h.answers), 1)
	require.False(h.t, h.done && len(h.answers) == 0, "Done without an Answer")
}

func (h *fuzzDriver) step(what, which, how byte) {
	send := h.sends[int(which)%len(h.sends)]
	switch {
	case what < 32:
		h.take(h.machine.Step(Timer{Token: uint64(which % 16)}))
	case what < 34:
		h.take(h.machine.Step(Cancelled{}))
	case what < 80:
		h.close(send)
		h.take(h.machine.Step(Failed{Send: send}))
	default:
		h.close(send)
		verdict := txn.Verdict{Status: txn.Status(how % 7), Reason: txn.Reason(how / 7 % 14), Attempt: send.Attempt}
		verdict.Attempt.Number += uint32(how >> 7)
		if which&1 != 0 {
			verdict.Participants = []txn.ShardID{1, 2, 3}[:1+which%3]
		}
		h.take(h.machine.Step(Reply{Send: send, Verdict: verdict}))
	}
}

func (h *fuzzDriver) close(send Send) {
	h.open = slices.DeleteFunc(h.open, func(other Send) bool { return other.Copy == send.Copy })
}

// finish cancels, and lets all requests fail and all timers fire: the machine must finish.
func (h *fuzzDriver) finish() {
	h.take(h.machine.Step(Cancelled{}))
	for range 10_000 {
		switch {
		case len(h.open) > 0:
			send := h.open[0]
			h.open = h.open[1:]
			h.take(h.machine.Step(Failed{Send: send}))
		case len(h.timers) > 0:
			timer := h.timers[0]
			h.timers = h.timers[1:]
			h.take(h.machine.Step(timer))
		default:
			require.True(h.t, h.done, "nothing is outstanding, and it is not done: %v", h.machine)
			return
		}
	}
	require.Fail(h.t, "no end", "%v", h.machine)
}

func playHostile(t *testing.T, data []byte) Outcome {
	if len(data) < 2 {
		return Outcome{}
	}
	participants := []txn.ShardID{1, 2, 3}[:1+data[0]%3]
	options := Options{TriesMax: 3}
	machine, err := New(options, 1, asked, participants)
	switch data[1] % 3 {
	case 1:
		machine, err = NewRedrive(options, 1, asked, participants)
	case 2:
		machine, err = NewOutcome(options, asked)
	}
	require.NoError(t, err)
	h := &fuzzDriver{t: t, machine: machine}
	h.take(machine.Start())
	for data = data[2:]; len(data) >= 3; data = data[3:] {
		h.step(data[0], data[1], data[2])
	}
	h.finish()
	return h.answers[0]
}

func FuzzStep(f *testing.F) {
	f.Add([]byte{0, 0})
	f.Add([]byte{1, 0, 100, 0, 1, 100, 1, 1, 100, 2, 2})
	f.Add([]byte{1, 2, 100, 1, 1, 100, 1, 5})
	f.Fuzz(func(t *testing.T, data []byte) { playHostile(t, data) })
}

func TestArbitraryEventsKeepTheContract(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	ends := map[OutcomeKind]int{}
	for range 8_000 {
		data := make([]byte, 2+3*random.IntN(40))
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		ends[playHostile(t, data).Kind]++
	}
	t.Log(ends)
	for _, kind := range []OutcomeKind{Committed, Aborted, Forgotten, Unknown} {
		require.Greater(t, ends[kind], 200, "%v", kind)
	}
}
