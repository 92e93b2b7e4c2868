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
	if told, err := m.Membership.Decode(); err == nil {
		text += fmt.Sprintf(" epoch %d of %v", told.Epoch, told.IDs())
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
