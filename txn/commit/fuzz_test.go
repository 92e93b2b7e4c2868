package commit

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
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
	stamp   txn.Timestamp
	wants   bool
	answers []Outcome
	done    bool
}

func (d *fuzzDriver) take(actions []Action) {
	require.False(d.t, d.done && len(actions) > 0, "an action after Done")
	require.Less(d.t, len(actions), 20)
	for _, action := range actions {
		switch action := action.(type) {
		case Send:
			d.sends = append(d.sends, action)
			if action.Kind != EndTxn {
				d.open = append(d.open, action)
			}
		case WantTimestamp:
			d.wants = true
		case WantTimer:
			d.timers = append(d.timers, Timer{Token: action.Token})
		case Answer:
			d.answers = append(d.answers, action.Outcome)
		case Done:
			d.done = true
		}
	}
	require.LessOrEqual(d.t, len(d.answers), 1)
	require.False(d.t, d.done && len(d.answers) == 0, "Done without an Answer")
}

func (d *fuzzDriver) step(what, which, how byte) {
	switch {
	case what < 16:
		d.stamp += txn.Timestamp(how)
		d.wants = false
		d.take(d.machine.Step(Timestamp{TS: d.stamp}))
	case what < 32:
		d.take(d.machine.Step(Timer{Token: uint64(which % 16)}))
	case what < 34:
		d.take(d.machine.Step(Cancelled{}))
	case len(d.sends) == 0:
	case what < 80:
		send := d.sends[int(which)%len(d.sends)]
		d.close(send)
		d.take(d.machine.Step(Failed{Send: send, Certain: how&1 != 0, WrongShard: how&6 == 6, Hopeless: how&24 == 24}))
	default:
		send := d.sends[int(which)%len(d.sends)]
		d.close(send)
		status := txn.Status(how % 7) // one more than the valid statuses
		d.take(d.machine.Step(Reply{Send: send, Verdict: txn.Verdict{Status: status, Reason: txn.Reason(how / 7 % 14), Attempt: send.Attempt}}))
	}
}

func (d *fuzzDriver) close(send Send) {
	d.open = slices.DeleteFunc(d.open, func(other Send) bool { return other.Copy == send.Copy })
}

// finish cancels, and lets all requests fail and all timers fire: the machine must finish.
func (d *fuzzDriver) finish() {
	d.take(d.machine.Step(Cancelled{}))
	for range 10_000 {
		switch {
		case len(d.open) > 0:
			send := d.open[0]
			d.open = d.open[1:]
			d.take(d.machine.Step(Failed{Send: send}))
		case len(d.timers) > 0:
			timer := d.timers[0]
			d.timers = d.timers[1:]
			d.take(d.machine.Step(timer))
		default:
			require.True(d.t, d.done, "nothing is outstanding, and it is not done: %v", d.machine)
			return
		}
	}
	require.Fail(d.t, "no end", "%v", d.machine)
}

func playHostile(t *testing.T, data []byte) Outcome {
	if len(data) < 3 {
		return Outcome{}
	}
	parts := []Part{{Shard: 1}, {Shard: 2}, {Shard: 3}}[:1+data[0]%3]
	machine, err := New(Options{AttemptsMax: 1 + int(data[1]%4), CopiesMax: 1 + int(data[2]%3), TriesMax: 3}, txn.TxnID{Home: 1}, parts, 1)
	require.NoError(t, err)
	d := &fuzzDriver{t: t, machine: machine}
	d.take(machine.Start())
	for data = data[3:]; len(data) >= 3; data = data[3:] {
		d.step(data[0], data[1], data[2])
	}
	d.finish()
	return d.answers[0]
}

func FuzzStep(f *testing.F) {
	f.Add([]byte{0, 0, 0})
	f.Add([]byte{1, 1, 1, 0, 0, 5, 100, 0, 1, 100, 1, 1, 100, 2, 2, 100, 3, 2})
	f.Fuzz(func(t *testing.T, data []byte) { playHostile(t, data) })
}

func TestArbitraryEventsKeepTheContract(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	ends := map[OutcomeKind]int{}
	runs := testutil.Size(2_000, 8_000)
	for range runs {
		data := make([]byte, 3+3*random.IntN(40))
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		data = append(data[:3:3], append([]byte{0, 0, 9}, data[3:]...)...)
		ends[playHostile(t, data).Kind]++
	}
	t.Log(ends)
	for _, kind := range []OutcomeKind{Committed, Aborted, Unknown} {
		require.Greater(t, ends[kind], runs/40, "%v", kind)
	}
}
