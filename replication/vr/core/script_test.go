package core

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var rewriteFlag = flag.Bool("rewrite", false, "update the expected traces in testdata/scripts")

// TestScripts runs whole groups from text commands. Each command is followed by its expected trace: every message,
// write, applied entry and result. See newScriptedGroup and scriptedGroup.do for the commands.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(files), 6)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			played := runScript(t, string(text))
			if *rewriteFlag {
				require.NoError(t, os.WriteFile(file, []byte(played), 0o600))
				return
			}
			require.Equal(t, string(text), played, "review the difference; -rewrite accepts it")
		})
	}
}

// runScript executes the lines that start with "> ", and returns the script with the actual trace under each command.
func runScript(t *testing.T, text string) string {
	t.Helper()
	var s *scriptedGroup
	var played strings.Builder
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		command, is := strings.CutPrefix(line, "> ")
		if !is {
			if line == "" || strings.HasPrefix(line, "#") {
				played.WriteString(line + "\n")
			}
			continue
		}
		words := strings.Fields(command)
		if words[0] == "group" {
			s = newScriptedGroup(t, words[1:])
		} else {
			s.do(words)
		}
		played.WriteString(line + "\n" + s.trace.String())
		s.trace.Reset()
	}
	return played.String()
}

// do executes one command. A message stays pending until deliver or drop matches it. Both take a kind and a link, or no
// argument to match all messages.
func (s *scriptedGroup) do(words []string) {
	s.Helper()
	rest := words[1:]
	switch words[0] {
	case "propose":
		s.propose(s.replica(rest[0]), rest[1:])
	case "read":
		token, err := strconv.ParseUint(rest[1], 10, 64)
		require.NoError(s, err)
		at := s.replica(rest[0])
		s.logf(at, "%v", errorOr(at.ReadBarrier(at.Status().View, token), "is asked for read %d", token))
		s.drain(at)
	case "time": // sets all clocks
		s.time(rest[0])
	case "stale": // a stale read at a replica, with its maximum age
		s.readStale(s.replica(rest[0]), rest[1])
	case "begin": // starts view 1 of a new group, as traced in normal_commit.txt
		s.tick([]string{"3", "r1"})
		s.deliver(nil)
		s.trace.Reset()
	case "tick":
		s.tick(rest)
	case "deliver":
		s.deliver(rest)
	case "drop":
		s.pending = slices.DeleteFunc(s.pending, func(m Message) bool { return matches(&m, rest) })
	case "cut":
		s.replica(rest[0]).partitioned = true
	case "heal":
		s.replica(rest[0]).partitioned = false
	case "crash":
		s.crash(s.replica(rest[0]), rest[1:])
	case "start":
		s.start(s.replica(rest[0]))
	case "checkpoint":
		s.checkpoint(s.replica(rest[0]))
	case "handover": // from the first replica to the second; r0: to the best one
		s.handOver(s.replica(rest[0]), rest[1])
	case "cancel":
		s.replica(rest[0]).CancelHandover()
		s.drain(s.replica(rest[0]))
	case "join": // starts a learner that fetches from the named members
		s.join(rest)
	case "reconfigure": // at the first replica, with the rest as the new members
		s.reconfigure(s.replica(rest[0]), rest[1:])
	case "install":
		s.install(s.replica(rest[0]))
	case "status":
		for _, r := range s.replicas {
			if r.Replica != nil {
				fmt.Fprintf(&s.trace, "%v\n", r.Replica)
			}
		}
	default:
		s.Fatalf("no command %q", words[0])
	}
}

func errorOr(err error, format string, arguments ...any) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf(format, arguments...)
}

func matches(m *Message, words []string) bool {
	for _, word := range words {
		if word != m.Kind.String() && word != fmt.Sprintf("r%d->r%d", m.From, m.To) {
			return false
		}
	}
	return true
}

// line formats a message without hashes and nonces. The payloads show which branch the entries belong to.
func (m *Message) line() string {
	epoch := ""
	if m.Epoch > 0 {
		epoch = fmt.Sprintf(" e%d", m.Epoch)
	}
	text := fmt.Sprintf("r%d -> r%d %v%s v%d", m.From, m.To, m.Kind, epoch, m.View)
	for _, field := range []struct {
		name  string
		value uint64
	}{
		{"op", uint64(m.Op)},
		{"commit", uint64(m.Commit)},
		{"last-normal", uint64(m.LastNormalView)},
		{"round", m.Round},
		{"first", uint64(m.First)},
		{"checkpoint", uint64(m.Checkpoint.Op)},
		{"stamp", m.Stamp},
	} {
		if field.value != 0 {
			text += fmt.Sprintf(" %s %d", field.name, field.value)
		}
	}
	if responses, err := m.Membership.Decode(); err == nil {
		text += fmt.Sprintf(" epoch %d of %v", responses.Epoch, responses.IDs())
	}
	if m.Agree {
		text += " agree"
	}
	return text + formatEntries(" :", m.Entries)
}

func formatEntries(head string, entries []Entry) string {
	if len(entries) == 0 {
		return ""
	}
	for i := range entries {
		payload := string(entries[i].Payload)
		if m, err := membershipAfter(&entries[i]); entries[i].Kind == EntryReconfiguration && err == nil {
			payload = fmt.Sprintf("RECONFIGURATION%v", m.IDs())
		}
		head += fmt.Sprintf(" %d/v%d=%s", entries[i].Op, entries[i].View, payload)
	}
	return head
}

// scriptedGroup is a group whose network, disks and clocks are controlled by a script.
type scriptedGroup struct {
	*testing.T
	replicas []*scriptedReplica
	pending  []Message
	trace    strings.Builder
	config   Config
	// staleReads counts the stale reads so far.
	staleReads uint64
	// apply, if set, receives the committed entries and turns tracing off.
	apply func(r *scriptedReplica, committed []Entry)
}

// scriptedReplica is one replica with its disk. Replica is nil while it is down.
type scriptedReplica struct {
	*Replica
	id          ReplicaID
	partitioned bool
	// The durable state.
	hard  HardState
	log   []Entry
	state CheckpointMeta
	fetch *FetchCheckpoint
	// seeds are a learner's configured members.
	seeds []ReplicaID
	// lossy means that "crash NAME keeping N" has removed durable state.
	lossy bool
	draws uint64
}

// newScriptedGroup executes "group N [entries-max M]". The primary of view v is replica 1 + v mod N. Timeouts
// are short (heartbeat 2 ticks, view change 6), and the random source returns 1, 2, 3 and so on.
func newScriptedGroup(t *testing.T, words []string) *scriptedGroup {
	t.Helper()
	n, err := strconv.Atoi(words[0])
	require.NoError(t, err)
	s := &scriptedGroup{T: t, config: Config{HeartbeatTicks: 2, ViewChangeTicksMin: 6, ViewChangeTicksMax: 6, ResendTicks: 4}}
	if len(words) >= 3 && words[1] == "entries-max" {
		s.config.BatchEntriesMax, err = strconv.Atoi(words[2])
		require.NoError(t, err)
	}
	for id := range n {
		s.config.Members = append(s.config.Members, ReplicaID(id+1))
		s.replicas = append(s.replicas, &scriptedReplica{id: ReplicaID(id + 1)})
	}
	for _, r := range s.replicas {
		s.start(r)
	}
	return s
}

func (s *scriptedGroup) replica(name string) *scriptedReplica {
	s.Helper()
	id, err := strconv.Atoi(strings.TrimPrefix(name, "r"))
	require.NoError(s, err)
	return s.replicas[id-1]
}

func (s *scriptedGroup) logf(r *scriptedReplica, format string, arguments ...any) {
	if s.apply != nil {
		return
	}
	fmt.Fprintf(&s.trace, "r%d %s\n", r.id, fmt.Sprintf(format, arguments...))
}

func (s *scriptedGroup) start(r *scriptedReplica) {
	config := s.config
	config.Self = r.id
	if r.seeds != nil {
		config.Members, config.Joining = r.seeds, true
	}
	config.Rand = func() uint64 { r.draws++; return r.draws }
	replica, err := New(config, Restored{HardState: r.hard, Checkpoint: r.state, Entries: r.log, Recover: r.lossy})
	require.NoError(s, err)
	r.lossy = false
	r.Replica = replica
	s.drain(r)
}

// crash is "crash NAME", or "crash NAME keeping N" where only the operations up to N survive.
func (s *scriptedGroup) crash(r *scriptedReplica, words []string) {
	r.Replica, r.fetch = nil, nil
	if len(words) < 2 {
		return
	}
	keep, err := strconv.ParseUint(words[1], 10, 64)
	require.NoError(s, err)
	last := OpNumber(keep)
	r.lossy = true
	r.log = slices.DeleteFunc(slices.Clone(r.log), func(e Entry) bool { return e.Op > last })
	r.hard.Commit = min(r.hard.Commit, last)
	if r.state.Op > last {
		r.state = CheckpointMeta{}
	}
}

// join executes "join MEMBER ...": the next replica starts as an empty learner of those members.
func (s *scriptedGroup) join(words []string) {
	r := &scriptedReplica{id: ReplicaID(len(s.replicas) + 1)}
	for _, word := range words {
		r.seeds = append(r.seeds, s.replica(word).id)
	}
	s.replicas = append(s.replicas, r)
	s.start(r)
}

// reconfigure is "reconfigure NAME MEMBER ...".
func (s *scriptedGroup) reconfigure(r *scriptedReplica, words []string) {
	var members []Member
	for _, word := range words {
		members = append(members, Member{ID: s.replica(word).id})
	}
	_, err := r.Reconfigure(members, false)
	s.logf(r, "%v", errorOr(err, "proposes the members of epoch %d", r.Status().Epoch+1))
	s.drain(r)
}

func (s *scriptedGroup) propose(r *scriptedReplica, words []string) {
	var payloads [][]byte
	for _, word := range words {
		payloads = append(payloads, []byte(word))
	}
	first, err := r.Propose(r.Status().View, payloads)
	s.logf(r, "%v", errorOr(err, "accepts %d at %d", len(words), first))
	s.drain(r)
}

// tick executes "tick N [replica ...]". Without names, all running replicas tick.
func (s *scriptedGroup) tick(words []string) {
	count, err := strconv.Atoi(words[0])
	require.NoError(s, err)
	for range count {
		for _, r := range s.replicas {
			if r.Replica != nil && (len(words) == 1 || slices.Contains(words, fmt.Sprintf("r%d", r.id))) {
				r.Tick()
				s.drain(r)
			}
		}
	}
}

func (s *scriptedGroup) time(shows string) {
	now, err := strconv.ParseUint(shows, 10, 64)
	require.NoError(s, err)
	for _, r := range s.replicas {
		if r.Replica != nil {
			r.setTime(now)
		}
	}
}

func (s *scriptedGroup) readStale(r *scriptedReplica, allows string) {
	atMost, err := strconv.ParseUint(allows, 10, 64)
	require.NoError(s, err)
	s.staleReads++
	s.logf(r, "%v", errorOr(r.ReadStale(s.staleReads, atMost), "is asked for stale read %d", s.staleReads))
	s.drain(r)
}

// deliver delivers matching messages in the order in which they were sent, including those that the deliveries cause.
func (s *scriptedGroup) deliver(words []string) {
	for range 1000 {
		at := slices.IndexFunc(s.pending, func(m Message) bool { return matches(&m, words) })
		if at < 0 {
			return
		}
		m := s.pending[at]
		s.pending = slices.Delete(s.pending, at, at+1)
		if to := s.replicas[m.To-1]; to.Replica != nil && !to.partitioned {
			require.NoError(s, to.Step(m))
			s.drain(to)
		}
	}
	s.Fatal("message delivery does not terminate")
}

func (s *scriptedGroup) checkpoint(r *scriptedReplica) {
	meta, ok := r.MetaAt(r.Status().Applied)
	require.True(s, ok)
	r.state = meta
	r.CheckpointCreated(meta)
	s.logf(r, "has checkpoint %d", meta.Op)
	s.drain(r)
}

// install ends the transfer of a checkpoint that the replica has asked for.
func (s *scriptedGroup) install(r *scriptedReplica) {
	require.NotNil(s, r.fetch)
	r.state, r.fetch = s.replicas[r.fetch.From-1].state, nil
	s.logf(r, "installs checkpoint %d", r.state.Op)
	r.CheckpointInstalled(r.state)
	s.drain(r)
}

// drain handles all pending Readies in the documented order, and traces each step.
func (s *scriptedGroup) drain(r *scriptedReplica) {
	for r.HasReady() {
		ready := r.Ready()
		s.send(r, &ready, true)
		s.write(r, &ready)
		s.send(r, &ready, false)
		if ready.FetchCheckpoint != nil {
			r.fetch = ready.FetchCheckpoint
			s.logf(r, "fetches checkpoint %d of r%d", r.fetch.Meta.Op, r.fetch.From)
		}
		if len(ready.Committed) > 0 && s.apply != nil {
			s.apply(r, ready.Committed)
		} else if len(ready.Committed) > 0 {
			s.logf(r, "applies%s", formatEntries("", ready.Committed))
		}
		for _, read := range ready.Reads {
			s.logf(r, "answers read %d: %v", read.Token, read.OK)
		}
		for _, read := range ready.StaleReads {
			s.logf(r, "answers stale read %d: age %d", read.Token, read.Age)
		}
		for _, dropped := range ready.Dropped {
			s.logf(r, "drops its proposals %d to %d", dropped.First, dropped.Last)
		}
		if ready.Leadership != nil {
			s.logf(r, "leads view %d: %v", ready.Leadership.View, ready.Leadership.Leading)
		}
		if c := ready.Reconfiguration; c != nil {
			s.logf(r, "ends its reconfiguration into epoch %d: %v", c.Epoch, c.Outcome)
		}
		if m := ready.Membership; m != nil {
			s.logf(r, "is %v in epoch %d, of %v", r.Status().Status, m.Epoch, m.IDs())
		}
		if h := ready.Handover; h != nil {
			s.logf(r, "ends its handover to r%d in view %d: %v", h.To, h.View, h.Outcome)
		}
		r.Advance()
	}
	require.NoError(s, r.Failure())
}

func (s *scriptedGroup) send(r *scriptedReplica, ready *Ready, early bool) {
	for i := range ready.Messages {
		m := &ready.Messages[i].Message
		if ready.Messages[i].BeforePersist != early {
			continue
		}
		lost := ""
		if r.partitioned || s.replicas[m.To-1].partitioned || s.replicas[m.To-1].Replica == nil {
			lost = " (lost)"
		} else {
			s.pending = append(s.pending, *m)
		}
		if s.apply == nil {
			fmt.Fprintf(&s.trace, "%s%s\n", m.line(), lost)
		}
	}
}

// write persists a Ready atomically.
func (s *scriptedGroup) write(r *scriptedReplica, ready *Ready) {
	text := ""
	if state := ready.HardState; state != nil {
		r.hard = *state
		if m, err := state.Membership.Decode(); err == nil && m.Epoch > 0 {
			text += fmt.Sprintf(" epoch %d", m.Epoch)
		}
		text += fmt.Sprintf(" view %d last-normal %d commit %d", state.View, state.LastNormalView, state.Commit)
	}
	if ready.Truncate {
		r.log = slices.DeleteFunc(slices.Clone(r.log), func(e Entry) bool { return e.Op > ready.TruncateAbove })
		text += fmt.Sprintf(", nothing above %d", ready.TruncateAbove)
	}
	r.log = append(r.log[:len(r.log):len(r.log)], ready.Entries...)
	if s.apply == nil {
		text += formatEntries(", entries", ready.Entries)
	}
	if ready.TruncateBelow > 0 {
		r.log = slices.DeleteFunc(slices.Clone(r.log), func(e Entry) bool { return e.Op < ready.TruncateBelow })
		text += fmt.Sprintf(", nothing below %d", ready.TruncateBelow)
	}
	if text != "" {
		s.logf(r, "writes%s", strings.TrimPrefix(text, ","))
	}
}
