package commit

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// A script lists the driver's inputs and the machine's expected outputs, line by line:
//
//	timestamp 10      a Timestamp
//	earlier 10        one that is a placeholder for that of the attempt
//	prepared 2        a Reply with this status to the last request sent to shard 2; refused:stale read 2 adds
//	                  the reason, prepared 2#3 answers the send with copy number 3, and prepared@12 2 says that the
//	                  attempt has timestamp 12
//	lost 2, certain 2, wrongshard 2, hopeless 2
//	                  a Failed, with the same choice of copy
//	timer             the oldest timer
//	cancelled         a Cancelled
type script []line

type line struct{ in, out string }

// scriptRunner runs scripts against one machine.
type scriptRunner struct {
	machine        *Machine
	sends          []Send
	showTimestamps bool // it shows the timestamps of attempts
	timers         []Timer
}

func newScriptRunner(t *testing.T, options Options, shards ...txn.ShardID) *scriptRunner {
	t.Helper()
	parts := make([]Part, 0, len(shards))
	for _, shard := range shards {
		parts = append(parts, Part{Shard: shard, Writes: []txn.WriteEntry{{OID: fmt.Sprint("x", shard), Kind: txn.Put}}})
	}
	machine, err := New(options, txn.TxnID{Sequence: 7, Home: shards[0]}, parts, 3)
	require.NoError(t, err)
	return &scriptRunner{machine: machine}
}

// runScript returns the first difference between the machine's behaviour and the script.
func runScript(t *testing.T, options Options, shards []txn.ShardID, script script) error {
	t.Helper()
	r := newScriptRunner(t, options, shards...)
	r.showTimestamps = strings.HasPrefix(script[0].in, "earlier")
	if got := r.show(r.machine.Start()); got != "WantTimestamp" {
		return fmt.Errorf("start: %s", got)
	}
	for i, line := range script {
		event, err := r.event(line.in)
		if err != nil {
			return fmt.Errorf("line %d: %w", i, err)
		}
		if got := r.show(r.machine.Step(event)); got != line.out {
			return fmt.Errorf("line %d, %s:\n got %s\nwant %s", i, line.in, got, line.out)
		}
	}
	return nil
}

func (r *scriptRunner) show(actions []Action) string {
	var lines []string
	for _, action := range actions {
		switch action := action.(type) {
		case Send:
			r.sends = append(r.sends, action)
			text := fmt.Sprintf("%v %d", action.Kind, action.Shard)
			if action.Attempt.Number > 1 {
				text += fmt.Sprintf(" attempt %d", action.Attempt.Number)
			}
			if r.showTimestamps {
				text += fmt.Sprintf("@%d", action.Attempt.TS)
			}
			if action.Undated {
				text += " undated"
			}
			lines = append(lines, text)
		case WantTimestamp:
			lines = append(lines, "WantTimestamp")
		case WantTimer:
			r.timers = append(r.timers, Timer{Token: action.Token})
			lines = append(lines, fmt.Sprintf("WantTimer %d", action.Millis))
		case Answer:
			text := fmt.Sprintf("Answer %v", action.Outcome.Kind)
			if action.Outcome.Verdict.Reason != txn.ReasonNone {
				text += fmt.Sprintf(" (%v)", action.Outcome.Verdict.Reason)
			}
			if action.Outcome.Rerun {
				text += " rerun"
			}
			if action.Outcome.Forgotten {
				text += " forgotten"
			}
			lines = append(lines, text)
		case Done:
			text := "Done"
			if action.Contradiction {
				text += " contradiction"
			}
			lines = append(lines, text)
		}
	}
	return strings.Join(lines, ", ")
}

func (r *scriptRunner) event(in string) (Event, error) {
	switch word, rest, _ := strings.Cut(in, " "); word {
	case "timestamp":
		timestamp, err := strconv.ParseUint(rest, 10, 64)
		return Timestamp{TS: txn.Timestamp(timestamp)}, err
	case "earlier":
		timestamp, err := strconv.ParseUint(rest, 10, 64)
		return Timestamp{TS: txn.Timestamp(timestamp), Earlier: true}, err
	case "timer":
		if len(r.timers) == 0 {
			return nil, fmt.Errorf("no timer")
		}
		timer := r.timers[0]
		r.timers = r.timers[1:]
		return timer, nil
	case "cancelled":
		return Cancelled{}, nil
	}
	i := strings.LastIndex(in, " ")
	send, err := r.send(in[i+1:])
	if err != nil {
		return nil, err
	}
	switch what := in[:i]; what {
	case "lost":
		return Failed{Send: send}, nil
	case "certain":
		return Failed{Send: send, Certain: true}, nil
	case "wrongshard":
		return Failed{Send: send, WrongShard: true}, nil
	case "hopeless":
		return Failed{Send: send, Hopeless: true}, nil
	default:
		what, timestamp, hasTimestamp := strings.Cut(what, "@")
		verdict, err := parseVerdict(what)
		if verdict.Attempt = send.Attempt; hasTimestamp {
			ts, _ := strconv.ParseUint(timestamp, 10, 64)
			verdict.Attempt.TS = txn.Timestamp(ts)
		}
		return Reply{Send: send, Verdict: verdict}, err
	}
}

func (r *scriptRunner) send(which string) (Send, error) {
	shard, copied, exact := strings.Cut(which, "#")
	for i := len(r.sends) - 1; i >= 0; i-- {
		send := r.sends[i]
		if fmt.Sprint(send.Shard) == shard && (!exact || fmt.Sprint(send.Copy) == copied) {
			return send, nil
		}
	}
	return Send{}, fmt.Errorf("nothing was sent to %s", which)
}

func parseVerdict(what string) (txn.Verdict, error) {
	status, reason, _ := strings.Cut(what, ":")
	for s := txn.StatusUnknown; s <= txn.StatusForgotten; s++ {
		if s.String() != status {
			continue
		}
		for r := txn.ReasonNone; r <= txn.Invariant; r++ {
			if r.String() == reason || reason == "" {
				return txn.Verdict{Status: s, Reason: r}, nil
			}
		}
	}
	return txn.Verdict{}, fmt.Errorf("no such verdict: %s", what)
}
