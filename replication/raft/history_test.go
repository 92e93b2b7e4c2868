package raft

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// appendAfter returns a request of the leader of a term, with commands of that term.
func appendAfter(previous position, term uint64, notes ...string) *pb.RaftMessage {
	m := &pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: term, Index: previous.index, IndexTerm: previous.term,
	}
	for _, note := range notes {
		m.Entries = append(m.Entries, &pb.RaftEntry{Term: term, Data: []byte(note), Extensions: extension(3)})
	}
	return m
}

// The follower has the commands a, b and c of term 3 at the indexes 2 to 4. Only a and b are committed.
func TestAFollowerStopsAtAnotherHistory(t *testing.T) {
	continues := func(note string) *pb.RaftMessage {
		m, last := appendAfter(position{4, 3}, 3, "d"), &hraft.Log{Index: 4, Term: 3, Data: []byte(note)}
		m.LastCommand = &pb.RaftCommandDigest{Index: 4, Term: 3, Checksum: entryChecksum(last, extension(3))}
		return m
	}
	snapshot := func(s *scriptedTransport) *pb.RaftMessage { return s.snapshot(9, 2, "x") }
	for name, row := range map[string]struct {
		request  *pb.RaftMessage
		restarts bool
		rule     omit.Rule // that stops the follower, if any
	}{
		"a later term replaces b":       {appendAfter(position{2, 3}, 4, "x"), false, "raft.RuleCommittedStays"},
		"a later term has replaced b":   {appendAfter(position{3, 4}, 4), false, "raft.RuleCommittedStays"},
		"a snapshot lacks b":            {nil, false, "raft.RuleCommittedStays"},
		"b is replaced after a restart": {appendAfter(position{2, 3}, 4, "x"), true, "raft.RuleCommitSurvivesRestart"},
		"the same term resends no b":    {appendAfter(position{2, 3}, 3, "x"), false, "raft.RuleTermHasOneLog"},
		"the same term has no c":        {continues("x"), false, "raft.RuleTermHasOneLog"},
		"the same history continues":    {continues("c"), true, ""},
		"b is resent":                   {appendAfter(position{2, 3}, 3, "b"), true, ""},
		"a later term replaces c":       {appendAfter(position{3, 3}, 4, "x"), true, ""},
		"a deposed leader lacks b":      {appendAfter(position{1, 1}, 2, "x", "y"), true, ""},
	} {
		stops := func(t *testing.T, omitted omit.Set) (stopped bool) {
			synctest.Test(t, func(t *testing.T) {
				directory := newWALDirectory(t)
				open := func() (*Replica, *scriptedTransport) {
					storage := openedUnsynced(t, directory)
					omitted.Apply(storage)
					replica, leader, _ := follower(t, storage)
					return replica, leader
				}
				replica, leader := open()
				require.True(t, leader.extend(1, 1, 3, "a", "b", "c").GetAgree())
				time.Sleep(time.Second)
				if row.restarts {
					directory = copyOf(t, directory) // as after a crash
					replica, leader = open()
				}
				if row.request == nil {
					leader.ask(snapshot(leader))
				} else {
					leader.ask(row.request)
				}
				time.Sleep(time.Second)
				if stopped = errors.Is(replica.Status().Failure, ErrReplaced); stopped {
					require.EqualValues(t, 4, replica.Status().Op, "it keeps its log")
				}
			})
			return stopped
		}
		t.Run(name, func(t *testing.T) {
			require.Equal(t, row.rule != "", stops(t, ""))
			if omit.Enabled && row.rule != "" {
				require.False(t, stops(t, omit.Of(row.rule)), "the mutant was not detected")
			}
		})
	}
}
