package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// The limits of a clerk's command, in bytes.
const (
	commandBytesMax = 1024
	keyBytesMax     = 64
	valueBytesMax   = 128
)

// The values of PlayCommand.State.
const (
	stateQueued  = "queued"
	statePending = "pending"
	stateDone    = "done"
	stateFailed  = "failed"
	stateKilled  = "killed"
)

// PlayClerk is the state of one of the playground's clerks.
type PlayClerk struct {
	Name string `json:"name"`
	// State is idle, busy or dead.
	State         string        `json:"state"`
	InTransaction bool          `json:"in_transaction"`
	Transcript    []PlayCommand `json:"transcript"`
}

// PlayCommand is a command of a clerk, with its result. A clerk runs its commands in order, without a timeout.
type PlayCommand struct {
	Command string `json:"command"`
	// State is queued, pending, done, failed, or killed: the clerk died first.
	State string `json:"state"`
	// At is the time of its action, and Ended that of its result.
	At    int64 `json:"at"`
	Ended int64 `json:"ended,omitempty"`
	// Output is OK, a quoted value, NOT FOUND, COMMITTED, ABORTED with the reason, or an error.
	Output string `json:"output,omitempty"`
	// Shard is the shard of its key, if it has one.
	Shard uint32 `json:"shard,omitempty"`
	// Attempt is the attempt that it committed, or the last that was rejected.
	Attempt *trace.Attempt `json:"attempt,omitempty"`
}

// HistoryCheck is the verdict of package check on the transactions that have committed.
type HistoryCheck struct {
	OK           bool   `json:"ok"`
	Transactions int    `json:"transactions"`
	Text         string `json:"text"`
}

// command is a parsed PlayCommand.
type command struct {
	PlayCommand
	script.Step // its Verb may also be begin, commit, abort or increment
	increment
}

// scriptedClerk is a clerk that runs the commands of a Script, across its restarts.
type scriptedClerk struct {
	*playground
	name     string
	machine  *virtual.Machine
	commands []*command
	next     int        // the index of the first command without a result
	tx       *clerk.Txn // nil outside begin and commit
	commits  []check.Transaction
}

func (s *scriptedClerk) start() {
	process := s.machine.Start()
	origin := process.Now().Add(-s.world.Now() - time.Nanosecond) // no time of a history is 0
	committed := func(c clerk.Committed) {
		t := check.Transaction{
			Name: fmt.Sprintf("clerk %s's transaction %d", s.name, len(s.commits)+1), TS: c.Attempt.TS,
			Start: uint64(c.Began.Sub(origin)), End: uint64(c.Answered.Sub(origin)), Writes: check.WritesOf(c.Writes),
		}
		addHookReads(&t, c.Reads, c.Ranges)
		s.commits, s.commands[s.next].Attempt = append(s.commits, t), describeAttempt(c.Attempt)
	}
	process.Go(func() {
		options := clerk.Options{Coordinators: []string{address(0, 1)}, Hooks: clerk.Hooks{Committed: committed}}
		router := s.connect(process)
		clerks := map[clerk.Concurrency]*clerk.Clerk{0: s.clerkOver(router, options)}
		for ; ; s.next++ {
			process.Block(func() bool { return s.next < len(s.commands) })
			c := s.commands[s.next]
			c.State = statePending
			if clerks[c.concurrency] == nil {
				options.Concurrency = c.concurrency
				clerks[c.concurrency] = s.clerkOver(router, options)
			}
			output, err := s.execute(clerks[c.concurrency], c)
			s.finishCommand(c, output, err)
		}
	})
}

func (s *scriptedClerk) kill() {
	s.machine.Crash()
	for _, c := range s.commands[s.next:] {
		c.State, c.Ended = stateKilled, s.micros()
	}
	s.next, s.tx = len(s.commands), nil
}

func (s *scriptedClerk) submit(text string) error {
	process := s.machine.Process()
	if process == nil {
		return fmt.Errorf("clerk %s is dead: restart it first", s.name)
	}
	c, err := parseCommand(text)
	if err != nil {
		return err
	}
	c.PlayCommand = PlayCommand{Command: text, State: stateQueued, At: s.micros()}
	if c.OID != "" {
		c.Shard = s.layout.Slots[s.plan.Slot(c.OID)]
	}
	s.commands = append(s.commands, &c)
	process.AfterFunc(0, func() {}) // wakes the process
	return nil
}

func parseCommand(text string) (c command, err error) {
	if len(text) > commandBytesMax {
		return c, fmt.Errorf("the command has %d bytes, the limit is %d", len(text), commandBytesMax)
	}
	line, err := script.Split(text, false)
	if err != nil {
		return c, err
	}
	words := line.Words()
	if len(words) > 0 {
		c.Verb = script.Verb(strings.ToLower(words[0]))
	}
	switch {
	case len(words) == 1 && slices.Contains([]script.Verb{"begin", "commit", "abort"}, c.Verb):
		return c, nil
	case c.Verb == "increment":
		c.OID, c.increment, err = parseIncrement(words[1:])
	case slices.Contains([]script.Verb{script.Get, script.Put, script.Delete}, c.Verb):
		c.Step, err = line.Step()
	default:
		return c, fmt.Errorf("%.40q is not begin, get KEY, put KEY VALUE, delete KEY, commit, abort or increment", text)
	}
	switch {
	case err != nil:
		return c, err
	case c.OID == "" || len(c.OID) > keyBytesMax:
		return c, fmt.Errorf("the key has %d bytes: must have 1 to %d", len(c.OID), keyBytesMax)
	case len(c.Value) > valueBytesMax:
		return c, fmt.Errorf("the value has %d bytes, the limit is %d", len(c.Value), valueBytesMax)
	}
	return c, nil
}

// execute runs a command as `viewline shell` does: outside begin and commit, it is a transaction that is retried.
func (s *scriptedClerk) execute(client *clerk.Clerk, c *command) (output string, err error) {
	ctx, tx := context.Background(), s.tx
	switch {
	case (c.Verb == "begin" || c.Verb == "increment") && tx != nil:
		return "", fmt.Errorf("%s is not allowed in a transaction: commit or abort first", c.Verb)
	case c.Verb == "increment":
		return s.executeIncrement(client, c)
	case c.Verb == "begin":
		s.tx = client.Begin()
		return "OK", nil
	case c.OID != "" && tx != nil:
		return executeStep(ctx, tx, c.Step)
	case c.OID != "":
		err = client.Update(ctx, func(tx *clerk.Txn) (err error) {
			output, err = executeStep(ctx, tx, c.Step)
			return err
		})
		return output, err
	case tx == nil:
		return "", fmt.Errorf("%s without begin", c.Verb)
	}
	s.tx = nil
	if c.Verb == "abort" {
		tx.Abort()
		return "ABORTED", nil
	}
	_, err = tx.Commit(ctx)
	return "COMMITTED", err
}

func executeStep(ctx context.Context, tx *clerk.Txn, step script.Step) (string, error) {
	if step.Verb == script.Put {
		return "OK", tx.Put(step.OID, []byte(step.Value))
	}
	if step.Verb == script.Delete {
		return "OK", tx.Delete(step.OID)
	}
	value, err := tx.Get(ctx, step.OID)
	if errors.Is(err, clerk.ErrNotFound) {
		return "NOT FOUND", nil
	}
	return fmt.Sprintf("%q", value), err
}

func (s *scriptedClerk) finishCommand(c *command, output string, err error) {
	c.State, c.Ended, c.Output = stateDone, s.micros(), output
	if err == nil {
		return
	}
	c.State, c.Output = stateFailed, err.Error()
	if aborted, is := errors.AsType[*clerk.AbortedError](err); is && aborted.Verdict.Reason != txn.ReasonNone {
		c.Attempt = describeAttempt(aborted.Attempt)
		c.Output = fmt.Sprintf("ABORTED: %v at shard %d", aborted.Verdict.Reason, aborted.Verdict.Shard)
		for _, key := range aborted.Verdict.OIDs {
			c.Output += ", key " + keytext.Format(key)
		}
	}
}

func describeAttempt(a txn.Attempt) *trace.Attempt {
	if a.ID.Home == 0 { // a transaction that only read may need no attempt
		return nil
	}
	id, _, _ := strings.Cut(a.String(), ".")
	return &trace.Attempt{Txn: id, Number: a.Number, Timestamp: uint64(a.TS)}
}

func (s *scriptedClerk) describe() PlayClerk {
	described := PlayClerk{Name: s.name, State: "idle", InTransaction: s.tx != nil, Transcript: []PlayCommand{}}
	if s.machine.Process() == nil {
		described.State = "dead"
	} else if s.next < len(s.commands) {
		described.State = "busy"
	}
	for _, c := range s.commands {
		described.Transcript = append(described.Transcript, c.PlayCommand)
	}
	return described
}

// checkCommits checks the transactions that the clerks have reported as committed. A transaction whose clerk has died
// or still waits may have committed too. It counts once another one has read its writes.
func (p *playground) checkCommits() HistoryCheck {
	var recorded []check.Transaction
	for _, k := range p.clerks {
		recorded = append(recorded, k.commits...)
	}
	logged := p.loggedWrites()
	for _, t := range recorded {
		delete(logged, t.TS)
	}
	for _, t := range slices.Clone(recorded) {
		for _, read := range t.Reads {
			if writes, found := logged[read.Version]; found {
				recorded = append(recorded, check.Transaction{Name: "an unacknowledged transaction", TS: read.Version, Writes: writes})
				delete(logged, read.Version)
			}
		}
	}
	if err := check.Strict(recorded); err != nil {
		return HistoryCheck{Transactions: len(recorded), Text: err.Error()}
	}
	return HistoryCheck{OK: true, Transactions: len(recorded), Text: "The history is strictly serializable."}
}

// loggedWrites returns the writes of every attempt that a replica has logged, by timestamp.
func (p *playground) loggedWrites() map[txn.Timestamp][]check.Write {
	logged := map[txn.Timestamp][]check.Write{}
	add := func(t *txn.Transaction) {
		for _, w := range check.WritesOf(t.Writes) {
			if !slices.ContainsFunc(logged[t.TS], func(other check.Write) bool { return other.OID == w.OID }) {
				logged[t.TS] = append(logged[t.TS], w)
			}
		}
	}
	for _, g := range p.groups[1:] {
		for _, entry := range slices.Concat(g.written...) {
			switch operation := decodeOperation(entry.Payload).(type) {
			case history.PrepareTxn:
				add(operation.Txn)
			case history.CommitOnePhase:
				add(operation.Txn)
			}
		}
	}
	return logged
}
